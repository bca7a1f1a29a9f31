"""The text of task files: the example, and the file of a planned task."""

import json
import textwrap
from dataclasses import asdict
from decimal import Decimal
from enum import IntEnum
from typing import Any, Final

from compute.fairness.words import describe_mitigation
from compute.planning.masking import count_dropouts
from compute.planning.mitigation import MITIGATIONS
from compute.planning.protection import format_protection
from compute.planning.task import TaskPlan
from compute.planning.wishes import TaskWishes
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.scales import PARAMETER_ONE, RATE_ONE
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, AggregationRule, Preparation
from p2p_aios.types.learning import SubmitTask
from p2p_aios.units import format_amount

LINE_CHARACTERS: Final = 96
DEFAULTS: Final[dict[str, Any]] = {
    "update_limit": 8,
    "seats": 16,
    "updates_min": 1,
    "commit_blocks": 60,
    "reveal_blocks": 20,
    "attest_blocks": 40,
    "bond": "1",
    "examiners": [],
    "momentum": 0,
    "data": None,
    "aggregation": schema.to_json(DEFAULT_AGGREGATION),
}
_EXAMPLE: Final = """\
# A learning task for `aios learn submit`. Amounts are in AIOS. There are two blocks per second.

rounds = 20
budget = "1000"               # payment for all accepted updates; locked until the end
base_file = "base.bin"        # base model, from `aios learn base`; or a CID: base = "bafk..."
test_shard_file = "test.bin"  # test shard, from `aios learn shard`; or: test_shard = "bafk..."

# Updates can reveal the rows behind them, so the task needs this line, or [masking].
# protection = "epsilon=8"    # of single rows; or "default", "clip=4,noise=0.5", "none".
#                             # Without an ε or masks, only contributors who agree take part.

# For tables with named columns, write these two lines instead of base_file and test_shard_file:
# features = "features.json"  # from `aios learn features`; it is published with the task
# test_file = "test.csv"      # test rows as a table; they become public
# start_share = 0.5           # a linear model starts from a fit on this share of them
# `aios learn new` writes such a task for you.

# More that a task can say.
# name = "digits"             # of the task and its model
# contributors = ["aios1..."] # only these take part; or [{{ address = "aios1...", rows = 500 }}]
# patience = 3                # stop after so many rounds without a better model
# mitigation = "reweighing"   # or "penalty", if the features name groups: see --group
# policies = ["aios1..."]     # contracts that must accept the task: see `aios contract`
# start_from = "digits"       # an earlier model, in place of base_file, features and [model]
# purpose = "Read postcodes"  # for sites that approve tasks; this and table need version 3
# table = "letters"           # which of their tables the sites use; default: the first

# Instead of a public test shard: offers of secret test rows, from at least three examiners. Then
# test_rows is the sum of their rows in a round. `aios learn offer ID` shows an offer.
examiners = []

# You can leave these out. The values are the defaults.
seats = {seats}                    # largest number of contributors in a round
updates_min = {updates_min}               # with fewer accepted updates, a round gives no new model
update_limit = {update_limit}              # largest change of a parameter in one update
momentum = {momentum}                  # share of a contributor's last update in its next one
bond = "{bond}"                    # locked by each contributor, and lost if its update is refused
commit_blocks = {commit_blocks}            # time limit for training, in blocks
reveal_blocks = {reveal_blocks}            # time limit for revealing the updates
attest_blocks = {attest_blocks}            # time limit for the validators

# How updates become one. You can leave this out, too. Rules:
# {rules}.
# Preparations change the updates before the rule sees them, in the order that you give:
# {preparations}.
[aggregation]
rule = "{aggregation[rule]}"
preparations = {aggregation[preparations]}
hostile = {aggregation[hostile]}                   # number of hostile contributors to withstand
bucket_size = {aggregation[bucket_size]}               # only for bucketing: updates in a bucket
clip_norm = {aggregation[clip_norm]}                 # only for clipping: largest norm of an update

[model]
kind = "mlp"                  # or "linear", with two layers: inputs and outputs;
                              # or "logistic", for two classes: inputs and 1;
                              # or "recipe", with module = "nets.small:Net" of PyTorch
layers = [64, 64, 10]
activation = "relu"           # or "sigmoid"
# objective = "regression"    # predict a number, with one output

[plan]                        # how each contributor trains in a round
epochs = 4                    # passes over its rows
batch = 16                    # rows per step
learning_rate = 0.05
# optimizer = "adam"          # default: "sgd"
# momentum = 0.9              # only for sgd
# weight_decay = 0.01
# schedule = "linear"         # of the rate over the rounds; or "cosine"; default: "constant"

# [masking]                   # only sums of updates are seen; see `aios learn new --masked`
# groups = 3                  # you can leave out all three
# colluders = 1               # in a group
# dropouts = 1                # in a group

# [data]                      # datasets of others on which the contributors train: `aios data show`
# datasets = ["3f9c..."]
# purpose = "research"        # or "health_research", or "commercial"
# promises = []               # conditions of the owners that you will keep
"""
_TITLE: Final = "# A task for `aios learn submit`. `aios learn example` shows more settings.\n"
_PROTECTIONS: Final = '"none", "default", "clip=4,noise=0.5" or "epsilon=8"'
_NAMED: Final = 'only these take part: ["aios1..."]; empty: all who want'
_Setting = tuple[str, object, str]
"""Key, value and comment. A value of None is not written."""


