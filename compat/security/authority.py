"""A certificate authority for this host, created with OpenSSL as an operator would."""

import subprocess
from pathlib import Path

PASSWORD = "store-secret"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"


class Authority:
    """A directory with `ca.pem` and the certificates that it has signed."""

    def __init__(self, directory: Path, name: str = "authority") -> None:
        self.folder = directory
        self.file = directory / "ca.pem"
        directory.mkdir(parents=True, exist_ok=True)
        self.openssl(f"req -x509 {NEW_KEY} -keyout ca.key -out ca.pem -days 2 -subj /CN={name}")
        (directory / "names").write_text("subjectAltName=DNS:localhost,IP:127.0.0.1\n")

    def openssl(self, line: str) -> None:
        """Runs a command whose arguments contain no spaces, in the directory."""
        done = subprocess.run(["openssl", *line.split()], cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    def sign(self, name: str) -> Path:
        """Makes NAME.key and NAME.crt, and both in NAME.pem; returns both as PKCS12, which opens with `PASSWORD`."""
        self.openssl(f"req {NEW_KEY} -keyout {name}.key -out {name}.csr -subj /CN={name}")
        self.openssl(f"x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names -out {name}.crt")
        both = [(self.folder / f"{name}.{part}").read_text() for part in ("key", "crt")]
        (self.folder / f"{name}.pem").write_text("".join(both))
        self.openssl(f"pkcs12 -export -in {name}.pem -certfile ca.pem -passout pass:{PASSWORD} -out {name}.p12")
        return self.folder / f"{name}.p12"
