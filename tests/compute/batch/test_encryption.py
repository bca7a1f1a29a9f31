"""The blobs of confidential parts: who can open what, and whose fault a damaged one is."""

import hashlib
import json
import random
from dataclasses import replace

import pytest

from compute.batch import encryption
from compute.batch.encryption import PartCipher, ResultsUnreadable, encrypt_model, open_disputed
from compute.batch.parts import EvenResults, RowResult, decode_rows, encode_rows
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.parts import decode_part, encode_part
from p2p_aios.storage.objects.keys import decrypt, encrypt, unwrap
from p2p_aios.storage.objects.part_keys import JobKey, open_disclosure, unwrap_part_key
from p2p_aios.types.engines import EngineId, EnginePart, EngineSpec

BUYER, WORKER, VALIDATOR = (KeyPair.from_secret(bytes([n]) * 32) for n in (1, 2, 3))
CHAIN, JOB, KEY = b"c" * 32, b"j" * 32, JobKey(b"k" * 32)
BLOBS = (b"private weights" * 9, b"private features" * 9)
SPEC = EngineSpec(EngineId("predict/trained", 4, 2), b"private shape", (*map(cid_of, BLOBS),))
MODEL = encrypt_model(KEY, SPEC, BLOBS)


def make_rows(count, seed=0):
    draw = random.Random(seed)
    records = (
        {"diagnosis": f"private {n}", "note": "".join(draw.choices('aé"\n\x80', k=n % 5))}
        for n in range(count)
    )
    return [json.dumps(it, separators=(",", ":"), ensure_ascii=False).encode() for it in records]


def make_results(count):
    return [RowResult(b"private %d" % n) if n % 7 else RowResult(error="bad") for n in range(count)]


def order(rows, group_rows=1, in_columns=False, spec=SPEC):
    part = EnginePart(MODEL.spec, len(rows), b"b" * 32, 1, in_columns=in_columns)
    part = KEY.address(part, WORKER.address, WORKER.public_key, "/p2p/node", group_rows)
    cipher = PartCipher(part, KEY.part_key(CHAIN, BUYER.address, part))
    return cipher, (cipher.encrypt_rows(KEY, spec, rows), *MODEL.blobs)


def as_worker(part, chain=CHAIN, buyer=BUYER, worker=WORKER):
    return PartCipher(part, unwrap_part_key(chain, buyer.address, part, worker))


def disclose(cipher, row):
    group = row // cipher.part.envelope.group_rows
    return open_disclosure(JOB, cipher.key.disclose(JOB, group, VALIDATOR.public_key), VALIDATOR)


@pytest.mark.parametrize("in_columns", [False, True])
@pytest.mark.parametrize("seed", range(12))
def test_buyer_worker_and_validator_read_the_same(seed, in_columns):
    draw = random.Random(seed)
    rows = make_rows(draw.choice([1, 63, 64, 65, 200]), seed)
    buyer, inputs = order(rows, draw.choice([1, 5, 64]), in_columns)
    worker = as_worker(decode_part(encode_part(buyer.part)))
    opened = worker.open(inputs)
    assert (list(opened.rows), opened.blobs, opened.part.spec) == (rows, BLOBS, SPEC)
    results = EvenResults(draw.randbytes(8 * len(rows)), 8) if seed % 2 else make_results(len(rows))
    output = worker.encode_results(results)
    assert list(buyer.decode_results(output)) == list(results)
    assert buyer.encode_results(list(results)) == output
    assert buyer.encrypt_rows(KEY, SPEC, opened.rows) == inputs[0]
    for row in 0, draw.randrange(len(rows)), len(rows) - 1:
        shown, result = open_disputed(buyer.part, row, disclose(buyer, row), inputs, output)
        assert (list(shown.rows), shown.blobs, result) == ([rows[row]], BLOBS, results[row])


def test_nothing_public_lets_anybody_test_a_guess():
    cipher, inputs = order(rows := make_rows(3), 64, in_columns=True)
    public = b"".join((encode_part(cipher.part), *inputs, cipher.encode_results(make_results(3))))
    assert not [secret for secret in (b"private", b"diagnosis", *SPEC.blobs) if secret in public]
    assert order(rows, 64, in_columns=True)[1][0] != inputs[0]
    other = JobKey.generate()
    assert not {*encrypt_model(other, SPEC, BLOBS).spec.blobs} & {*MODEL.spec.blobs}
    assert len({JOB, KEY.identify(JOB), other.identify(JOB)}) == 3


def test_two_blobs_of_a_model_share_no_key():
    assert BLOBS[0][:8] == BLOBS[1][:8]
    assert MODEL.blobs[0][:8] != MODEL.blobs[1][:8]


def test_nobody_reads_a_label_from_a_length():
    cipher, short = order([b"no"])
    assert len(short[0]) == len(order([b"yes, and severe"])[1][0])
    assert len({len(cipher.encode_results([RowResult(it)])) for it in (b"no", b"severe")}) == 1


