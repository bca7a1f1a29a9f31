"""A genesis follows from the set of entries, and from nothing else."""

import json
from dataclasses import fields, replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2p_aios.crypto.beacon import beacon_chain, beacon_seed
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.network.identity import parse_address, peer_id_of
from p2p_aios.node.addresses import expand_address
from p2p_aios.node.founding import (
    assemble,
    check_clock,
    encode_document,
    make_entry,
    peer_address,
    read_founding,
)
from p2p_aios.params import PRESETS
from p2p_aios.types.founding import ROLES, FounderClaim
from p2p_aios.types.genesis import Genesis, GenesisAccount, chain_id
from p2p_aios.units import AIOS
from tests.ledger.world import BOB
from tests.node.entries import CHARTER, CREATED_MS, entry_of, keys_of

ENTRIES = [entry_of(number) for number in range(4)]
FOUNDING = assemble(ENTRIES)
GENESIS = FOUNDING.genesis
SMUGGLED = {
    "network": "other",
    "timestamp_ms": GENESIS.timestamp_ms + 1,
    "params": replace(GENESIS.params, fee_base=0),
    "dormant_sat": 1,
    "validators": (replace(GENESIS.validators[0], owner=BOB.address), *GENESIS.validators[1:]),
    "accounts": (*GENESIS.accounts, GenesisAccount(BOB.address, 1)),
    "chapters": FIRST_EDITIONS,
}


@pytest.fixture
def saved(tmp_path):
    def save(*documents):
        files = [tmp_path / f"{number}.json" for number in range(len(documents))]
        for file, document in zip(files, documents, strict=True):
            file.write_bytes(encode_document(document))
        return files

    return save


@settings(max_examples=20, deadline=None)
@given(
    st.lists(st.sampled_from(ENTRIES), max_size=3).flatmap(
        lambda more: st.permutations(ENTRIES + more)
    )
)
def test_order_and_copies_make_no_difference(entries):
    assert assemble(entries) == FOUNDING


def test_the_genesis_gives_each_founder_the_same():
    balances = {account.address: account.balance for account in GENESIS.accounts}
    founders = [keys_of(number) for number in range(4)]
    assert balances == {keys.owner.address: 5000 * AIOS for keys in founders} | {
        keys.validator.address: 1000 * AIOS for keys in founders
    }
    assert {(each.owner, each.public_key, each.peer_id) for each in GENESIS.validators} == {
        (keys.owner.address, keys.validator.public_key, peer_id_of(keys.peer.secret))
        for keys in founders
    }
    assert GENESIS.timestamp_ms == CREATED_MS + 3
    assert chain_id(assemble(ENTRIES[:3]).genesis) != chain_id(GENESIS)


def test_an_entry_has_what_its_node_will_use_and_no_secret():
    keys = keys_of(0)
    entry = make_entry(keys, CHARTER, "", "/dns4/localhost/tcp/9645")
    seed = beacon_seed(keys.validator.secret, "clinics")
    assert (
        entry.claim.beacon_anchor == beacon_chain(seed, PRESETS["fast"].beacon_chain_length).anchor
    )
    assert parse_address(peer_address(entry.claim)).peer == peer_id_of(keys.peer.secret)
    text = encode_document(entry).decode()
    assert not any(getattr(keys, role).secret.hex() in text for role in ROLES)
    assert seed.hex() not in text


@pytest.mark.parametrize("name", [field.name for field in fields(FounderClaim)])
def test_every_part_of_a_claim_is_signed(name):
    other = entry_of(7, charter=replace(CHARTER, balance=1), rpc_url="a", certificate="b").claim
    changed = replace(ENTRIES[0].claim, **{name: getattr(other, name)})
    with pytest.raises(Invalid, match="entry_forged"):
        assemble([replace(ENTRIES[0], claim=changed)])


@pytest.mark.parametrize("role", ROLES)
def test_nobody_brings_the_key_of_somebody_else(role):
    with pytest.raises(Invalid, match=f"entry_forged.*its {role} key"):
        assemble([entry_of(5, **{f"{role}_key": BOB.public_key})])


@pytest.mark.parametrize(
    ("entry", "same"),
    [
        (entry_of(5, keys_of(0)), "key"),
        (entry_of(5, replace(keys_of(5), owner=keys_of(0).validator)), "key"),
        (entry_of(5, replace(keys_of(5), peer=keys_of(5).owner)), "key"),
        (entry_of(5, address=ENTRIES[0].claim.address), "address"),
        (entry_of(5, name="CLINIC 0"), "name"),
        (entry_of(5, beacon_anchor=ENTRIES[0].claim.beacon_anchor), "beacon anchor"),
    ],
)
def test_no_founder_counts_twice(entry, same):
    with pytest.raises(Invalid, match=f"founder_duplicate.*the same {same}"):
        assemble([*ENTRIES, entry])


