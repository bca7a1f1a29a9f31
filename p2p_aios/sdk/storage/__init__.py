"""Stores files on the network: all that `aios storage` does, for programs.

Only the names in `__all__` are public. Read `client` first. It orders and finds `deals`, makes
`grants`, reads and writes `files`, and reaches the node through `node_store`. How an object is
encrypted and divided is in `storage.objects`.
"""

from p2p_aios.sdk.storage.client import (
    ListedObject,
    ObjectHealth,
    StorageClient,
    StorageDeal,
    UploadedObject,
)

__all__ = ["ListedObject", "ObjectHealth", "StorageClient", "StorageDeal", "UploadedObject"]