def test_a_copied_order_does_not_open():
    cipher, inputs = order(make_rows(2))
    part, newer = cipher.part, replace(MODEL.spec, engine=EngineId("predict/trained", 5, 2))
    for copy in (
        as_worker(part, chain=JOB),
        as_worker(part, buyer=VALIDATOR),
        as_worker(replace(part, spec=newer)),
    ):
        with pytest.raises(Invalid, match="part_locked"):
            copy.open(inputs)
    with pytest.raises(Invalid, match="part_locked"):
        as_worker(part, worker=VALIDATOR)


def test_a_node_cannot_slip_in_its_own_key():
    with pytest.raises(Invalid, match="key_malformed"):
        KEY.address(order([b"1"])[0].part, WORKER.address, VALIDATOR.public_key, "/p2p/node", 1)


def test_no_key_opens_as_the_grant_of_a_file_which_a_delegate_would_pass_on():
    cipher, _ = order(make_rows(1))
    disclosure = cipher.key.disclose(JOB, 0, WORKER.public_key)
    for wrapped in cipher.part.envelope.secret, disclosure:
        with pytest.raises(Invalid, match="object_locked"):
            unwrap(wrapped, WORKER)


def test_a_disclosure_opens_one_group_for_one_validator_in_one_dispute():
    cipher, inputs = order(make_rows(10), 5)
    output = cipher.encode_results(make_results(10))
    for row in 5, 10:
        with pytest.raises(Invalid, match="part_locked"):
            open_disputed(cipher.part, row, disclose(cipher, 4), inputs, output)
    wrapped = cipher.key.disclose(JOB, 0, VALIDATOR.public_key)
    for job, reader in (CHAIN, VALIDATOR), (JOB, WORKER):
        with pytest.raises(Invalid, match="part_locked"):
            open_disclosure(job, wrapped, reader)


@pytest.mark.parametrize("layer", ["outer", "group"])
def test_a_ciphertext_that_opens_under_a_second_key_is_refused(layer, monkeypatch):
    """The tag is right for the reader's key, but the commitment is to another."""
    cipher, _ = order(rows := make_rows(3))
    forged, lock = cipher.key.outer if layer == "outer" else cipher.key.group(1), encryption._lock

    def commit_to_another(key, text):
        committed = cipher.key.group(9) if key == forged else key
        return committed.commitment + lock(key, text)[32:]

    monkeypatch.setattr(encryption, "_lock", commit_to_another)
    inputs = (cipher.encrypt_rows(KEY, SPEC, rows), *MODEL.blobs)
    with pytest.raises(Invalid, match="part_locked"):
        cipher.open(inputs)
    with pytest.raises(Invalid, match="part_locked"):
        open_disputed(cipher.part, 1, disclose(cipher, 1), inputs, b"")


def test_the_hidden_model_must_be_the_ordered_one():
    for change in {"engine": EngineId("chat/trained", 4, 2)}, {"blobs": SPEC.blobs[:1]}:
        cipher, inputs = order([b"1"], spec=replace(SPEC, **change))
        with pytest.raises(Invalid, match="part_locked"):
            cipher.open(inputs)
    cipher, inputs = order([b"1"])
    with pytest.raises(Invalid, match="does not match its hashes"):
        cipher.open((inputs[0], *encrypt_model(KEY, SPEC, BLOBS[::-1]).blobs))


def test_each_output_that_the_buyer_cannot_read_is_wrong_for_validators():
    cipher, inputs = order(rows := make_rows(12), 5)
    outer, right = cipher.key.outer.for_results, cipher.encode_results(make_results(12))
    padded = decrypt(outer, right)
    first, second, third = decode_rows(encryption._unpad(padded), 3)

    def join(*groups):
        return encrypt(outer, encryption._pad(encode_rows(groups)))

    for output, row in (
        (b"", 0),
        (right[:-1], 0),
        (order(rows, 5)[0].encode_results(make_results(12)), 0),
        (encrypt(outer, padded + bytes(1024)), 0),
        (join(first, second), 0),
        (join(first, first, third), 5),
        (join(first, second, encrypt(cipher.key.group(2).for_results, b"private")), 10),
    ):
        with pytest.raises(ResultsUnreadable) as caught:
            cipher.decode_results(output)
        assert caught.value.row == row
        assert open_disputed(cipher.part, row, disclose(cipher, row), inputs, output)[1] is None


def test_the_format_stays_as_it_is():
    digest = hashlib.sha256(KEY.identify(JOB))
    for in_columns in False, True:
        part = order(rows := make_rows(9), 4, in_columns)[0].part
        part = replace(part, envelope=replace(part.envelope, salt=bytes(16), secret=bytes(81)))
        cipher = PartCipher(part, KEY.part_key(CHAIN, BUYER.address, part))
        digest.update(cipher.encrypt_rows(KEY, SPEC, rows) + cipher.encode_results(make_results(9)))
    assert digest.hexdigest()[:32] == "3c5cb5c3395d1ba79cb846a5c1134a85"
