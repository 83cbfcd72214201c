"""Data cannot control the terminal, in any output format."""

from harness.command import Person


def test_c1_controls_and_direction_overrides_are_escaped(zoolog, name):
    zoolog("create", f"/{name}", "a\u009bb\u202ec")
    for flags, shown in [((), r"a\xc2\x9bb\xe2\x80\xaec"), (("-o", "json"), r"a\u009bb\u202ec")]:
        with Person(zoolog, "get", f"/{name}", *flags) as person:
            person.sees(shown)
