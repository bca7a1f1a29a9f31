"""`/ipfs/<cid>` as the Trustless Gateway Specification describes it, and in a browser."""

from io import BytesIO

import pytest

from p2p_aios.codec.cid import DAG_CBOR, DAG_PB, cid_of, format_cid, fragment_cid, version_0_of
from p2p_aios.rpc.config import RpcConfig, RpcLimits
from p2p_aios.rpc.transfer.negotiation import ARCHIVE_TYPE, BLOCK_TYPE, FILE_TYPE, choose_type
from p2p_aios.storage.objects.car import encode_block, encode_header, read_blocks
from tests.codec.test_cid import OLD, OLD_BLOCK
from tests.rpc.serving import serving
from tests.storage.objects.test_unixfs import node

LEAVES = [b"<scr", b"ipt>", b"<scr", b"last"]
ROOT = node(*map(cid_of, LEAVES), size=4)
ROOT_CID = cid_of(ROOT, DAG_PB)
PATH = f"/ipfs/{format_cid(ROOT_CID)}"
BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
FOREIGN = {"origin": "https://other.invalid"}


def publish(served):
    for leaf in LEAVES:
        served.backend.blobs.put(leaf)
    served.backend.blobs.put(ROOT, codec=DAG_PB)


def refusal(answer):
    return answer.status_code, answer.json()["error"]["data"]["code"]


async def test_an_archive_has_only_the_blocks_that_were_asked_for():
    chosen = {
        "": [0, 1, 2, 3],
        "dag-scope=entity": [0, 1, 2, 3],
        "dag-scope=block": [],
        "car-dups=n": [0, 1, 3],
        "entity-bytes=0:3": [0],
        "entity-bytes=3:4": [0, 1],
        "entity-bytes=8:*": [2, 3],
        "entity-bytes=-4:*": [3],
        "entity-bytes=4:-5": [1, 2],
        "entity-bytes=4:-4": [1, 2, 3],
        "entity-bytes=-99:0": [0],
        "entity-bytes=15:99": [3],
        "entity-bytes=6:5": [],
    }
    async with serving() as served:
        publish(served)
        tags = set()
        for query, numbers in chosen.items():
            answer = await served.http.get(f"{PATH}?format=car&{query}")
            blocks = [block for _, block in read_blocks(BytesIO(answer.content))]
            assert blocks == [ROOT, *(LEAVES[number] for number in numbers)], query
            tags.add(answer.headers["etag"])
        assert len(tags) == len(chosen)
        once = await served.http.head(PATH, headers={"accept": f"{ARCHIVE_TYPE};dups=n"})
        assert once.headers["content-type"] == f"{ARCHIVE_TYPE}; version=1; order=dfs; dups=n"
        for query in ("entity-bytes=16:*", "entity-bytes=*:1", "entity-bytes=", "dag-scope=some"):
            answer = await served.http.get(f"{PATH}?format=car&{query}")
            assert refusal(answer) == (400, "query_malformed"), query


@pytest.mark.parametrize(
    ("query", "accept", "kind"),
    [
        ({}, "", FILE_TYPE),
        ({}, BROWSER, FILE_TYPE),
        ({}, f"{BLOCK_TYPE}, */*", BLOCK_TYPE),
        ({}, f"{BLOCK_TYPE};q=0.5, {ARCHIVE_TYPE.upper()}", ARCHIVE_TYPE),
        ({}, f"{ARCHIVE_TYPE};order=foo, {BLOCK_TYPE};q=0.1", BLOCK_TYPE),
        ({}, f"{ARCHIVE_TYPE};q=0, {BLOCK_TYPE};q=nan", BLOCK_TYPE),
        ({"car-version": "1"}, f"{ARCHIVE_TYPE}; version=2", ARCHIVE_TYPE),
        ({"format": "raw"}, ARCHIVE_TYPE, BLOCK_TYPE),
        ({"format": BLOCK_TYPE}, "", BLOCK_TYPE),
    ],
)
def test_the_format_goes_before_the_list_of_accepted_types(query, accept, kind):
    assert choose_type(query, accept) == kind


