"""ACLs, SCRAM users and quotas."""

from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from console.actions import press, screenshot, submit
from harness.waiting import wait_until


def test_a_user_and_its_acls_take_effect_for_kafka_clients(visit, new_console_node):
    node = new_console_node(
        {
            "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
            "security.inter.broker.protocol": "SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
            "sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";',
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
        }
    )
    page = visit(node, "security?tab=users")
    page.get_by_label("Name").fill("admin")
    page.get_by_label("Password").fill("secret")
    page.keyboard.press("Enter")
    rows = page.locator("tbody tr")
    for _ in range(2):
        press(page, "New user")
        submit(page, "Create", name="ann", password="first", repeated="first")
        expect(rows).to_contain_text(["annSCRAM-SHA-256, SCRAM-SHA-512"])
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    press(page, "Cancel")
    press(page, "Change password")
    submit(page, "Save", password="second", repeated="second")

    rows.get_by_role("link", name="ACLs").click()
    press(page, "New ACL")
    for operation in ("Create", "Describe"):
        page.get_by_label(operation, exact=True).check()
    submit(page, "Create", principal="User:ann", resource="shop-*")
    expect(page.get_by_role("alert")).to_contain_text("select Prefixed")
    screenshot(page, "new-acl")
    page.get_by_label("Pattern").select_option("Prefixed")
    submit(page, "Create", principal="User: ann", resource="shop-")
    expect(page.get_by_role("alert")).to_contain_text("begins or ends with a space")
    submit(page, "Create", principal="User:ann")
    expect(rows).to_contain_text(["User:annAllowCreateTopicshop-Prefixed", "Describe"])
    screenshot(page, "acls")
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "ann",
        "sasl.password": "second",
    }
    ann = AdminClient({"bootstrap.servers": node.kafka, **login})
    ann.create_topics([NewTopic("shop-orders", 1)])["shop-orders"].result(60)
    wait_until(lambda: "shop-orders" in ann.list_topics(timeout=60).topics)
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text("User:ann will no longer be allowed Describe")
    submit(page, "Delete")
    wait_until(lambda: not ann.list_topics(timeout=60).topics)

    press(page, "New ACL")
    page.get_by_label("Read", exact=True).check()
    submit(page, "Create", principal="User:anna", resource="other")
    page.get_by_role("link", name="show all").click()
    expect(rows.locator(".name")).to_have_count(2)
    page.get_by_role("link", name="Users").click()
    rows.get_by_role("link", name="ACLs").click()
    expect(rows).to_contain_text(["Allow"])
    expect(rows.locator(".name")).to_have_text(["User:ann"])

    page.get_by_role("link", name="Users").click()
    expect(rows).to_contain_text(["SCRAM"])
    press(page, "Delete")
    submit(page, "Delete")
    expect(page.get_by_text("No SCRAM users.")).to_be_visible()


def test_a_quota_is_set_changed_and_deleted(console, shop):
    page = console("security")
    expect(page.get_by_text("No authorizer is configured")).to_be_visible()
    page.get_by_role("link", name="Quotas").click()
    press(page, "Set a quota")
    submit(page, "Save", value="1048576", **{"client-id": "batch"})
    expect(page.locator("tbody tr")).to_contain_text(["client-id batchproducer_byte_rate1.0 MiB/s"])
    press(page, "Change")
    submit(page, "Save", value="2048")
    expect(page.locator("tbody tr")).to_contain_text(["2.0 KiB/s"])
    assert b'"2048"' in shop.zk.get("/config/clients/batch")[0]
    press(page, "Delete")
    submit(page, "Delete")
    expect(page.get_by_text("No quotas.")).to_be_visible()
