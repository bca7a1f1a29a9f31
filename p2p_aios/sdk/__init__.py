"""A library for programs that use a node: typed calls, subscriptions, signed transactions.

Read `client` first, then what it is made of:

- `calls`, `failover`, `transport`, `pieces`: a call, at any of the nodes, over HTTP.
- `blobs`, `transit`, `rounds`: bytes that a node keeps, passes on, or holds for a round of a study.
- `credentials`, `authorities`: signing in with a key, and the certificates that are trusted.
- `transactions`, `sender`, `outbox`: signing and sending, each transaction once.
- `reading`, `checking`, `light`, `proofs`: answers that are trusted, or proven.
  `checkpoint` is where the trust begins, and `ranges` reads a whole state.
- `following`, `subscription`, `socket`: notices of new blocks and events.
- `payments`, `payment_journal`, `transfer_file`: many transfers, each paid exactly once.
- `invitation`, `joining`, `profiles`: how a guest becomes a member.
- `explorer`: serves the explorer on this machine, for a node elsewhere.

`storage` and `datasets` build on a client, and are loaded only by those who import them.
"""

from p2p_aios.codec.cid import format_cid, parse_cid
from p2p_aios.ledger.signing import sign_action
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.sdk.sender import Sender
from p2p_aios.sdk.subscription import Notifications

__all__ = [
    "Client",
    "Notifications",
    "Sender",
    "Trusted",
    "format_cid",
    "parse_cid",
    "sign_action",
    "trust_genesis",
]
