"""The released commits."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Release:
    """A released commit."""

    # The highest cluster level that it supports. Several releases and the checkout can have the same level.
    level: int
    # The directory with the data and the results that it has written.
    directory: str


RELEASES = {
    "d80a6cd": Release(level=1, directory="0.1.0"),
    "eda726c": Release(level=2, directory="0.1.0-eda726c"),
    "1a9473b6": Release(level=3, directory="0.2.0"),
    "94253cb1": Release(level=4, directory="0.3.0"),
    "b0c6917f": Release(level=5, directory="0.4.0"),
}
# The release from which rolling upgrades work, and one whose nodes are refused. xtask/src/upgrade.rs builds both.
PREVIOUS, REFUSED = "b0c6917f", "94253cb1"
