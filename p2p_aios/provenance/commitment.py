"""The commitment to a dataset, D in eq. (6): it fixes the content, and does not show it."""

import hashlib

from p2p_aios.codec import schema
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of
from p2p_aios.tables.dataset import Dataset, DataTables
from p2p_aios.units import Hash


def content_digest(dataset: Dataset) -> bytes:
    """sha256 over all tables: names, columns, and the CIDs of their chunks.

    The time of reading does not count. So the same rows have the same digest.
    """
    return hashlib.sha256(schema.encode_as(DataTables, dataset.tables)).digest()


def commit_dataset(dataset: Dataset, owner: OwnerKeys) -> tuple[Hash, Hash]:
    """The salt and the commitment. Only the owner can calculate the salt."""
    content = content_digest(dataset)
    salt = owner.salt(content)
    return salt, commitment_of(salt, content)
