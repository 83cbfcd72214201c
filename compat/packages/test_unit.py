"""The order in which systemd starts the unit."""

import os
import shutil
import subprocess

from packages.tools import needs

from harness.paths import ROOT


def test_the_boot_does_not_wait_for_a_quorum(tmp_path):
    needs("systemd-analyze")
    shutil.copy(ROOT / "packaging/system/zoolog.service", tmp_path)
    (tmp_path / "boot.target").write_text("[Unit]\nWants=zoolog.service\n")
    # At this log level, the command prints the dependencies of the unit. The colon appends the system's directories.
    variables = {**os.environ, "SYSTEMD_UNIT_PATH": f"{tmp_path}:", "SYSTEMD_LOG_LEVEL": "debug"}
    output = subprocess.run(["systemd-analyze", "verify", "--man=no", "boot.target"], env=variables, cwd=tmp_path,
                            capture_output=True, text=True, check=False).stdout
    assert "Wants: zoolog.service" in output and "After: zoolog.service" not in output, output
