"""The released commits. xtask/src/upgrade.rs builds them."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Release:
    """A released commit."""

    # The highest cluster level that it supports.
    level: int
    # The directory with the data and the results that it has written.
    directory: str


RELEASES = {
    "d80a6cd": Release(1, "0.1.0"),
    "eda726c": Release(2, "0.1.0-eda726c"),
    "1a9473b6": Release(3, "0.2.0"),
}
