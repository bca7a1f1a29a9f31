"""A node whose validator certifies false records, with proofs that a light client accepts."""

from dataclasses import replace

from p2p_aios.consensus.committee import Roster, assemble_certificate
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.store.states import roots_at
from p2p_aios.trie.codec import state_path
from p2p_aios.trie.lookup import lookup
from p2p_aios.trie.proof import prove
from p2p_aios.trie.roots import codec_of, update_state
from p2p_aios.types.block import block_hash
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.types.transaction import Transaction, TransactionBody, sign_transaction
from p2p_aios.types.views import TransactionState, TransactionStatus
from p2p_aios.types.vote import Ballot, Vote, VoteKind, ballot_digest

UNUSED_NODE_ID = 2**39


class FalseNode:
    """Takes over the first node of a rig. The chain and the second node stay true."""

    def __init__(self, rig):
        self._solo, self.url = rig.solo, rig.urls[0]
        self._lies, self._transactions = {}, {}
        self.told = []
        """The keys of the false records that it has proven."""
        rig.first.prove_state, rig.first.transaction = self._prove_state, self._transaction

    def change(self, table, key, **fields):
        self.certify(table, key, lambda true: true and replace(true, **fields))

    def certify(self, table, key, falsify):
        """falsify: gets the true record or None, and returns the one to show."""
        self._lies[table.prefix + key] = table, falsify

    def stop_lying(self):
        self._lies.clear()
        self._transactions.clear()

    def withhold(self, id):
        self._transactions[id] = None

    def invent(self, submitter, action):
        """The id of a transaction that is truly signed, but that no ledger has judged."""
        body = TransactionBody(self._solo.chain.chain_id, submitter.public_key, 0, 0, 9, action)
        id = sign_transaction(submitter, body).id
        signed = Transaction(body, submitter.sign_digest(id))
        self._transactions[id] = TransactionStatus(id, TransactionState.PENDING, signed, None, None)
        return id

    async def _transaction(self, id):
        return self._transactions.get(id, await self._solo.transaction(id))

    async def _prove_state(self, key, height):
        header = (await self._solo.prove_state(key, height)).finality.headers[0]
        with self._solo.chain.snapshot() as snapshot:
            roots, writes = roots_at(snapshot, header.height), {}
            for place, (table, falsify) in self._lies.items():
                true = _look_up(snapshot.read_node, roots, place)
                shown = falsify(true and table.decode(true))
                writes[place] = shown and table.encode(shown)
            false = update_state(snapshot.read_node, roots, writes, UNUSED_NODE_ID)

            def read(id):
                return false.nodes.get(id) or snapshot.read_node(id)

            value = _look_up(read, false.roots, key)
            nodes = prove(codec_of(key), read, false.roots.of(key), state_path(key))
        if writes.get(key):
            self.told.append(key)
        state_root, pash_root = false.roots.hashes()
        header = replace(header, state_root=state_root, pash_root=pash_root)
        return StateProof(key, value, nodes, FinalityProof((header,), self._finalize(header)))

    def _finalize(self, header):
        ballot = Ballot(VoteKind.FINALIZE, header.epoch, header.view, block_hash(header))
        with self._solo.chain.state() as state:
            committee = read_committee(state, header.epoch)
        signature = self._solo.key.sign_digest(ballot_digest(header.chain_id, ballot))
        return assemble_certificate(Roster(committee), [Vote(ballot, 0, signature)])


def _look_up(read, roots, key):
    return lookup(codec_of(key), read, roots.of(key), state_path(key))