@pytest.mark.parametrize(
    ("changes", "ours", "theirs"),
    [
        ({"chapters": FIRST_EDITIONS}, "membership closed", "membership open"),
        ({"network": "clinic"}, "network 'clinics'", "network 'clinic'"),
        ({"balance": AIOS}, "balance 5000 AIOS", "balance 1 AIOS"),
        ({"params": PRESETS["mainnet"]}, "preset fast", "preset mainnet"),
        ({"chapters": CHARTER.chapters[1:]}, "chapter agents 5", "chapter agents none"),
    ],
)
def test_a_disagreement_names_who_wants_what(changes, ours, theirs):
    with pytest.raises(Invalid, match="founders_disagree") as caught:
        assemble([ENTRIES[0], entry_of(5, charter=replace(CHARTER, **changes))])
    assert set(caught.value.message.split("\n")[1:]) == {
        f"  'Clinic 0' at /ip4/127.0.0.1/tcp/9000 wants {ours}",
        f"  'Clinic 5' at /ip4/127.0.0.1/tcp/9005 wants {theirs}",
    }


def test_what_makes_no_chain_is_refused():
    with pytest.raises(Invalid, match="genesis_exceeds_supply"):
        assemble([entry_of(0, charter=replace(CHARTER, balance=10**10 * AIOS))])
    with pytest.raises(Invalid, match="too_many_validators"):
        assemble(map(entry_of, range(65)))
    with pytest.raises(Invalid, match="address_malformed"):
        assemble([entry_of(0, address="/ip4/0.0.0.0/tcp/9645")])


@pytest.mark.parametrize("name", [field.name for field in fields(Genesis)])
def test_nothing_can_be_smuggled_into_the_genesis(name, saved):
    false = replace(GENESIS, **{name: SMUGGLED[name]})
    for documents in ([replace(FOUNDING, genesis=false)], [*ENTRIES, false]):
        with pytest.raises(Invalid, match=rf"genesis_differs.*other {name}\."):
            read_founding(saved(*documents), ENTRIES[0])


def test_a_founder_needs_the_entries_and_its_own_among_them(saved):
    for documents in (ENTRIES[1:], ENTRIES, [FOUNDING], [GENESIS, *ENTRIES[1:]]):
        assert read_founding(saved(*documents), ENTRIES[0]) == FOUNDING
    for document in (assemble(ENTRIES[1:]), GENESIS):
        with pytest.raises(Invalid, match="entry_missing"):
            read_founding(saved(document), ENTRIES[0])


def test_an_entry_survives_the_mail(saved):
    (file,) = saved(ENTRIES[0])
    text = json.dumps(json.loads(file.read_text()), indent=4, sort_keys=True)
    file.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    assert read_founding([file]) == assemble(ENTRIES[:1])
    for damaged in (text[:-9], "[]", "{}", '{"claim": 1}', '{"entries": []}', ""):
        file.write_text(damaged)
        with pytest.raises(Invalid, match=r"entry_unreadable.*0\.json"):
            read_founding([file])


def test_old_entries_are_fine_but_not_those_from_the_future():
    check_clock(FOUNDING, CREATED_MS + 10**10)
    check_clock(FOUNDING, CREATED_MS - 30_000)
    with pytest.raises(Invalid, match=r"entry_from_future.*'Clinic 3'.* 60 minutes"):
        check_clock(FOUNDING, CREATED_MS - 3_600_000)


@pytest.mark.parametrize(
    ("given", "address"),
    [
        ("LocalHost", "/dns4/localhost/tcp/9645"),
        ("a-1.localhost:7", "/dns4/a-1.localhost/tcp/7"),
        ("127.0.0.1", "/ip4/127.0.0.1/tcp/9645"),
        ("[0::1]:80", "/ip6/::1/tcp/80"),
        ("/dns6/localhost/tcp/080", "/dns6/localhost/tcp/80"),
    ],
)
def test_addresses_as_people_write_them(given, address):
    assert expand_address(given, 9645) == expand_address(address, 1) == address


@pytest.mark.parametrize(
    "given",
    [
        *("", "0.0.0.0", "[::]", "127.0.0.1:0", "127.0.0.1:65536", "127.0.0.256", "a b", "a..b"),
        *("http://localhost", "/ip4/localhost/tcp/1", "/ip4/127.0.0.1/udp/1", "a." * 60 + "b"),
        *("/ip4/127.0.0.1/tcp/1/p2p/16Uiu2", "localhost\n"),
    ],
)
def test_addresses_that_nobody_can_reach(given):
    with pytest.raises(Invalid, match="address_malformed"):
        expand_address(given, 9645)
