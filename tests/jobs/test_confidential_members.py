"""A confidential batch on a private network, whose members sign in and check all answers."""

from functools import partial

import pyarrow.csv
import pytest

from compute.sdk.batches import DisputeOutcome
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.node.identity import load_genesis
from p2p_aios.sdk.client import Client
from p2p_aios.types.membership import (
    AcceptInvitation,
    InviteMember,
    MemberRole,
    MembershipParameters,
    acceptance_digest,
)
from p2p_aios.units import AIOS
from testnet.folder import creation
from tests.compute.export.training import TEST, export
from tests.jobs import network
from tests.jobs.buying import alice
from tests.jobs.confidential import Purchase, terms_for
from tests.ledger.membership.closed import closed_editions

pytestmark = pytest.mark.slow


def admit(net, key, name, role):
    chain, ticket = net.parts.chain, generate_key()
    end_ms = chain.chain.tip.timestamp_ms + 86_400_000
    net.act(chain.key, InviteMember(ticket.public_key, name, (role,), end_ms))
    proof = ticket.sign_digest(acceptance_digest(chain.chain_id, key.address))
    net.act(key, AcceptInvitation(ticket.public_key, proof))
    return key


def test_members_buy_and_dispute(tmp_path, monkeypatch):
    def sign_in(net):
        genesis = load_genesis(net.layout.genesis_file)
        return Client(net.plan.nodes[0].url, checked=genesis, signer=alice(net))

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(creation, "FIRST_EDITIONS", closed_editions(MembershipParameters(True)))
    monkeypatch.setattr(network.JobNetwork, "client", sign_in)
    keys = {name: generate_key() for name in ("East", "West")}
    funds = tuple((key.address, AIOS) for key in keys.values())
    monkeypatch.setattr(network, "Wish", partial(creation.Wish, funds=funds))
    export(tmp_path / "model")
    pyarrow.csv.write_csv(TEST, "new.csv")
    with network.job_network(tmp_path) as net:
        admit(net, alice(net), "Alice", MemberRole.RESEARCHER)
        # Only a validator may send coins here, as the treasury does for a new worker.
        monkeypatch.setattr(network, "load_keystore", lambda *_: net.parts.chain.key)
        sites = [admit(net, key, name, MemberRole.SITE) for name, key in keys.items()]
        monkeypatch.setattr(network, "generate_key", sites.pop)
        with net.working() as honest, net.working() as liar, liar.lying(1e-9):
            purchase, terms = Purchase(net, "out.csv"), terms_for(twice=True, part_rows=120)
            readers, summary = purchase.quote(terms).readers, purchase.finish(terms)
    assert readers[2].startswith("All members of this private network can see")
    assert "trusted" not in readers[1]
    assert [dispute.outcome for dispute in summary.disputes] == [DisputeOutcome.STRUCK]
    assert summary.workers == (honest.key.address,)
