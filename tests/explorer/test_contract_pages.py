"""Pages about contracts, and whether the browser reads an ABI as the SDK does."""

import json
from dataclasses import replace

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import format_address
from p2p_aios.sdk.contracts.abi import ABI_SECTION, TYPES, parse_abi, read_abi
from p2p_aios.sdk.contracts.project import build_template
from p2p_aios.types.contracts import CAUSES, Policies, contract_address
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from p2p_aios.vm.binary import HEADER, with_only_custom
from tests.explorer.auditing import MARKUP
from tests.explorer.deploying import GAS, call, deploy_token, deployment
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_fairness_pages import READ, TEXT, lying
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.world import (
    ALICE,
    BOB,
    TASK,
    await_histories,
    keeping_histories,
    open_tasks,
    open_world,
)

pytestmark = [pytest.mark.slow, needs_chromium]
BOBS = format_address(BOB.address)
SAMPLES = {
    "bool": (True, "true"),
    "u32": (2**32 - 1, "4294967295"),
    "u64": (2**64 - 1, "18446744073709551615"),
    "i64": (-(2**63), "-9223372036854775808"),
    "amount": (AIOS, "100000000"),
    "millionths": (-5, "-5"),
    "address": (BOB.address, BOBS),
    "hash": (bytes(32), "00" * 32),
    "text": ("Köln", "Köln"),
    "bytes": (b"\x01\xff", "01ff"),
}
"""By type: a value, and what the browser must find."""
DECODE = """async ([wasm, hex]) => {
    const { Abi } = await import("/explorer/frame/abi.js");
    return new Abi(wasm).decode("arguments", "f", hex)?.map(({ values }) => values.join());
}"""


def contract_reads(token, wasm=b""):
    address = format_address(token)
    return [
        ("contract.get", {"address": address}),
        ("contract.list", {}),
        ("contract.list", {"before": 3, "limit": 1}),
        ("contract.code", {"code": sha256(wasm).hex()}),
        ("contract.value", {"address": address, "key": BOB.address.hex()}),
        ("contract.value", {"address": address, "key": "ffff"}),
    ]


def abi_cases():
    """(module and arguments of its method `f`, what the browser must find in them)."""

    def case(text, data, found):
        return [with_only_custom(HEADER, ABI_SECTION, text.encode()).hex(), data.hex()], found

    for kind in TYPES:
        value, shown = SAMPLES[kind]
        text = f"# {'long ' * 40}\nevent f(a: u32)\n f (a : {kind},  b: {kind}[]) -> u64 # note"
        data = parse_abi(text).methods["f"].encode([value, [value, value]])
        yield case(text, data, [shown, f"{shown},{shown}"])
        yield case(text, data[:-1], None)
        yield case(text, data + b"\0", None)
    for text in ("f(a: bool[])", "f(a: text)", "f(a: constructor)", "f(a: u32", "g(a: u32)"):
        yield case(text, b"\xff" * 4, None)
    yield ["0061736d01000000" + "ff" * 30_000, ""], None


async def make_contracts(solo):
    """The token's address, and texts by the page that has them."""
    token, deployed, sent = await deploy_token(solo)
    wasm = build_template("token")
    # The chain takes any ABI, and a contract can refuse with any words.
    rude = wasm.replace(b"not enough tokens", MARKUP.encode().ljust(17, b"!"))
    rude = with_only_custom(rude, ABI_SECTION, MARKUP.encode() + b"W" * 300)
    (other,) = map(contract_address, await solo.act((ALICE, deployment(rude, bytes(8)))))
    policy = build_template("reviewers")
    terms = read_abi(policy).methods["init"].encode([1, [BOB]])
    nameless = deployment(with_only_custom(policy, "other", b"f()"), terms)
    (bare,) = map(contract_address, await solo.act((ALICE, nameless)))
    (asked,) = await solo.act((ALICE, call(token, "supply")))
    await solo.act((ALICE, Transfer(token, Amount(7 * AIOS))))
    too_much = call(other, "transfer", bytes(20) + b"\x01" * 8)
    failed = await solo.transactions.submit_own(ALICE, too_much)
    await solo.finalize()
    height = await solo.height()
    (task,) = await open_tasks(solo, replace(TASK, policies=Policies((bare,), GAS, ())))
    address = format_address(token)
    return token, {
        "contracts": ("Contract 3", "Contract 1"),
        f"contract/{address}": ("7 AIOS", "KiB", "supply() -> u64", f"to {BOBS[:10]}", "count 16"),
        f"contract/{format_address(other)}": (f"{MARKUP}WWW",),
        f"contract/{format_address(bare)}": ("has no ABI",),
        f"account/{address}": ("Only contract 1 can spend", "Call contract", "Deploy contract"),
        f"transaction/{deployed.hex()}": ("KiB of data", "supply 4,096", "contract was deployed"),
        f"transaction/{sent.hex()}": ("reported an event Transfer", "count 16", "transfer, for"),
        f"transaction/{asked.hex()}": ("Output\n4,096",),
        f"transaction/{failed.hex()}": ("has refused", f"{MARKUP}!", "00" * 20 + "01" * 8),
        f"block/{height}": ("Call contract transfer", "Contract refused"),
        f"task/{task.hex()}": (f"Policies\n{format_address(bare)[:10]}",),
        f"read/contract.value/{json.dumps({'address': address, 'key': '00'})}": ("001000000000",),
        f"search/{BOBS}": ("Final transactions",),
        f"search/{address}": (sha256(wasm).hex(),),
    }


def falsify(truth):
    if isinstance(truth, tuple):
        return truth[1:]
    if hasattr(truth, "load_gas"):
        return replace(truth, load_gas=truth.load_gas + 1)
    return type(truth)(b"\0")


async def test_contracts_are_shown_and_proven(tmp_path, monkeypatch):
    async with open_world() as solo, keeping_histories(solo, tmp_path / "index"):
        token, pages = await make_contracts(solo)
        await await_histories(solo)
        reads = contract_reads(token, build_template("token"))
        async with proving(tmp_path / "browser", solo) as browser:
            cases, found = zip(*abi_cases(), strict=True)
            assert await verdicts(browser, DECODE, cases) == [{"value": each} for each in found]
            causes = "import('/explorer/frame/happenings.js').then(({ CAUSES }) => [...CAUSES])"
            assert {code: why.lower() for code, why in await browser.run(causes)} == CAUSES

            sent = [("tx.get", {"id": path[-64:]}) for path in pages if "transaction/" in path]
            marks = await verdicts(browser, READ, [*reads, *sent])
            assert marks == [{"value": "proven"}] * (len(reads) + 4)
            await browser.show(390)
            for path, texts in pages.items():
                await visit(browser, path)
                for text in texts:
                    await browser.until(f"{TEXT}.includes({json.dumps(text)})")
                assert not await browser.run("!!document.querySelector('main img, [role=alert]')")
                assert await browser.run("document.documentElement.scrollWidth") <= 390, path
            # Each event is proven, but the node chooses the transactions.
            await browser.until("document.querySelectorAll('.records .mark.proven').length === 4")
            await browser.until("document.querySelector('.card:has(.records) h2 .mark.reported')")

            for lie, asked in ((falsify, reads), (lambda _: None, [reads[0], reads[3]])):
                monkeypatch.setattr(solo, "read", lying(solo, lie, "contract."))
                assert await verdicts(browser, READ, asked) == [{"value": "wrong"}] * len(asked)
            assert browser.complaints == []
