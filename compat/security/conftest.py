"""Fixtures of the tests of security."""

import pytest

from security.authority import Authority


@pytest.fixture
def authority(tmp_path):
    """An authority of this test's own."""
    return Authority(tmp_path / "authority")
