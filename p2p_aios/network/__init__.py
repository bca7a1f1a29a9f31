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

Read in this order: `node`, which opens the rest, and `config`. Then from the lowest layer up:
`identity`, `scopes`, `penalties`, `rate_limit`, `admission`, `wire`, `lifetime`. `overrides`,
`connection`, `dialing` and `swarm` make libp2p safer and faster for the `host`. On it run `streams`
with `outbox`, `gossip` with `topics`, `pubsub` and `router`, `requests`, `peers`, `discovery` with
`book`, `visits`, `providers` and `bitswap`.
"""
