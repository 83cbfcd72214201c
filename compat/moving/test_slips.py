"""Every migration procedure, on every release, either rejects an operator's slip or loses nothing.

SLIP_SEED draws one case for each release. SLIP_CASES lists cases, such as `3.4.6/rolling/none,3.8.4/offline/skipped`.
"""

import os

import pytest

from moving.releases import RELEASES
from moving.slips import Case, Run, draw, procedures

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

# Without a seed: each procedure on each release, and the slips that once lost data.
FIXED = [
    *(f"{version}/{procedure}/none" for version in RELEASES for procedure in procedures()),
    "3.4.14/rolling/young",
    "3.4.6/rolling/old-service-restarts",
    "3.9.5/rolling/no-log-volume",
    "3.6.4/rolling/outdated-directories",
    "3.8.4/rolling/as-root",
    "3.5.10/rolling/apache-without-volumes",
    "3.9.5/rolling/second-attempt",
    "3.4.14/rolling/outdated-together",
    "3.8.4/rolling/other-ensemble",
    "3.5.10/rolling/no-server-entries",
    "3.6.4/offline/old-service-restarts",
    "3.9.5/new-hosts/fence-in-stop-command",
    "3.4.6/new-hosts/election",
    "3.5.10/new-hosts/no-fence",
    "3.6.4/new-hosts/no-follow-flag",
    "3.8.4/new-hosts/no-log-volume",
    "3.4.14/import/other-ensemble",
    "3.9.5/import/not-finished",
]
SEED = int(os.environ.get("SLIP_SEED", "0"))


def cases():
    listed = os.environ.get("SLIP_CASES")
    if not listed and "SLIP_SEED" in os.environ:
        return draw(SEED)
    return [Case(*case.split("/")) for case in (listed.split(",") if listed else FIXED)]


@pytest.mark.parametrize("case", cases(), ids=str)
def test_a_slip_is_refused_or_loses_nothing(owned, case):
    procedure = procedures()[case.procedure]
    assert case.slip in procedure.slips
    run = owned(Run(case, SEED))
    procedure.perform(run)
    run.verify()
