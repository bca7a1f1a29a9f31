"""The receipt of an answer: a signed claim, with the input and the output whose hashes it has."""

import json
import os
import struct
from base64 import b64decode
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from compute.answers.skills import GGUF_INPUT_BYTES_MAX, TOKENS, Json, canonical, encode_input
from compute.exact import transformer
from p2p_aios.codec import schema
from p2p_aios.codec.versions import version_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, is_signed
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import INPUT_BYTES_MAX, AnswerClaim, DisputeAnswer, ModelQuestion
from p2p_aios.units import Hash, PublicKey, Signature

RECEIPT_BYTES_MAX: Final = 64 << 20
"""A file may have the proofs of the model, too."""
ARITHMETIC_RECEIPT: Final = 3
"""In JSON, the `version` of a claim with `arithmetic` whose rules are those of version 2."""
RECEIPT_VERSION: Final = 6
"""The newest. From the rules of version 3 on, it is one more than their version."""
_RULES: Final = {2: 2, ARITHMETIC_RECEIPT: 2, 4: 3, 5: 4, RECEIPT_VERSION: 5}
_CHAPTER_BY_SCHEMA: Final = {2: 1, 3: 2, 4: 3, 5: 4, 6: 5}
RECEIPT_KEY: Final = "aios/receipt"
METADATA: Final = ("_meta", "meta", "metadata")
"""The fields in which MCP, its library for Python, and A2A have RECEIPT_KEY."""
WRAPPERS: Final = ("result", "message", "response")
"""The fields in which JSON-RPC, A2A and an event of OpenAI have their answer, from the outside."""
EMBEDDED_MAX: Final = 2048
"""Texts in one request for embeddings."""


@dataclass(frozen=True, slots=True)
class SignedClaim:
    chain: Hash
    claim: AnswerClaim
    signer: PublicKey
    signature: Signature


@dataclass(frozen=True, slots=True)
class AnswerReceipt:
    signed: SignedClaim
    input: Json
    output: Json
    proofs: str | None = None
    """`proofs.cbor` of the model in base64, for an agent without a chain. It is not signed."""
    envelope: Json | None = field(default=None, repr=False, compare=False)
    """The answer in which it came, if any. It is not signed: see `compute.answers.envelopes`."""
    others: tuple["AnswerReceipt", ...] = field(default=(), repr=False, compare=False)
    """The further receipts of that answer: each embedding has its own."""
    steps: tuple[Json, ...] = ()
    """What an agent has done with its tools before this answer: see `compute.answers.steps`."""

    @property
    def batch(self) -> tuple["AnswerReceipt", ...]:
        return (self, *self.others)

    @property
    def claim(self) -> AnswerClaim:
        return self.signed.claim

    @property
    def question(self) -> ModelQuestion:
        return self.claim.question(encode_input(self.input, input_limit(self.claim.arithmetic)))

    @property
    def has_hub_tokens(self) -> bool:
        """Whether the hub has made the model's input of a text. No validator repeats that."""
        return self.claim.base is not None and TOKENS in self.input

    @property
    def dispute(self) -> DisputeAnswer:
        whole = self.question.input
        parts = whole[:INPUT_BYTES_MAX], whole[INPUT_BYTES_MAX:]
        return DisputeAnswer(self.claim, self.signed.signature, *parts)

    @property
    def chapter_version(self) -> int:
        """The oldest version of `agents` that takes its dispute."""
        return _CHAPTER_BY_SCHEMA[version_of(self.dispute)]

    def to_json(self) -> Json:
        """In JSON, the `version` of the claim stands for its `rules`."""
        signed = schema.to_json(self.signed)
        signed["claim"]["version"] = signed["claim"].pop("rules")
        if self.claim.rules >= 3:
            signed["claim"]["version"] = self.claim.rules + 1
        elif self.claim.arithmetic > 1:
            signed["claim"]["version"] = ARITHMETIC_RECEIPT
        steps = {"steps": list(self.steps)} if self.steps else {}
        proofs = {} if self.proofs is None else {"proofs": self.proofs}
        return {"input": self.input, "output": self.output, **signed, **steps, **proofs}

    def find_forgeries(self) -> list[str]:
        """Empty if its signer has signed all of it."""
        signed, claim = self.signed, self.claim
        faults = {
            "the signature is not that of the signer": not is_signed(
                signed.signer, claim.digest(signed.chain), signed.signature
            ),
            "the input is not the one that was signed": sha256(canonical(self.input))
            != claim.input,
            "the output is not the one that was signed": (
                sha256(canonical(self.output)) != claim.output
            ),
            "the steps are not those that were signed": hash_steps(self.steps) != claim.steps,
            "the mark that an AI made the answer is missing": not claim.is_ai_generated,
        }
        return [why for why, is_so in faults.items() if is_so]


def input_limit(arithmetic: int) -> int | None:
    """Find the most bytes of a receipt's input. None: the default of `encode_input`."""
    return GGUF_INPUT_BYTES_MAX if arithmetic in transformer.GGUF_VERSIONS else None


def hash_steps(steps: Sequence[Json]) -> Hash | None:
    """For `AnswerClaim.steps`."""
    return sha256(canonical(list(steps))) if steps else None


