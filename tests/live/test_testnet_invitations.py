"""Invitations to a testnet, and `--host`. `test_qa_workers` uses both from other hosts."""

from pathlib import Path

import pytest
import trio

from p2p_aios.cli.testnet import commands
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import Invalid
from p2p_aios.node.config import load_config
from p2p_aios.sdk import Client
from p2p_aios.sdk.invitation import read_invitation
from p2p_aios.sdk.joining import take_coins
from p2p_aios.units import AIOS
from testnet.data.samples import write_samples
from testnet.folder.creation import Wish, create
from testnet.folder.layout import layout_at
from testnet.folder.opening import find_open_rpc, set_host
from tests.live.aios_here import AiosHere
from tests.live.manual import run


@pytest.mark.slow
def test_of_guests_who_race_for_an_invitation_one_gets_the_coins(tmp_path, monkeypatch) -> None:
    def refusal(line):
        status, _, errors = AiosHere({}).run("testnet", *line.split())
        assert status != 0
        return errors

    async def race():
        invitation, guests = read_invitation(tmp_path / "box"), [generate_key() for _ in range(3)]
        url, chain, refusals = invitation.nodes[0].url, invitation.checkpoint.chain_id, []

        async def join(guest, chain=chain):
            try:
                await take_coins(url, chain, invitation.ticket, guest)
            except Invalid as fault:
                refusals.append(fault.code)

        await join(guests[0], bytes(32))
        for _ in range(2):  # The winner may repeat it, as after a crash.
            async with trio.open_nursery() as nursery:
                for guest in guests:
                    nursery.start_soon(join, guest)
        assert refusals == ["chain_differs", *4 * ["invitation_used"]]
        async with Client(url) as client:
            balances = [(await client.account(guest.address)).balance for guest in guests]
            assert sorted(balance // AIOS for balance in balances) == [0, 0, 49]
            assert (await client.account(invitation.ticket.address)).balance == 0

    monkeypatch.chdir(tmp_path)
    try:
        run(tmp_path, "aios testnet up --nodes 1 --no-ray --detach")
        assert "only on this machine" in run(tmp_path, "aios testnet invite -o box")
        assert "file_exists" in refusal("invite -o box")
        trio.run(race)
    finally:
        run(tmp_path, "aios testnet down")
    assert "testnet_not_running" in refusal("invite -o late")
    genesis = (tmp_path / ".testnet/genesis.json").read_bytes()
    for host in ("0.0.0.0", "203.0.113.254"):
        assert "testnet_host_wrong" in refusal(f"up --fresh --host {host}")
    assert (tmp_path / ".testnet/genesis.json").read_bytes() == genesis


def test_a_host_keeps_its_certificate_and_the_node_gets_a_token(tmp_path, monkeypatch, capsys):
    layout = layout_at(tmp_path)
    plan, file = create(layout, Wish(1, has_ray=False)), layout.node("node-0") / "config.toml"
    assert load_config(file).rpc.token is None
    set_host(layout, plan, "192.0.2.2")
    opened, token = find_open_rpc(layout, plan), load_config(file).rpc.token
    certificate = opened.certificate.read_bytes()
    assert token
    assert file.stat().st_mode & 0o077 == 0
    set_host(layout, plan, "2001:db8::2")
    assert find_open_rpc(layout, plan).url == f"https://[2001:db8::2]:{plan.nodes[0].rpc_port}"
    set_host(layout, plan, "localhost")
    assert find_open_rpc(layout, plan) is None
    set_host(layout, plan, "192.0.2.2")
    assert find_open_rpc(layout, plan).certificate.read_bytes() == certificate
    assert load_config(file).rpc.token == token
    for given, expected in (("", str(opened.certificate)), ("proxy.crt", "proxy.crt")):
        monkeypatch.setenv("AIOS_CA_FILE", given)
        commands.env(tmp_path)
        assert f"export AIOS_CA_FILE={expected}\n" in capsys.readouterr().out


def test_samples_replace_no_file_of_the_user(tmp_path: Path) -> None:
    (own := tmp_path / "site-c.csv").write_text("mine")
    with pytest.raises(Invalid, match="exists already"):
        write_samples(tmp_path)
    assert [*tmp_path.iterdir()] == [own]
    own.unlink()
    assert write_samples(tmp_path) == write_samples(tmp_path)
    (own := tmp_path / "test.csv").write_text("mine")
    kept = []
    assert own not in write_samples(tmp_path, kept.append)
    assert (kept, own.read_text()) == ([own], "mine")
