"""The image, built once."""

import pytest
from packages import compose
from packages.tools import needs, package


@pytest.fixture(scope="session")
def bundle(tmp_path_factory):
    """The image as runc takes it."""
    needs("buildah", "umoci", "runc", "ip", "busybox", "bash-static", root=True)
    directory = tmp_path_factory.mktemp("image")
    return compose.unpack(package("image", directory), directory)
