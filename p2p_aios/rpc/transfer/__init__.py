"""Bytes over plain HTTP: blobs at `/blob`, and the gateway for IPFS at `/ipfs`.

Read in this order: `blobs` with `drafts`, then `ipfs` with `negotiation` and `archives`.
"""
