"""Login with OpenID Connect, against a third-party provider on this host that requires PKCE."""

import http.client
import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from console.actions import api, press, screenshot, submit
from console.conftest import HTTP
from console.nginx import nginx
from console.providers import IMITATIONS
from harness import ports
from harness.cluster import Cluster
from harness.node import NodeError
from harness.paths import ROOT, TOOLS
from harness.waiting import wait_until
from schemas.support import record, with_registry
from security.authority import Authority

PACKAGE = "oidc-provider@8.8.1"
SECRET = "s3cret:+/&"
MANUAL = (ROOT / "docs/operating/single-sign-on.md").read_text()
# Browsers resolve this name to a loopback address without DNS.
PUBLIC_NAME = "zoolog.localhost"
# Users whose ID tokens have these claims, and the error that they get.
REJECTED = {
    "outsider": ({"groups": ["staff"]}, "not a member of a group"),
    "ungrouped": ({"groups": None}, "not a member of a group"),
    "unverified": ({"email_verified": False}, "has not verified"),
    "unconfirmed": ({"email_verified": None}, "does not say that the email address"),
    "foreign": ({"email_verified": None, "xms_edov": False}, "has not verified"),
    "nameless": ({"email": None}, "has no claim email"),
    "anonymous": ({"email": "ANONYMOUS"}, "not a valid user name"),
    "expired": ({"exp": 1}, "it has expired"),
    "issuer": ({"iss": "other"}, "its issuer is not"),
    "audience": ({"aud": "other"}, "issued to another client"),
    "party": ({"aud": ["console", "other"], "azp": "other"}, "issued to another client"),
    "shared": ({"aud": ["console", "other"], "azp": None}, "issued to another client"),
    "nonce": ({"nonce": "other"}, "belongs to another login"),
    "modified": ({"keep_signature": True}, "signature is invalid"),
}
ACCEPTED = {
    "ann": None,
    "bob": None,
    "owner": {"email_verified": None, "xms_edov": True},
    "authorized": {"aud": ["console", "other"], "azp": "console"},
}


def oidc(**values):
    return {f"admin.console.oidc.{key.replace('_', '.')}": value for key, value in values.items()}


