"""What a head says about who can reach it."""

import pytest

from compute.cluster.environment import CLOSED_START
from compute.cluster.head import HeadConfig, describe_head


@pytest.mark.parametrize(
    ("host", "closed", "told"),
    [
        ("192.0.2.7", "", "open on all network interfaces"),
        ("127.0.0.2", "", "only on loopback"),
        ("127.0.0.2", "0", "open on all network interfaces"),
        ("127.0.0.2", "1", "only on loopback"),
    ],
)
def test_only_a_closed_start_is_called_local(host, closed, told, tmp_path, monkeypatch):
    monkeypatch.setenv(CLOSED_START, closed)
    head = HeadConfig(f"{host}:6380", tmp_path / "token", tmp_path, tmp_path / "log")
    text = describe_head(head, 1, "cluster", "--node-ip").text
    assert told in text
    assert ("aios worker attach" in text) == (host == "192.0.2.7")
    assert "only this host" not in text
