"""Which addresses count if others name them."""

import pytest

from p2p_aios.network.scopes import Scope, may_name, scope_of, scope_of_peer


@pytest.mark.parametrize(
    ("host", "scope"),
    [
        ("127.0.0.1", Scope.MACHINE),
        ("0.0.0.0", Scope.MACHINE),
        ("::1", Scope.MACHINE),
        ("::ffff:127.0.0.1", Scope.MACHINE),
        ("64:ff9b::7f00:1", Scope.MACHINE),
        ("10.0.0.1", Scope.LOCAL),
        ("169.254.169.254", Scope.LOCAL),
        ("100.64.0.1", Scope.LOCAL),
        ("fe80::1%eth0", Scope.LOCAL),
        ("fd00::1", Scope.LOCAL),
        ("2002:a00:1::", Scope.LOCAL),
        ("1.1.1.1", Scope.WORLD),
        ("2600::1", Scope.WORLD),
        ("unknown", Scope.WORLD),
    ],
)
def test_an_address_reaches_as_far_as_its_network(host: str, scope: Scope) -> None:
    assert scope_of(host) is scope


def test_a_peer_names_no_address_that_reaches_less_far_than_its_own() -> None:
    addresses = [f"/ip4/{host}/tcp/1/p2p/x" for host in ("127.0.0.1", "10.0.0.1", "1.1.1.1")]
    for remotes, allowed in (
        (["127.0.0.1:9"], 3),
        (["10.0.0.9:9"], 2),
        (["1.0.0.1:9"], 1),
        (["10.0.0.9:9", "1.0.0.1:9"], 1),
        ([], 1),
    ):
        scope = scope_of_peer(remotes)
        assert [may_name(scope, each) for each in addresses] == [False] * (3 - allowed) + [
            True
        ] * allowed


@pytest.mark.parametrize(
    "address",
    [
        "/dns4/localhost/tcp/22",
        "/ip4/1.1.1.1/tcp/22/ip4/127.0.0.1/p2p/x",
        "/ip6/2600::1/ip4/127.0.0.1/tcp/22",
        "/ip4/nowhere/tcp/22",
    ],
)
def test_an_address_that_may_lead_elsewhere_never_counts(address: str) -> None:
    assert not may_name(Scope.MACHINE, address)
