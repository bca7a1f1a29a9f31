"""Fine-tune an encoder on a small task with a rare class, beside a head on the frozen encoder.

Three unequal sites have messages of the SMS Spam Collection. They train as with the defaults of
`aios testnet train`, but in one process. The head is scikit-learn's logistic regression on their
pooled rows. The same public rows choose its penalty, and the round of the fine-tuning.
"""

from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.parameters import read_model
from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from compute.exact.shard import make_shard
from compute.export.api import AllowedFamily
from compute.features.api import LabelledRows, transform_labelled
from compute.models.evaluate import evaluate
from compute.models.local_data import Labels, LocalData
from compute.models.opening import family_of
from compute.planning.api import TaskPlan, TaskWishes
from compute.planning.steps import plan_task
from compute.sdk.pretrained import Embedder
from compute.training.local import plan_of_round, train_update
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from p2p_aios.units import ZERO_HASH
from testnet.lab.bench import Measured
from testnet.lab.bench.learning.transformer import ENCODER

SITE_ROWS: Final = (300, 100, 50)
PUBLIC_ROWS: Final = 180
UNSEEN_ROWS: Final = 2000


def measure(
    data: Path, encoder: str = ENCODER, report: Callable[[str], None] = lambda _: None
) -> Measured:
    """Returns (figures, peers). data: has the folder sms-spam."""
    if not find_spec("sklearn"):
        raise Invalid("sklearn_missing", "this benchmark needs AIOS with the extra `bench`")
    from sklearn.linear_model import LogisticRegression
    from sklearn.metrics import log_loss

    tables = given, public, _ = _read_messages(data / "sms-spam" / "SMSSpamCollection")
    wishes = TaskWishes(base=encoder, protection="none", aggregation="weighted_mean")
    planned = plan_task(given, public, "kind", SITE_ROWS, wishes)
    own, tested, unseen = (transform_labelled(planned.features, table) for table in tables)
    report("fine-tuning")
    with AllowedFamily(planned.task.model, documents=planned.uploads[3:]).allowed():
        best = _train(planned, own, tested)
        z = family_of(planned.task.model).outputs(best, quantize(unseen.x)) / ONE
    figures = _score(unseen.y, 1 / (1 + np.exp(z[:, 0] - z[:, 1])))
    report("fitting the head")
    embedder = Embedder(encoder)
    x, public_x, unseen_x = (embedder.embed(table["text"].to_pylist())[0] for table in tables)
    heads = (LogisticRegression(C=3.0**power, max_iter=1000).fit(x, own.y) for power in range(8))
    head = min(heads, key=lambda fitted: log_loss(tested.y, fitted.predict_proba(public_x)))
    peers = _score(unseen.y, head.predict_proba(unseen_x)[:, 1])
    return figures, {f"head_{name}": value for name, value in peers.items()}


def _read_messages(file: Path) -> list[pa.Table]:
    """Those of the sites, public ones, and unseen ones. No text comes twice."""
    options = TableOptions(separator="\t", header=False, names=("kind", "text"), quotes=False)
    table = read_table(file, options).drop_null()
    table = table.filter(np.isin(table["kind"], ("ham", "spam")))  # some copies have a header
    distinct = np.unique(table["text"].to_numpy(), return_index=True)[1]
    ends = np.cumsum([sum(SITE_ROWS), PUBLIC_ROWS, UNSEEN_ROWS])
    if len(distinct) < ends[-1]:
        raise Invalid("too_few_rows", f"{file} needs {ends[-1]:,} different messages")
    return [*map(table.take, np.split(np.random.default_rng(0).permutation(distinct), ends)[:-1])]


def _train(planned: TaskPlan, given: LabelledRows, public: LabelledRows) -> Int32s:
    task, cuts = planned.task, np.cumsum(SITE_ROWS)[:-1]
    sites = [*map(LocalData, np.split(given.x, cuts), np.split(given.y, cuts))]
    models = [read_model(planned.uploads[0], task.model)]
    for number in range(task.rounds):
        plan, base = plan_of_round(task.plan, number, task.rounds), models[-1]
        updates = [train_update(task.model, plan, base, site, bytes([number])) for site in sites]
        joint = aggregate(task.aggregation, np.stack(updates), SITE_ROWS, ZERO_HASH)
        models.append(next_model(base, joint.delta))
    shard = make_shard(public.x, public.y)
    return min(models, key=lambda model: evaluate(task.model, model, shard).loss)


def _score(truth: Labels, spam: Float64s) -> dict[str, float]:
    from sklearn.metrics import average_precision_score, f1_score, log_loss

    return {
        "f1": float(f1_score(truth, spam > 0.5)),
        "average_precision": float(average_precision_score(truth, spam)),
        "loss": float(log_loss(truth, spam)),
    }
