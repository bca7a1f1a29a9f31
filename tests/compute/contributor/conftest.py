import pytest


@pytest.fixture(autouse=True)
def own_home(tmp_path, monkeypatch):
    """Many tests have the same rows. They must not share a privacy budget."""
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
