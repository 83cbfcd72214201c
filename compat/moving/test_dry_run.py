"""`import --check` compares the files with the running server, and the tree with the settings."""

import shutil

import pytest

from moving.rolling import Ensemble
from moving.servers import zoolog

pytestmark = pytest.mark.timeout(600)


def test_a_dry_run_is_proven_against_the_running_server(owned, kazoo):
    ensemble = owned(Ensemble(1, settings={"standaloneEnabled": "false"}))
    ensemble.java_options = ["-Djute.maxbuffer=4000000"]
    place, client = ensemble.places[1], kazoo(ensemble.start().hosts)
    shutil.copytree(place.data, place.folder / "outdated")
    client.create("/large", bytes(3_000_000))

    def check(*more):
        return zoolog("import", "--check", place.file, *more)

    done = check("--rolling")
    assert done.returncode == 0 and "everything that the running ZooKeeper 3.9.5 has served" in done.stdout, done
    assert "/large has 3000000 bytes, but jute.maxbuffer" in done.stderr
    assert "/large" not in check("--override=jute.maxbuffer=4000000").stderr

    done = check(f"--override=dataDir={place.folder / 'outdated'}")
    assert done.returncode == 1 and "but the files end before it" in done.stderr, done

    shutil.copytree(place.data, place.folder / "swapped", ignore=shutil.ignore_patterns("*Epoch"))
    done = check("--rolling", f"--override=dataDir={place.folder / 'swapped'}")
    assert done.returncode == 1 and "lacks the files currentEpoch and acceptedEpoch" in done.stderr, done

    for flags, code in [((), 0), (("--rolling",), 1)]:
        done = check("--override=group.1=1", *flags)
        assert done.returncode == code and "a rolling replacement is not possible: the ensemble uses group.N" in done.stderr, done
