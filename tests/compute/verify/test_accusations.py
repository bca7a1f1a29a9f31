"""No crafted row or model turns an honest result into a wrong one, and no error quotes them."""

import json
import pickle
import sys
import traceback
from dataclasses import replace

import numpy as np
import pytest

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows, make_task
from compute.batch.encryption import PartCipher, encrypt_model
from compute.batch.parts import RowResult, encode_results, encode_rows
from compute.contributor.batches.model_work import ActorKey, EncryptedWork, ModelWork
from compute.export.model import AllowedFamily, TrainedModel
from compute.formats.trained.model import TrainedFolder
from compute.models.initial import initial_parameters
from compute.verify.batch_audit import check_accusation, check_output
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import AuditPart, CheckAccusation
from p2p_aios.units import ZERO_HASH
from tests.compute.batch.test_calculating import CELLS, GARBAGE
from tests.compute.batch.test_column_rows import TEXTS
from tests.compute.export.training import FEATURES, SPEC
from tests.compute.pretrained.tiny import write_pretrained

WORKER = generate_key()


def deliver(task, rows, results=None, in_columns=False):
    """Let a worker answer all rows together. Returns what a validator says about one of them."""
    job_key = JobKey(bytes(32))
    model = encrypt_model(job_key, task.spec, task.blobs)
    part = EnginePart(model.spec, len(rows), ZERO_HASH, 0, in_columns=in_columns)
    part = job_key.address(part, WORKER.address, WORKER.public_key, "/p2p/a", 4)
    cipher = PartCipher(part, key := job_key.part_key(ZERO_HASH, WORKER.address, part))
    inputs = [cipher.encrypt_rows(job_key, task.spec, rows), *model.blobs]
    results = results or answer_rows(task.spec, task.blobs, cipher.open(inputs).rows, None)
    inputs.append(cipher.encode_results(results))

    def is_right(row):
        asked = CheckAccusation(part, row, key.outer.secret + key.group(row // 4).secret, None, 600)
        return check_accusation(asked, inputs).answer.is_right

    return is_right


def table_task(bits=24):
    size = len(initial_parameters(SPEC, b""))
    weights = np.random.default_rng(bits).integers(1 - 2**bits, 2**bits, size, np.int32)
    model = TrainedFolder.of(TrainedModel(FEATURES, AllowedFamily(SPEC), weights))
    return make_task("predict", 2, replace(model, format="trained"))


@pytest.mark.parametrize("bits", [24, 31])
@pytest.mark.parametrize("in_columns", [False, True])
def test_no_row_of_an_honest_table_is_wrong(bits, in_columns):
    empty = dict.fromkeys((it.name for it in FEATURES.features), "" if in_columns else None)
    records = [empty | {name: cell} for name in empty for cell in (TEXTS if in_columns else CELLS)]
    rows = [
        json.dumps(it, ensure_ascii=not in_columns, separators=(",", ":")).encode()
        for it in records
    ]
    rows += [] if in_columns else GARBAGE
    task = table_task(bits)
    assert all(map(deliver(task, rows, in_columns=in_columns), range(len(rows))))
    assert not deliver(task, rows[:1], [RowResult(error="cell_unfit")], in_columns)(0)


def test_the_depth_of_a_workers_stack_costs_it_no_bond(tmp_path):
    def answer_below(frames):
        return answer_below(frames - 1) if frames else answer_rows(task.spec, (), [row], None)

    task, depth = choose_model("chat", write_pretrained(tmp_path)), sys.getrecursionlimit() - 300
    chat = b'{"messages":[{"role":"user","content":"a"}],"max_tokens":1,'
    chat += b'"tool_choice":"none","tools":%b}'
    row = chat % (b"[" * depth + b"]" * depth)
    assert not answer_below(0)[0].error
    results = answer_below(400)
    assert deliver(task, [row], results)(0)
    output = encode_results(results)
    public = AuditPart(EnginePart(task.spec, 1, ZERO_HASH, 0), cid_of(output), ZERO_HASH, None, 600)
    assert check_output(public, [encode_rows([row]), output]).answer.is_right
    with pytest.raises(Invalid, match="part_malformed"):
        check_output(replace(public, seed=None, output=cid_of(b"")), [encode_rows([row])])
    for flat in (json.dumps(['"' + "[" * depth]), json.dumps([[]] * depth)):
        assert not deliver(task, [chat % flat.encode()], [RowResult(b"fake")])(0)


@pytest.mark.parametrize(
    "kind", [KeyError, RuntimeError, lambda it: Invalid("cell_unfit", str(it))]
)
def test_no_error_and_no_log_quotes_a_row(kind, monkeypatch, caplog):
    def fail(_, rows):
        raise kind(rows[0])

    task, key, rows = table_task(), ActorKey(), [b"canary"]
    work = EncryptedWork(task.spec, key.encrypt(ModelWork(task.spec, task.blobs, None)))
    assert task.blobs[0] not in pickle.dumps(work)
    is_right = deliver(task, rows)
    monkeypatch.setattr(type(task), "answer", fail)
    for calculate in (lambda: is_right(0), lambda: work(key.encrypt(rows), 1, key)):
        with pytest.raises(AiosError) as raised:
            calculate()
        assert "canary" not in "".join(traceback.format_exception(raised.value)) + caplog.text
