"""Login with OpenID Connect, against a third-party provider on this host that requires PKCE."""

import json
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from console.actions import api, press, screenshot, submit
from console.conftest import HTTP
from harness import ports
from harness.cluster import Cluster
from harness.node import NodeError
from harness.paths import TOOLS
from schemas.support import record, with_registry
from security.authority import Authority

PACKAGE = "oidc-provider@8.8.1"
SECRET = "s3cret:+/&"
# Users whose ID tokens have these claims, and the error that they get.
REJECTED = {
    "outsider": ({"groups": ["staff"]}, "not a member of a group"),
    "ungrouped": ({"groups": None}, "not a member of a group"),
    "unverified": ({"email_verified": False}, "has not verified"),
    "nameless": ({"email": None}, "has no claim email"),
    "anonymous": ({"email": "ANONYMOUS"}, "not a valid user name"),
    "expired": ({"exp": 1}, "it has expired"),
    "issuer": ({"iss": "other"}, "its issuer is not"),
    "audience": ({"aud": "other"}, "issued to another client"),
    "party": ({"aud": ["console", "other"], "azp": "other"}, "issued to another client"),
    "nonce": ({"nonce": "other"}, "belongs to another login"),
    "modified": ({"keep_signature": True}, "signature is invalid"),
}


def oidc(**values):
    return {f"admin.console.oidc.{key.replace('_', '.')}": value for key, value in values.items()}


