"""Orders that are written by hand, because a command would refuse them. Their inputs are stored."""

import numpy as np

from compute.batch.api import choose_model
from compute.batch.parts import PartCodec
from compute.exact.parameters import write_parameters
from compute.exact.shard import Shard, write_shard
from compute.models.initial import initial_parameters
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.ledger.compute.parts import encode_part
from p2p_aios.types.compute import EvaluateArguments, JobKind, SubmitJob
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.units import AIOS, ZERO_HASH

ABSENT = cid_of(b"nobody has this")
PAYMENT = AIOS // 10
WINDOW = 1000


def order_part(solo, encoder, payment=PAYMENT, rows=None):
    part = EnginePart(choose_model("embed", str(encoder)).spec, 1, ZERO_HASH, 0)
    rows = rows or solo.blobs.put(PartCodec(part).encode_rows([b'{"text": "a"}']))
    return SubmitJob(JobKind.BATCH, (rows,), encode_part(part), payment, WINDOW)


def order_evaluation(solo, payment=PAYMENT):
    spec = ModelSpec(ModelKind.LINEAR, (3, 2), Activation.RELU)
    shard = write_shard(Shard(np.zeros((4, 3), np.int32), np.zeros(4, np.int64)))
    inputs = tuple(map(solo.blobs.put, (write_parameters(initial_parameters(spec, b"")), shard)))
    arguments = schema.encode(EvaluateArguments(spec))
    return SubmitJob(JobKind.EVALUATE, inputs, arguments, payment, WINDOW)
