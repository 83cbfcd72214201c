"""The steps of a page, in order: commands to type, output to expect, servers to stop.

A fenced block `sh` holds commands, and a block `text` after it what they print. A block of another language whose first
line is `# NAME` is the file of that name. "Press Ctrl-C" in the text between blocks ends what runs. Everything else is for
the reader alone.

A `text` block shows the output of a real run. Timestamps, ages, zxids and session IDs in it match any value of the same form.
Other values that differ between runs are listed in backticks, in a comment `<!-- varies: ... -->` directly before the block.
"""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path

FENCE = re.compile(r"^(?:<!-- varies: ([^\n]*) -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
FILE = re.compile(r"# ([\w.-]+)\n")
STOP = re.compile(r"\bPress\s+Ctrl-C\b")
# The forms of the values that differ in every run: timestamps, ages, and zxids or session IDs.
ALWAYS_VARYING = (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", r"\(\d+s ago\)", r"\b0x[0-9a-f]+\b")
# The space between two columns of a table. Its width depends on the values.
PADDING = r"(?<=\S) {2,}"

# A test of the built binary skips the commands that build and test it.
BUILDS = (["cargo", "build", "--release"], ["cargo", "xtask", "test"], ["pip", "install"])
# The ways in which the pages call the program.
PROGRAMS = ("zoolog", "target/release/zoolog")
# What may follow its name in a call that starts nodes, unless help is asked for.
SERVES: tuple[list[str], ...] = ([], ["serve"], ["dev"])


@dataclass(frozen=True)
class Command:
    """One command, which may span several lines."""

    line: str

    @property
    def words(self) -> list[str]:
        """The command's words up to a pipe or the like."""
        return shlex.split(self.line, comments=True)

    @property
    def is_build(self) -> bool:
        """Whether it prepares what the test has already."""
        return any(self.words[:len(build)] == build for build in BUILDS)

    @property
    def server(self) -> str | None:
        """The command that starts the server if this one does: `cargo run --release` starts the built program."""
        if self.words[:3] == ["cargo", "run", "--release"]:
            arguments = self.words[3:]
            return shlex.join(["target/release/zoolog", *arguments[arguments[:1] == ["--"]:]])
        if self.words[:1] and self.words[0] in PROGRAMS and self.words[1:2] in SERVES and "--help" not in self.words:
            return self.line
        return None

    @property
    def follows(self) -> bool:
        """Whether it prints what happens until Ctrl-C."""
        return self.words[0] in PROGRAMS and (self.words[1:2] == ["watch"] or "-f" in self.words)


@dataclass(frozen=True)
class Output:
    """What the commands before it print: these lines in this order, possibly with others between them."""

    lines: list[str]
    # The values in `lines` that the page marks as varying, or None if the block has no such comment.
    varying: list[str] | None = None

    def pattern(self, line: str) -> re.Pattern[str]:
        """Matches the line as any run prints it. A varying number matches a number, and any other varying value a word."""
        forms = {form: form for form in ALWAYS_VARYING}
        for value in self.varying or ():
            is_number = re.fullmatch(r"\d+(\.\d+)?", value)
            forms[rf"(?<!\w){re.escape(value)}(?!\w)"] = r"\d+(?:\.\d+)?" if is_number else r"\S+"
        if self.varying is not None:
            forms[PADDING] = " {2,}"
        replacements = list(forms.values())
        pattern, end = "", 0
        for found in re.finditer("|".join(f"({form})" for form in forms), line):
            assert found.lastindex
            pattern += re.escape(line[end:found.start()]) + replacements[found.lastindex - 1]
            end = found.end()
        return re.compile(pattern + re.escape(line[end:]))

    def missing_in(self, printed: str) -> str | None:
        """The first line that was not printed in its turn."""
        rest = iter(printed.splitlines())
        for line in self.lines:
            pattern = self.pattern(line)
            if not any(pattern.fullmatch(candidate.rstrip()) for candidate in rest):
                return line
        return None


@dataclass(frozen=True)
class File:
    """A file that the reader creates in the working directory."""

    name: str
    content: str


@dataclass(frozen=True)
class Stop:
    """Ctrl-C for everything that runs."""


Step = Command | Output | File | Stop


def commands(block: str) -> list[Command]:
    """The commands of a block, with lines that end in a backslash joined."""
    lines = re.sub(r"\\\n\s*", "", block).splitlines()
    return [Command(line.strip()) for line in lines if line.strip() and not line.lstrip().startswith("#")]


def steps(text: str) -> list[Step]:
    """All steps of a page."""
    found: list[Step] = []
    end = 0
    for fence in FENCE.finditer(text):
        found += [Stop() for _ in STOP.findall(text[end:fence.start()])]
        end = fence.end()
        varies, language, body = fence.groups()
        if language == "sh":
            found += commands(body)
        elif language == "text":
            varying = None if varies is None else re.findall(r"`([^`]+)`", varies)
            if unused := [value for value in varying or () if value not in body]:
                raise ValueError(f"{unused} are marked as varying, but the block does not contain them")
            found.append(Output([line.rstrip() for line in body.splitlines() if line.strip()], varying))
        elif named := FILE.match(body):
            found.append(File(named[1], body))
    return found + [Stop() for _ in STOP.findall(text[end:])]


def read(path: Path) -> list[Step]:
    """The steps of a page. A page without any is a mistake of the test."""
    found = steps(path.read_text(encoding="utf-8"))
    if not any(isinstance(step, Command) for step in found):
        raise ValueError(f"{path} has no commands")
    return found
