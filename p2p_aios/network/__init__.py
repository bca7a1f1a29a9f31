"""The peer-to-peer network: gossip, committee streams, requests and connections.

This is the only package that imports libp2p. A node opens it once:

    async with open_network(config) as network:          # node.py
        blocks = await network.gossip.join(Topic.BLOCKS, validate)
        network.committee.set_committee(peer_ids)
        network.requests.serve(answer)
        reply = await network.requests.request(peer, payload, deadline_s=5, bytes_max=1 << 20)

There are three ways to send data:

- committee streams: votes and certificates, and on other streams proposals;
- gossip: blocks for nodes outside the committee, batches of transactions, and announcements;
- requests: everything large, such as blobs and past blocks.

IPFS programs use neither of these. They exchange blocks by bitswap, and find them in their DHT
(`providers`).

A peer is always named by its binary libp2p peer id.

Modules from the lowest layer to the highest: identity, penalties, pace, admission, listening, wire;
then overrides, connection and swarm, which make libp2p safer and faster; then host; then router,
pubsub, gossip, streams, requests, peers, visits, providers and bitswap; then node.
"""
