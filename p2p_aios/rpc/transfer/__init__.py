"""Bytes over plain HTTP: blobs at `/blob`, and the gateway for IPFS at `/ipfs`."""
