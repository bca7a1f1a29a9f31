"""Lets a testnet follow a small bitcoin chain, and writes data in the formats of Bitcoin Core."""
