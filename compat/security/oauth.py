"""An OAuth service on this host. It issues tokens to every caller, and publishes its key."""

import base64
import json
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

AUDIENCE = "kafka"


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Service:
    """Below `url`: `/keys`; `/token` for `ann`, good for `seconds`; `/expired`; and `/forged`, signed with another key."""

    def __init__(self, seconds: int = 3600, pem: Path | None = None) -> None:
        """Serves HTTPS if `pem` has a key and a certificate."""
        self.seconds = seconds
        self.given = 0
        self._key, self._other = (rsa.generate_private_key(public_exponent=65537, key_size=2048) for _ in range(2))
        service = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                endpoints = dict.fromkeys(("authorization_endpoint", "token_endpoint", "jwks_uri"), f"{service.url}/token")
                is_discovery = self.path == "/.well-known/openid-configuration"
                self._respond({"issuer": service.url, **endpoints} if is_discovery else {"keys": [service.key()]})

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                service.given += 1
                self._respond({"access_token": service.token(self.path.strip("/"))})

            def _respond(self, response: object) -> None:
                body = json.dumps(response).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:
                """Suppresses the request log."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pem)
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        self.url = f"{'https' if pem else 'http'}://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def key(self) -> dict[str, str]:
        """The public key as a JSON Web Key."""
        modulus = self._key.public_key().public_numbers().n
        return {"kty": "RSA", "kid": "one", "use": "sig", "alg": "RS256", "n": _text(modulus.to_bytes(256)), "e": "AQAB"}

    def token(self, kind: str) -> str:
        """A token of one of the three kinds."""
        issued = int(time.time()) - (2 * self.seconds if kind == "expired" else 0)
        claims = {"sub": "ann", "aud": AUDIENCE, "scope": "test", "iat": issued, "exp": issued + self.seconds}
        signed = ".".join(_text(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "one"}, claims))
        key = self._other if kind == "forged" else self._key
        return f"{signed}.{_text(key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"

    def settings(self) -> dict[str, str]:
        """What a node needs to take its tokens."""
        return {"sasl.oauthbearer.jwks.endpoint.url": f"{self.url}/keys", "sasl.oauthbearer.expected.audience": AUDIENCE}

    def client(self, kind: str = "token") -> dict[str, str]:
        """What librdkafka needs to get tokens of a kind."""
        return {
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": "ann",
            "sasl.oauthbearer.client.secret": "any",
            "sasl.oauthbearer.token.endpoint.url": f"{self.url}/{kind}",
        }

    def close(self) -> None:
        """Stops the service."""
        self._server.shutdown()
        self._server.server_close()