def example_task() -> str:
    """The text of a task file with all fields, comments and defaults."""
    return _EXAMPLE.format(
        **DEFAULTS, rules=_names(AggregationRule), preparations=_names(Preparation)
    )


def format_task(
    planned: TaskPlan,
    task: SubmitTask,
    wishes: TaskWishes,
    features: str,
    test: str,
    reading: TableOptions,
) -> str:
    """A file that `read_task` turns into this plan and its task. features, test: paths."""
    from compute.planning.planner import planner_for

    start_share, protection = planned.start_share, planned.protection
    model, plan, defaults = task.model, task.plan, asdict(DEFAULT_OPTIONS)
    tables: dict[str, list[_Setting]] = {
        "": [
            ("name", task.name, "of the task and its model"),
            ("purpose", task.purpose or None, "the sites read it before they approve"),
            ("table", task.table or None, "which of their tables the sites use"),
            ("features", features, "how columns become inputs; it becomes public"),
            ("test_file", test, "these rows become public"),
            ("start_share", start_share, "of them, for a first fit; the others test the rounds"),
            ("person", start_share and wishes.person, "the rows of each stay on one side"),
            ("protection", protection and format_protection(protection), _PROTECTIONS),
            ("mitigation", task.fairness and describe_mitigation(plan.mitigation), MITIGATIONS),
            ("contributors", None if task.contributors else (), _NAMED),
            *_terms(task),
            ("warnings", planned.content.doubts or None, "for the model's card; they are not sent"),
        ],
        "[model]": planner_for(wishes).settings(model, wishes),
        "[plan]": [
            ("epochs", plan.epochs, "passes of a contributor over its rows in a round"),
            ("batch", plan.batch, "rows per step"),
            ("optimizer", plan.optimizer, "adam or sgd"),
            ("learning_rate", Decimal(plan.learning_rate) / RATE_ONE, ""),
            ("schedule", plan.schedule, "of the rate: constant, linear or cosine"),
            ("momentum", Decimal(plan.momentum) / RATE_ONE, "only for sgd"),
            ("weight_decay", Decimal(plan.weight_decay) / RATE_ONE, ""),
        ],
        "[aggregation]": [("rule", task.aggregation.rule, "how the updates become one")],
        "[masking]": _masking(task),
        "[test_reading]": [
            (key, value, "") for key, value in asdict(reading).items() if value != defaults[key]
        ],
    }
    named = [
        ("[[contributors]]", [("address", format_address(own.address), ""), ("rows", own.rows, "")])
        for own in task.contributors
    ]
    parts = [
        "\n".join([title or _TITLE, *(_line(*line) for line in lines if line[1] is not None)])
        for title, lines in (*tables.items(), *named)
        if lines
    ]
    return "\n\n".join(parts) + "\n"


def _masking(task: SubmitTask) -> list[_Setting]:
    if (masking := task.masking) is None:
        return []
    return [
        ("groups", masking.groups, "only the sum of each group is seen"),
        ("colluders", masking.colluders, "so many of a group may pool all they know"),
        ("dropouts", count_dropouts(task, masking), "so many of a group may leave during a round"),
    ]


def _terms(task: SubmitTask) -> list[_Setting]:
    return [
        ("rounds", task.rounds, ""),
        ("patience", task.patience, "stop after so many rounds without a better model; 0: never"),
        ("budget", format_amount(task.budget), "AIOS for the contributors; the rest comes back"),
        ("seats", task.seats, "largest number of contributors in a round"),
        ("updates_min", task.updates_min, "with fewer updates, a round gives no new model"),
        ("update_limit", task.update_limit // PARAMETER_ONE, "largest change of a parameter"),
        ("commit_blocks", task.commit_blocks, "time limit for training; two blocks per second"),
        ("reveal_blocks", task.reveal_blocks, "time limit for revealing the updates"),
        ("attest_blocks", task.attest_blocks, "time limit for the validators"),
    ]


def _line(key: str, value: object, comment: str) -> str:
    if isinstance(value, Decimal):
        text = f"{value:f}"
    else:
        plain = value.name.lower() if isinstance(value, IntEnum) else value
        # JSON is TOML here, except for this control character.
        text = json.dumps(plain, ensure_ascii=False).replace("\x7f", "\\u007f")
    setting = f"{key} = {text}"
    return f"{setting:<28}  # {comment}" if comment else setting


def _names(kinds: type[IntEnum]) -> str:
    names = ", ".join(kind.name.lower() for kind in kinds)
    return "\n# ".join(textwrap.wrap(names, LINE_CHARACTERS))
