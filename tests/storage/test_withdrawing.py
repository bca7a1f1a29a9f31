"""The operator takes back its own uploads, and nobody else's blobs."""

from contextlib import closing

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.retention import ArchivedTask
from p2p_aios.types.retention import BlobRole

CID = cid_of(b"rows")


def upload(store, is_own=True):
    (store.uploads / "draft").write_bytes(b"rows")
    store.adopt(store.uploads / "draft", CID, 10, is_own)


OWN = {"again": upload, "read": lambda store: store.pin_all([CID], 20, is_read=True)}
OTHERS = {
    "guest": lambda store: upload(store, is_own=False),
    "duty": lambda store: store.pin(CID, 5),
    "object": lambda store: store.keep(cid_of(b"object"), [CID]),
    "task": lambda store: store.archive(ArchivedTask(b"t", 0, False, 0), {BlobRole.MODEL: {CID}}),
}


@pytest.mark.parametrize("use", [*OWN, *OTHERS])
def test_only_an_unshared_upload_goes_also_after_a_restart(tmp_path, use):
    with closing(BlobStore(tmp_path)) as store:
        for step in (upload, (OWN | OTHERS)[use], upload):
            step(store)
    with closing(BlobStore(tmp_path)) as store:
        store.withdraw(CID)
        assert store.has(CID) == (use in OTHERS)


@pytest.mark.parametrize("use", OTHERS)
def test_uploading_the_blob_of_another_does_not_make_it_ones_own(tmp_path, use):
    with closing(BlobStore(tmp_path)) as store:
        OTHERS[use](store)
        upload(store)
        store.withdraw(CID)
        assert store.has(CID)