@pytest.fixture(scope="module")
def settings(tmp_path_factory):
    """Runs the provider, and returns the settings of a node that is registered there."""
    library = TOOLS / PACKAGE / "node_modules/oidc-provider/lib/index.js"
    if not library.exists():
        subprocess.check_call(["npm", "install", "-s", "--ignore-scripts", "--no-audit", "--prefix", TOOLS / PACKAGE, PACKAGE])
    authority, port = Authority(tmp_path_factory.mktemp("provider")), ports.block(2)
    redirect = {"redirect_uris": [f"http://127.0.0.1:{port + 1}/console/"]}
    options = {
        "library": str(library),
        "port": port,
        "pem": str(authority.sign("provider").with_suffix(".pem")),
        "clients": [
            {"client_id": "console", "client_secret": SECRET, **redirect},
            {"client_id": "public", "token_endpoint_auth_method": "none", **redirect},
        ],
        "users": {"ann": None, "bob": None} | {name: claims for name, (claims, _) in REJECTED.items()},
    }
    command = ["node", Path(__file__).with_name("provider.mjs"), json.dumps(options)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as provider:
        assert "ready\n" in provider.stdout
        yield {"admin.serverPort": str(port + 1)} | oidc(
            issuer=f"https://localhost:{port}", client_id="console", client_secret=SECRET, truststore_location=authority.file,
            username_claim="email", allowed_groups="ops,admins",
        )


@pytest.fixture
def page(browser):
    """A tab that the node treats as remote."""
    with browser.new_context(ignore_https_errors=True, extra_http_headers={"X-Forwarded-For": "unknown"}) as context:
        context.set_default_timeout(60_000)
        errors = []
        context.on("weberror", lambda error: errors.append(error.error))
        yield context.new_page()
        assert not errors


@pytest.fixture
def start(new_console_node, settings):
    """Starts a node whose ZooKeeper port admits remote clients."""
    return lambda **changes: new_console_node({**settings, "clientPortAddress": "0.0.0.0", **oidc(**changes)})


def log_in(page, user):
    page.context.clear_cookies()
    press(page, "Log in with single sign-on")
    press(page, user)


def call(page, node, route, token=None, **body):
    token = token or page.evaluate("sessionStorage.getItem('zoolog-token')")
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    return page.request.post(f"http://{node.http}/console/api/{route}", data=json.dumps(body), headers=headers)


def test_a_user_logs_in_and_gets_the_permissions_of_that_name(page, start):
    node = start()
    for user in ("ann", "bob"):
        api(node, "znode/create", path=f"/{user}")
        assert "error" not in api(node, "znode/acl", path=f"/{user}", version=-1, acl=[f"sasl:{user}@example.com:cdrwa"])
    address = f"http://{node.http}/console/#/znodes?name=/ann"
    page.goto(address)
    for route in ("znode", "overview", "nodes", "topics", "sessions"):
        assert call(page, node, route, path="/").status == 401, route
    digest = call(page, node, "login", name="ann", password="any", digest=True).json()["token"]
    assert call(page, node, "znode", digest, path="/").status == 403
    screenshot(page, "single-sign-on")

    with page.expect_request("**/oidc/finish") as finish:
        log_in(page, "ann")
    expect(page.get_by_role("button", name="Log out ann@example.com")).to_be_visible()
    assert page.url == address
    assert [call(page, node, "znode/create", path=f"/{user}/new").status for user in ("ann", "bob")] == [200, 403]
    grant = finish.value.post_data_json
    assert "invalid_grant" in api(node, "oidc/finish", **grant)["error"]
    assert "invalid length" in api(node, "oidc/finish", **grant | {"verifier": ""})["error"]
    shown = api(node, "settings", of={"broker": api(node, "me")["node"]}, search="oidc")["rows"]
    assert SECRET not in node.said() + json.dumps(shown)

    press(page, "Log out ann@example.com")
    log_in(page, "outsider")
    expect(page.get_by_role("alert")).to_contain_text("not a member of a group")


@pytest.mark.long
def test_invalid_responses_of_the_provider_are_rejected(page, start):
    node = start()
    page.goto(f"http://{node.http}/")
    for user, (_, message) in (REJECTED | {"cancel": (None, "access_denied")}).items():
        log_in(page, user)
        expect(page.get_by_role("alert")).to_contain_text(message)
        assert call(page, node, "znode", path="/").status == 401, user
        press(page, "Close")
    press(page, "Log in with single sign-on")
    page.wait_for_url("**/interaction/*")
    page.goto(f"http://{node.http}/console/?code=any&state=other")
    expect(page.get_by_role("alert")).to_contain_text("not started in this tab")


def test_configuration_errors_name_their_cause(start, settings):
    issuer = settings["admin.console.oidc.issuer"]
    for key, value in [("issuer", None), ("issuer", "localhost"), ("client_id", None), ("truststore_location", "missing.pem")]:
        with pytest.raises(NodeError, match=f"admin.console.oidc.{key.replace('_', '.')}"):
            start(**{key: value})
    for changes, message in [
        ({"issuer": f"{issuer}/"}, "differs from admin.console.oidc.issuer"),
        ({"issuer": f"https://localhost:{ports.block(1)}"}, "refused"),
        ({"truststore_location": None}, "certificate"),
        ({"client_secret": "wrong"}, "invalid_client"),
    ]:
        node = start(**changes)
        response = api(node, "oidc/finish", code="any", verifier="v" * 43, redirect_uri=f"http://{node.http}/console/")
        assert message in response["error"]
        node.kill()


@pytest.mark.long
def test_kafka_acls_apply_on_three_nodes_with_a_public_client(page, settings):
    secured = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username="bob" password="secret" user_bob="secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:bob;User:sso-ann",
        "audit.enable": "true",
    }
    cluster = with_registry(Cluster(settings=HTTP | secured))
    node = cluster.nodes[1]
    node.settings |= settings | oidc(client_id="public", client_secret=None, username_claim=None, username_prefix="sso-")
    page.context.set_extra_http_headers({})
    with cluster:
        page.goto(f"http://{node.http}/console/#/schemas")
        log_in(page, "ann")
        press(page, "Register schema")
        submit(page, "Register", name="orders-value", schema=record("Order"))
        expect(page.locator(".schema")).to_contain_text("Order")
        assert any("sso-ann" in line and "orders-value" in line for line in node.said().splitlines())
        assert [call(page, node, "settings", of={"broker": it}).status for it in cluster.nodes] == [200] * 3

        # The prefix distinguishes this user from the nodes' account.
        press(page, "Log out sso-ann")
        log_in(page, "bob")
        expect(page.get_by_role("button", name="Log out sso-bob")).to_be_visible()
        assert [call(page, node, "settings", of={"broker": it}).status for it in cluster.nodes] == [403] * 3
        for route in ("subject/register", "compatibility/set"):
            assert call(page, node, route, name="orders-value", schema='"int"', level="NONE").status == 403

        press(page, "Log out sso-bob")
        page.get_by_text("Use a password").click()
        page.get_by_label("Name").fill("bob")
        page.get_by_label("Password").fill("secret")
        page.keyboard.press("Enter")
        expect(page.locator(".schema")).to_contain_text("Order")