async def test_probes_old_cids_and_what_is_not_served():
    async with serving() as served:
        get, blobs = served.http.get, served.backend.blobs
        for verb in ("GET", "HEAD"):
            probe = await served.http.request(verb, "/ipfs/bafkqaaa?format=raw")
            assert (probe.status_code, probe.content) == (200, b"")
            assert probe.headers["content-type"] == BLOCK_TYPE
        header = bytes.fromhex("19a265726f6f747381d82a4500015500006776657273696f6e01")
        assert (await get("/ipfs/bafkqaaa?format=car")).content == header

        old = version_0_of(blobs.put(OLD_BLOCK, codec=DAG_PB))
        assert (await get(f"/ipfs/{OLD}")).content == b"hello world"
        assert (await get(f"/ipfs/{OLD}?format=raw")).content == OLD_BLOCK
        archive = await get(f"/ipfs/{OLD}?format=car")
        assert archive.content == encode_header(old) + encode_block(old, OLD_BLOCK)
        parent = format_cid(blobs.put(node(old, size=11), codec=DAG_PB))
        archive = await get(f"/ipfs/{parent}?format=car")
        assert archive.content.endswith(encode_block(old, OLD_BLOCK)), "as its parent names it"

        for block, codec in ((node(old, kind=1), DAG_PB), (b"\xa0", DAG_CBOR)):
            other = f"/ipfs/{format_cid(blobs.put(block, codec=codec))}"
            for query in (
                "format=raw",
                "format=car&dag-scope=block",
                "format=car&entity-bytes=9:*",
            ):
                assert (await get(f"{other}?{query}")).content.endswith(block)
            for query in ("", "format=car"):
                assert refusal(await get(f"{other}?{query}")) == (400, "not_a_file")
        assert refusal(await get(f"/ipfs/{OLD}/a?format=car")) == (404, "path_unsupported")
        for rest in ("/a?format=raw", "?format=tar", "?format=car&car-version=2"):
            assert refusal(await get(f"/ipfs/{OLD}{rest}")) == (400, "unknown_format")
        local = await get(PATH, headers={"cache-control": "only-if-cached"})
        assert refusal(local) == (412, "blob_not_cached")


async def test_a_browser_downloads_the_file_and_never_shows_it():
    async with serving() as served:
        publish(served)
        named = {"filename": 'a"\r\n/ü.html'}
        answer = await served.http.get(PATH, params=named, headers={"accept": BROWSER})
        assert answer.content == b"".join(LEAVES)
        assert answer.headers["content-type"] == FILE_TYPE
        assert answer.headers["x-content-type-options"] == "nosniff"
        assert "sandbox" in answer.headers["content-security-policy"]
        assert answer.headers["content-disposition"] == (
            "attachment; filename=\"a___.html\"; filename*=UTF-8''a%22%2F%C3%BC.html"
        )
        part = await served.http.get(PATH, headers={"range": "bytes=3-4"})
        assert (part.status_code, part.content) == (206, b"ri")
        assert (await served.http.head(PATH)).headers["content-length"] == "16"


async def test_pages_of_other_sites_read_only_this_route_and_only_as_strangers():
    limits = RpcLimits(calls_burst=5, calls_per_s=1)
    async with serving(RpcConfig(port=0, limits=limits)) as served:
        publish(served)
        await served.backend.keep_blobs(ROOT_CID, [ROOT_CID])
        block = f"{PATH}?format=raw"
        for verb, status in (("OPTIONS", 204), ("GET", 200)):
            answer = await served.http.request(verb, block, headers=FOREIGN)
            assert answer.status_code == status
            assert answer.headers["access-control-allow-origin"] == "*"
        for verb, path in (("PUT", block), ("GET", PATH.replace("ipfs", "blob")), ("POST", "/")):
            answer = await served.http.request(verb, path, headers=FOREIGN)
            assert refusal(answer) == (403, "origin_wrong")
        rebound = await served.http.get(block, headers={"host": "other.invalid"})
        assert refusal(rebound) == (403, "host_wrong")
        large = served.backend.blobs.put(bytes(2 << 20))
        await served.backend.keep_blobs(large, [large])
        await served.http.get(f"/ipfs/{format_cid(large)}?format=raw", headers=FOREIGN)
        assert refusal(await served.http.get(block, headers=FOREIGN)) == (429, "rate_limited")
        assert (await served.http.get(block)).status_code == 200


async def test_pages_of_other_sites_read_only_published_files():
    async with serving() as served:
        publish(served)
        backend, leaf = served.backend, cid_of(LEAVES[0])
        await backend.keep_blobs(ROOT_CID, [ROOT_CID, *map(cid_of, LEAVES)])
        rows, encrypted = backend.blobs.put(b"rows of a job"), backend.blobs.put(b"an object's map")
        await backend.keep_blobs(encrypted, [encrypted, fragment_cid(bytes(32))])

        async def read(cid, kind="", verb="GET", headers=FOREIGN):
            return await served.http.request(
                verb, f"/ipfs/{format_cid(cid)}{kind}", headers=headers
            )

        assert (await read(ROOT_CID)).content == b"".join(LEAVES)
        assert (await read(leaf, "?format=raw")).content == LEAVES[0]
        for cid in (rows, encrypted, cid_of(b"absent")):
            for kind in ("", "?format=raw", "?format=car"):
                assert refusal(await read(cid, kind)) == (403, "origin_wrong")
                assert (await read(cid, kind, "HEAD")).status_code == 403
        direct = await read(rows, headers={})
        assert direct.content == b"rows of a job"
        assert "access-control-allow-origin" not in direct.headers, "a browser may cache it"
        await backend.release_object(ROOT_CID)
        assert refusal(await read(ROOT_CID)) == (403, "origin_wrong")
