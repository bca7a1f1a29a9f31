"""Hashes, secp256k1 keys, addresses, key files and Merkle lists.

Read in this order: `hashing`, `keys` with `bech32m`, `merkle` and `leaves`, `beacon`. Only the
modules for key files use the disk and chance: `keystore`, `pkcs8`, `publichalf`, `passphrase`.
"""