def sign_claim(key: KeyPair, chain: Hash, claim: AnswerClaim) -> SignedClaim:
    return SignedClaim(chain, claim, key.public_key, key.sign_digest(claim.digest(chain)))


def parse_receipt(value: Any) -> AnswerReceipt:
    """From its JSON, or from a whole answer in any protocol of the hub. It is not checked yet.

    Raises Invalid: `receipt_malformed`, `receipt_too_new`.
    """
    if not isinstance(value, dict) or "claim" in value:
        return _parse_bare(value)
    receipts = receipts_in(value)
    if {"id", "model"} <= value.keys() and all(receipt is None for receipt in receipts):
        raise _malformed("it has none; fetch it with `aios agent receipt` and the answer's `id`")
    first, *others = map(_parse_bare, receipts)
    return replace(first, envelope=value, others=tuple(others))


def receipts_in(answer: Json) -> list[Any]:
    """What stands where receipts belong. It is never empty."""
    for name in WRAPPERS:
        if "receipt" not in answer and isinstance(answer.get(name), dict):
            answer = answer[name]
    if "receipt" in answer:
        return [_receipt_of(answer)]
    if isinstance(items := answer.get("receipts"), list) and 0 < len(items) <= EMBEDDED_MAX:
        return items
    for metadata in map(answer.get, METADATA):
        if isinstance(metadata, dict) and RECEIPT_KEY in metadata:
            return [metadata[RECEIPT_KEY]]
    if isinstance(items := answer.get("data"), list) and 0 < len(items) <= EMBEDDED_MAX:
        return [isinstance(item, dict) and _receipt_of(item) for item in items]
    return [None]


def _receipt_of(item: Json) -> Any:
    """In the short form, a receipt does not repeat the vector that stands beside it."""
    receipt, vector = item.get("receipt"), item.get("embedding")
    output = receipt.get("output") if isinstance(receipt, dict) else None
    if vector is None or not isinstance(output, dict) or "embedding" in output:
        return receipt
    try:
        is_text = isinstance(vector, str)
        packed = b64decode(vector) if is_text else struct.pack(f"<{len(vector)}f", *vector)
        numbers = list(struct.unpack(f"<{len(packed) // 4}f", packed))
    except struct.error, TypeError, ValueError, OverflowError:
        raise _malformed("an `embedding` is neither numbers nor base64") from None
    return item["receipt"] | {"output": output | {"embedding": numbers}}


def _parse_bare(value: Any) -> AnswerReceipt:
    parts = ("claim", "input", "output")
    if not isinstance(value, dict) or not all(isinstance(value.get(p), dict) for p in parts):
        raise _malformed("it needs the objects `claim`, `input` and `output`")
    version, fields = value["claim"].get("version"), dict(value)
    arithmetic = value["claim"].get("arithmetic", 1)
    if _exceeds(version, RECEIPT_VERSION) or _exceeds(arithmetic, transformer.NEWEST_VERSION):
        raise Invalid("receipt_too_new", "a newer AIOS has made this receipt; update this one")
    if "rules" in value["claim"]:
        raise _malformed("in JSON, a claim names its rules only by `version`")
    is_early = not _exceeds(version, ARITHMETIC_RECEIPT)
    if is_early and (version == ARITHMETIC_RECEIPT) != (arithmetic != 1):
        raise _malformed(f"`arithmetic` and version {ARITHMETIC_RECEIPT} of a claim go together")
    if is_early and value["claim"].get("steps") is not None:
        raise _malformed("a claim has `steps` only from version 4 on")
    # Older chains take no such claim, so with it an agent could escape their disputes.
    if arithmetic != 1 and (value["claim"].get("agent") or not value["claim"].get("base")):
        raise _malformed("only the claim of a pretrained model names its `arithmetic`")
    if not isinstance(proofs := fields.pop("proofs", None), str | None):
        raise _malformed("`proofs` must be a text")
    try:
        # A2A turns whole numbers into floats, and this turns them back.
        fields = json.loads(canonical(fields))
        input, output = fields.pop("input"), fields.pop("output")
        steps = fields.pop("steps", [])
        if not (isinstance(steps, list) and all(isinstance(step, dict) for step in steps)):
            raise Invalid("receipt_malformed", "`steps` must be a list of objects")
        if isinstance(version, int | float) and version in _RULES:
            fields["claim"] |= {"rules": _RULES[int(version)], "version": 1}
        encode_input(input, input_limit(arithmetic))
        canonical(output)
        signed = schema.from_json(SignedClaim, fields)
        return AnswerReceipt(signed, input, output, proofs, steps=tuple(steps))
    except Invalid as fault:
        raise _malformed(fault.message) from None


def _exceeds(version: Any, newest: int) -> bool:
    return type(version) in (int, float) and version > newest


def read_receipt(path: str | os.PathLike[str]) -> AnswerReceipt:
    """Raises Invalid(`receipt_unreadable`), and as `parse_receipt`."""
    try:
        text = decode_text(read_file(Path(path), RECEIPT_BYTES_MAX))
        return parse_receipt(parse_json(text, float))
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("receipt_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise _malformed(str(fault)) from None


def _malformed(why: str) -> Invalid:
    return Invalid("receipt_malformed", f"this is no receipt of an answer: {why}")
