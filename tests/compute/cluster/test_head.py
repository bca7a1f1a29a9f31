"""What a head says about who can reach it."""

import pytest

from compute.cluster.head import HeadConfig, describe_head


@pytest.mark.parametrize(
    ("host", "told"),
    [
        ("192.0.2.7", "open on all network interfaces, and only its token"),
        ("127.0.0.2", "only on loopback"),
    ],
)
def test_only_a_head_on_loopback_is_called_local(host, told, tmp_path):
    head = HeadConfig(f"{host}:6380", tmp_path / "token", tmp_path, tmp_path / "log")
    text = describe_head(head, 1, "cluster", "--node-ip").text
    assert told in text
    assert "only this host" not in text
