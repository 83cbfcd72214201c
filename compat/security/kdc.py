"""A Kerberos realm on this host, with MIT's KDC and all its files in one directory."""

import os
import shutil
import socket
import subprocess
from pathlib import Path

from harness import ports
from harness.waiting import wait_until

# That of kazoo's own tests.
REALM = "KAZOOTEST.ORG"
PACKAGES = "krb5-kdc krb5-admin-server krb5-user libkrb5-dev libclang-dev"
PATH = f"{os.environ['PATH']}:/usr/sbin"


def is_installed() -> bool:
    """Whether the programs of `PACKAGES` are there."""
    return all(shutil.which(program, path=PATH) for program in ("krb5kdc", "kdb5_util", "kadmin.local", "kinit", "krb5-config"))


class Kdc:
    """A KDC that runs. Programs find it by the file `configuration`, or by `environment`."""

    def __init__(self, directory: Path) -> None:
        self.folder = directory
        self.configuration = directory / "krb5.conf"
        port = ports.block(1)
        # Nothing is looked up in the DNS, and nothing listens but on the loopback.
        self.configuration.write_text(f"""
[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
rdns = false
udp_preference_limit = 1
[realms]
{REALM} = {{
  kdc = 127.0.0.1:{port}
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
  database_name = {directory}/principals
  key_stash_file = {directory}/stash
}}
""")
        files = str(self.configuration)
        self.environment = {"KRB5_CONFIG": files, "KRB5_KDC_PROFILE": files, "KRB5RCACHEDIR": str(directory)}
        self._variables = {**os.environ, **self.environment, "PATH": PATH}
        self._run("kdb5_util", "create", "-s", "-P", "master", "-r", REALM)
        self._process = subprocess.Popen(["krb5kdc", "-n"], env=self._variables, stdin=subprocess.DEVNULL)

        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until(listens, what="the KDC")

    def _run(self, *line: str) -> None:
        done = subprocess.run(line, env=self._variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def keytab(self, name: str) -> Path:
        """Makes a principal with a keytab of its own, unless it is there."""
        keytab = self.folder / f"{name.replace('/', '-')}.keytab"
        if not keytab.exists():
            self._run("kadmin.local", "addprinc", "-randkey", name)
            self._run("kadmin.local", "ktadd", "-k", str(keytab), name)
        return keytab

    def module(self, name: str) -> str:
        """The login module of a principal."""
        options = f'useKeyTab=true storeKey=true keyTab="{self.keytab(name)}" principal="{name}@{REALM}"'
        return f"com.sun.security.auth.module.Krb5LoginModule required {options};"

    def close(self) -> None:
        """Ends the KDC."""
        self._process.kill()
        self._process.wait()