@contextmanager
def provider(directory, console, clients, path="", **options):
    """Runs the provider for a console at this origin, and returns the settings with which a node finds it."""
    library = TOOLS / PACKAGE / "node_modules/oidc-provider/lib/index.js"
    if not library.exists():
        subprocess.check_call(["npm", "install", "-s", "--ignore-scripts", "--no-audit", "--prefix", TOOLS / PACKAGE, PACKAGE])
    authority, port = Authority(directory), ports.block(1)
    options |= {
        "library": str(library),
        "port": port,
        "path": path,
        "pem": str(authority.sign("provider").with_suffix(".pem")),
        "clients": [client | {"redirect_uris": [f"{console}/console/"]} for client in clients],
    }
    command = ["node", Path(__file__).with_name("provider.mjs"), json.dumps(options)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert "ready\n" in process.stdout
        yield oidc(issuer=f"https://localhost:{port}{path}", truststore_location=authority.file)


@pytest.fixture(scope="module")
def settings(tmp_path_factory):
    """Runs the provider, and returns the settings of a node that is registered there."""
    port = ports.block(1)
    clients = [{"client_id": "console", "client_secret": SECRET}, {"client_id": "public", "token_endpoint_auth_method": "none"}]
    users = ACCEPTED | {name: claims for name, (claims, _) in REJECTED.items()}
    with provider(tmp_path_factory.mktemp("provider"), f"http://127.0.0.1:{port}", clients, users=users) as found:
        yield {"admin.serverPort": str(port)} | found | oidc(
            client_id="console", client_secret=SECRET, username_claim="email", allowed_groups="ops,admins"
        )


@contextmanager
def example(heading, directory, console):
    """Runs the imitation of a provider, and returns the manual's settings for it. Only the issuer's host is replaced."""
    section = MANUAL.split(f"\n### {heading}\n")[1]
    settings = dict(line.split("=", 1) for line in re.search(r"```properties\n(.*?)```", section, re.DOTALL)[1].splitlines())
    client = {f"client_{key}": settings[f"admin.console.oidc.client.{key}"] for key in ("id", "secret")}
    imitation = IMITATIONS[heading]
    users = {"ann": imitation.claims} | {f"user{n}": imitation.claims | it for n, (it, _) in enumerate(imitation.rejected)}
    path = urlsplit(settings["admin.console.oidc.issuer"]).path
    options = {"scopes": imitation.scopes, "response": imitation.response, "thin": imitation.thin}
    with provider(directory, console, [client], path, users=users, **options) as found:
        yield settings | found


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


def post(address, route, headers, **body):
    """The status of a call to `host:port` and an optional path prefix."""
    host, slash, prefix = address.partition("/")
    with closing(http.client.HTTPConnection(host, timeout=60)) as connection:
        path = f"{slash}{prefix}/console/api/{route}"
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json", **headers})
        return connection.getresponse().status


def test_a_user_logs_in_and_gets_the_permissions_of_that_name(page, new_console_node, settings):
    node = new_console_node(settings | {"clientPortAddress": "0.0.0.0", "admin.localhost.trusted": "true"})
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


def test_a_restart_keeps_a_login_only_if_the_settings_still_admit_its_user(page, start):
    node = start()
    page.goto(f"http://{node.http}/")
    log_in(page, "ann")
    expect(page.get_by_role("button", name="Log out ann@example.com")).to_be_visible()
    token = page.evaluate("sessionStorage.getItem('zoolog-token')")
    page.goto("about:blank")
    for groups, status in [("ops,support", 200), ("admins", 401)]:
        node.settings |= oidc(allowed_groups=groups)
        node.restart()
        assert call(page, node, "znode", token, path="/").status == status


@pytest.mark.parametrize("heading", IMITATIONS)
def test_the_example_of_the_manual_works(page, new_console_node, tmp_path, heading):
    assert re.findall(r"^### (.*)", MANUAL, re.MULTILINE) == list(IMITATIONS)
    port, imitation = ports.block(1), IMITATIONS[heading]
    with example(heading, tmp_path, f"http://127.0.0.1:{port}") as settings:
        node = new_console_node(settings | {"admin.serverPort": port, "clientPortAddress": "0.0.0.0"})
        page.goto(f"http://{node.http}/")
        for number, (_, message) in enumerate(imitation.rejected):
            log_in(page, f"user{number}")
            expect(page.get_by_role("alert")).to_contain_text(message)
            press(page, "Close")
        log_in(page, "ann")
        expect(page.get_by_role("button", name=f"Log out {imitation.name}", exact=True)).to_be_visible()


def test_anonymous_clients_cause_one_request_for_the_metadata(page, start, settings):
    def discoveries():
        return int(page.request.get(f"{settings['admin.console.oidc.issuer']}/discoveries").text())

    before, node = discoveries(), start()
    with ThreadPoolExecutor(8) as pool:
        statuses = pool.map(lambda _: post(node.http, "oidc/start", {}, redirect_uri=f"http://{node.http}/console/"), range(40))
        assert set(statuses) == {200}
    assert discoveries() == before + 1


@pytest.mark.long
def test_three_nodes_behind_nginx_require_one_login_that_survives_a_rolling_restart(page, tmp_path):
    port = ports.block(4)
    origin, proxy = f"http://{PUBLIC_NAME}:{port}", f"127.0.0.1:{port}"
    cluster = Cluster(settings=HTTP | {"admin.console.hosts": PUBLIC_NAME, "clientPortAddress": "0.0.0.0"})
    servers = [f"127.0.0.1:{port + number}" for number in cluster.ids]
    # The login starts on one node and finishes on another.
    locations = {"/console/api/oidc/start": f"http://{servers[0]}", "/console/api/oidc/finish": f"http://{servers[1]}"}
    locations |= {f"/{number}/": f"http://{address}/" for number, address in zip(cluster.ids, servers, strict=True)}
    each_node = [f"{proxy}/{number}" for number in cluster.ids]
    page.context.set_extra_http_headers({})
    with example("Keycloak", tmp_path, origin) as settings, nginx(tmp_path, port, servers, locations):
        for number, node in cluster.nodes.items():
            node.settings |= settings | {"admin.serverPort": port + number}
        # `Cluster.start` cannot query a ZooKeeper port that is bound to all addresses.
        with closing(cluster):
            for node in [node.launch() for node in cluster.nodes.values()]:
                node.wait_ready()
            for address in [*each_node, *servers]:
                for headers in [{}, {"Host": PUBLIC_NAME}, {"Origin": origin}]:
                    statuses = [post(address, route, headers, path="/planted") for route in ("znode/create", "znode")]
                    assert statuses == [403, 401], (address, headers)

            page.goto(f"{origin}/console/#/znodes?name=/zookeeper")
            log_in(page, "ann")
            expect(page.get_by_role("button", name="Log out sso-ann")).to_be_visible()
            user = {"Origin": origin, "Authorization": "Bearer " + page.evaluate("sessionStorage.getItem('zoolog-token')")}
            assert post(proxy, "znode/create", user, path="/created") == 200

            def statuses():
                return {post(address, "znode", user, path="/created") for address in each_node}

            for number in cluster.ids:
                assert cluster.terminate(number) == 0
                cluster.start_node(number)
            wait_until(lambda: statuses() == {200}, what="the login on every node")
            page.goto(f"{origin}/console/#/znodes?name=/")
            page.reload()
            expect(page.get_by_text("created", exact=True).first).to_be_visible()

            press(page, "Log out sso-ann")
            expect(page.get_by_role("button", name="Log in with single sign-on")).to_be_visible()
            wait_until(lambda: statuses() == {401}, what="the logout on every node")


@pytest.mark.long
def test_invalid_responses_of_the_provider_are_rejected(page, start):
    node = start()
    page.goto(f"http://{node.http}/")
    for user, (_, message) in (REJECTED | {"cancel": (None, "access_denied")}).items():
        log_in(page, user)
        expect(page.get_by_role("alert")).to_contain_text(message)
        assert call(page, node, "znode", path="/").status == 401, user
        press(page, "Close")
    for user in ("owner", "authorized"):
        log_in(page, user)
        press(page, f"Log out {user}@example.com")
    page.context.clear_cookies()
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
