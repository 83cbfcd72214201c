"""The commands of the manual do what the pages say."""

import subprocess
import sys

import pytest

from harness.node import from_environment
from manual import pages

# The pages of one entry share their nodes.
PAGES = [
    "README.md", "docs/start.md", "docs/using/command-line.md docs/using/records.md docs/using/connections.md",
    "docs/operating/security-tutorial.md", "docs/operating/secured-cluster.md", "docs/using/history.md",
    "docs/using/schemas.md", "docs/using/apply.md",
    "docs/operating/cluster-setup.md docs/operating/cluster-membership.md docs/operating/cluster-maintenance.md",
    "docs/operating/monitoring.md docs/operating/troubleshooting.md docs/operating/znode-snapshots.md",
    "docs/operating/quotas.md", "docs/operating/tiered-storage.md", "docs/operating/disaster-recovery.md",
]
LONG_PAGES = [
    "docs/operating/cluster-setup.md docs/operating/scaling.md",
    "docs/using/zookeeper.md", "docs/using/kafka.md", "docs/using/znodes-topic.md",
]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("page", [*PAGES, *(pytest.param(page, marks=pytest.mark.long) for page in LONG_PAGES)])
def test_every_command_of_a_page_does_what_it_says(page: str) -> None:
    if from_environment():
        pytest.skip("the pages start their own servers")
    # The pages use 2181 and 9092, so each gets a private network namespace.
    done = subprocess.run(
        ["unshare", "--map-root-user", "--net", sys.executable, "-m", "manual", *page.split()],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=580, check=False)
    assert done.returncode == 0, done.stdout[-10_000:]


PAGE = """
```sh
zoolog dev \\
  --nodes 3
```
```text
ready
```
Then ask it:
```sh
zkCli.sh ls /   # all of it
zoolog --version
```
```properties
# zoo.cfg
tickTime=1000
```
```properties
tickTime=2000
```
Press Ctrl-C.
"""


def test_a_page_is_read_as_its_reader_reads_it() -> None:
    start, ready, query, version, config, stop = pages.steps(PAGE)
    assert isinstance(start, pages.Command) and start.server == "zoolog dev --nodes 3"
    assert ready == pages.Output(["ready"])
    assert isinstance(query, pages.Command) and query.server is None and query.words == ["zkCli.sh", "ls", "/"]
    assert isinstance(version, pages.Command) and version.server is None
    assert config == pages.File("zoo.cfg", "# zoo.cfg\ntickTime=1000\n")
    assert stop == pages.Stop()


@pytest.mark.parametrize(("line", "server"), [
    ("cargo run --release", "target/release/zoolog"),
    ("cargo run --release -- dev --nodes 3", "target/release/zoolog dev --nodes 3"),
    ("cargo xtask test", None),
])
def test_what_builds_the_program_is_not_done_again(line: str, server: str | None) -> None:
    command = pages.Command(line)
    assert (command.server, command.is_build) == (server, server is None)


@pytest.mark.parametrize(("shown", "missing"), [
    (["one", "three"], None), (["t...e"], "t...e"), (["three", "one"], "one"), (["thre"], "thre"),
])
def test_what_a_page_shows_is_compared(shown: list[str], missing: str | None) -> None:
    assert pages.Output(shown).missing_in("one\ntwo\nthree  \n") == missing

@pytest.mark.parametrize(("comment", "shown", "printed", "matches"), [
    ("", "2026-03-01T08:30:00.000Z (4s ago), zxid 0x3b", "2027-01-02T03:04:05.678Z (10s ago), zxid 0x100", True),
    ("", "zxid 0x3b", "zxid 59", False),
    ("", "offset 71", "offset 72", False),
    ("", "a  b", "a   b", False),
    ("<!-- varies: `71` -->\n", "offset 71 of 710", "offset 105 of 710", True),
    ("<!-- varies: `71` -->\n", "offset 71 of 710", "offset 71 of 720", False),
    ("<!-- varies: `71` -->\n", "offset 71", "offset none", False),
    ("<!-- varies: `/srv/zoolog` -->\n", "data in /srv/zoolog/data", "data in /tmp/x-1/data", True),
    ("<!-- varies: `voter` -->\n", "1  voter   yes", "1  observer  yes", True),
    ("<!-- varies: `voter` -->\n", "1  voter   yes", "1  voter  extra  yes", False),
])
def test_only_varying_values_may_differ(comment: str, shown: str, printed: str, matches: bool) -> None:
    (output,) = pages.steps(f"{comment}```text\n{shown}\n```\n")
    assert isinstance(output, pages.Output)
    assert (output.missing_in(printed) is None) == matches


def test_a_varying_value_must_be_in_its_block() -> None:
    with pytest.raises(ValueError, match="marked as varying"):
        pages.steps("<!-- varies: `71` -->\n```text\noffset 72\n```\n")
