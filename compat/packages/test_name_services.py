"""A statically linked binary loads none of the host's name service modules, which can crash it."""

import os
import subprocess

from harness.paths import ROOT

# Linking the server statically takes minutes, so this program stands in for it, with the same module.
PROGRAM = f"""
#[path = "{ROOT}/crates/base/src/name_service.rs"]
mod name_service;

fn main() {{
    if std::env::args().nth(1).is_some() {{
        name_service::use_built_in_name_services();
    }}
    assert!(std::net::ToSocketAddrs::to_socket_addrs("localhost:1").is_ok());
    assert!(std::env::home_dir().is_some());
}}
"""
MODULE = "__attribute__((constructor)) static void crash(void) { __builtin_trap(); }"


def test_a_static_binary_loads_no_module_of_the_host(tmp_path):
    (tmp_path / "program.rs").write_text(PROGRAM)
    (tmp_path / "module.c").write_text(MODULE)
    (tmp_path / "nsswitch.conf").write_text("hosts: crashing files\npasswd: crashing files\n")
    build = ["rustc", "--edition=2024", "-Ctarget-feature=+crt-static", tmp_path / "program.rs", "-o", tmp_path / "program"]
    subprocess.run(build, cwd=ROOT, check=True)
    subprocess.run(["cc", "-shared", "module.c", "-o", "libnss_crashing.so.2"], cwd=tmp_path, check=True)

    def exit_code(arguments):
        script = f"mount --bind nsswitch.conf /etc/nsswitch.conf && exec ./program {arguments}"
        variables = {"PATH": os.environ["PATH"], "LD_LIBRARY_PATH": str(tmp_path)}
        command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script]
        return subprocess.run(command, cwd=tmp_path, env=variables, check=False).returncode

    assert exit_code("") < 0, "without the restriction, the module crashes the program"
    assert exit_code("restricted") == 0
