"""The algorithm `flower` with real child processes, but without a chain."""

import json
from dataclasses import replace

import numpy as np
import pytest
import safetensors.numpy

from compute.flower.child import HostReply
from compute.studies.kinds.flower import algorithm_v1
from compute.studies.kinds.flower.algorithm import ALGORITHM
from compute.studies.kinds.flower.calls import CallApp
from compute.studies.kinds.flower.report import WEIGHTS_FILE, present
from compute.studies.kinds.flower.strategy import SurveyReplies
from compute.studies.rows import SiteRows
from p2p_aios.errors import Invalid
from tests.compute.flower.apps import MESSAGES, NUMPY, install, needs_flower, write_app
from tests.studies.local import OPEN, HeldChunks, begin

pytestmark = needs_flower
RULES = replace(OPEN, allows_averaging=True)
START = {"weight": np.zeros((1, 2), "f4"), "batches": np.array(0)}


def site_of(app, attachment=b""):
    kept = {0: HostReply(0, b"", b"", b"")}

    def call(number, order, arrays):
        if number not in kept:
            given = replace(kept[number - 1], arrays=arrays)
            kept[number] = app.call({**order, "run": 1}, given, app.folder, app.folder / "output")
        return kept[number].fields, kept[number].arrays

    return SiteRows(HeldChunks([]), {}, 0, 0, attachment=attachment, app=call)


def run(folder, rules=RULES, algorithm=ALGORITHM, **options):
    settings, attachment = algorithm.make(install(folder), **options)
    course = begin(algorithm, settings, 2, rules)
    list(course.run_locally([site_of(install(folder, site), attachment) for site in range(2)]))
    weights = safetensors.numpy.load(present(settings, course.result).files[WEIGHTS_FILE])
    metrics = {tuple(row[:3]): row[3] for row in course.result.tables["metrics"].rows}
    return weights, metrics, course.result


@pytest.mark.parametrize("algorithm", [algorithm_v1.ALGORITHM, ALGORITHM], ids=["v1", "v2"])
def test_the_message_api_with_momentum_keeps_names_types_and_state(tmp_path, algorithm):
    code = MESSAGES.replace("FedAvg(", "FedAvgM(server_momentum=0.5, ")
    weights, metrics, result = run(
        write_app(tmp_path, code), algorithm=algorithm, run_config={"step.size": 3}
    )
    # Each round's mean change is 3 × (10 × 1 + 20 × 2) / 30 = 5. The second gets half of the first.
    assert (weights["weight"].dtype, weights["weight"].tolist()) == ("f4", [[1012.5, 12.5]])
    assert (weights["batches"].dtype, weights["batches"].shape, weights["batches"]) == ("i8", (), 9)
    assert [metrics[number, "evaluate", "seen"] for number in (1, 2)] == [1005, 1012.5]
    assert [metrics[2, "train", name] for name in ("calls", "round", "pair[0]")] == [2, 2, 2 / 3]
    assert result.facts["rows"] == 30
    assert ["fraction_evaluate has no effect" in text for text in result.warnings] == [True]


def test_a_numpy_client_gets_the_config_of_each_round_and_its_arrays_in_order(tmp_path):
    weights, metrics, _ = run(write_app(tmp_path, NUMPY))
    assert {name: it[0] for name, it in weights.items()} == {str(n): n + 2 for n in range(11)}
    assert {key[1:]: it for key, it in metrics.items()} == {
        ("train", "mu"): 0.25,
        ("train", "diverged"): None,
    }


def test_too_few_examples_end_the_study_before_weights_leave(tmp_path):
    app = install(write_app(tmp_path))
    settings, attachment = ALGORITHM.make(app)
    course, asked = begin(ALGORITHM, settings, 2, replace(RULES, cohort_min=21)), []
    with pytest.raises(Invalid, match="cohort_too_small"):
        asked.extend(course.run_locally([site_of(app, attachment)] * 2))
    assert [type(question).__name__ for question, _ in asked] == ["SpellStart"]


@pytest.mark.parametrize(
    ("code", "named"),
    [
        ("class Mine(strategy.FedAvg): pass\nchoose = lambda _: Mine()", "own strategy Mine"),
        (
            "choose = lambda it: [Message(RecordDict(), 2, 'train'), it.push_messages]",
            "own loop",
        ),
        ("choose = lambda _: strategy.FedMedian()", "the strategy FedMedian"),
        ("choose = lambda _: strategy.FedXgbBagging()", r"XGBoost \(FedXgbBagging\)"),
        (
            "choose = lambda _: strategy.DifferentialPrivacyServerSideFixedClipping("
            "strategy.FedAvg(), 1, 1, 2)",
            "differential privacy",
        ),
        (
            "from flwr.client.mod import *\nclient.query(mods=[secaggplus_mod])(train)",
            r"own masking \(secaggplus_mod\)",
        ),
        (
            "from flwr.server.workflow import *\n"
            "choose = lambda grid: DefaultWorkflow(SecAggWorkflow(2))(grid, None)",
            r"own masking \(SecAggWorkflow\)",
        ),
    ],
)
def test_what_needs_a_server_is_refused_by_name(tmp_path, code, named):
    with pytest.raises(Invalid, match=f"flower_unsupported: .*{named}"):
        ALGORITHM.make(install(write_app(tmp_path, MESSAGES + code)))


def test_a_second_phase_is_named_and_no_later_code_runs(tmp_path):
    later = "    Path('saved').touch()\n    choose(grid).start(grid, start, 3)\n"
    *_, result = run(write_app(tmp_path, MESSAGES + later), rounds=1)
    assert "only the first phase" in result.warnings[0]
    assert f"app.py, line {len(MESSAGES.splitlines())}," in result.warnings[0]
    assert not (tmp_path / "saved").exists()
    with pytest.raises(Invalid, match=r"flower_unsupported: .*second phase"):
        algorithm_v1.ALGORITHM.make(install(tmp_path))


@pytest.fixture(scope="module")
def train_once(tmp_path_factory):
    app = install(write_app(tmp_path_factory.mktemp("app")))
    settings, _ = ALGORITHM.make(app)

    def train(fault, arrays=START):
        step = CallApp(replace(settings, run_config=json.dumps({"fault": fault})), 1, arrays)
        return SurveyReplies(step).measure(site_of(app))

    return train


def test_the_app_gets_no_secrets_and_no_telemetry(train_once, monkeypatch, tmp_path):
    secrets = {"AIOS_PASSPHRASE": "a", "AWS_SECRET_ACCESS_KEY": "a", "HF_TOKEN": "a"}
    secrets |= {"DATABASE": "postgresql://me:a@db/x", "PYTHONPATH": "/a"}
    for name, value in (secrets | {"FLWR_TELEMETRY_ENABLED": "1", "HF_HOME": "/b"}).items():
        monkeypatch.setenv(name, value)
    train_once(
        f"import json; Path({str(tmp_path / 'env')!r}).write_text(json.dumps({{**os.environ}}))"
    )
    seen = json.loads((tmp_path / "env").read_text())
    assert not secrets.keys() & seen.keys()
    names = "FLWR_TELEMETRY_ENABLED", "FLWR_DISABLE_UPDATE_CHECK", "HF_HOME"
    assert [seen[name] for name in names] == ["0", "1", "/b"]


def test_a_crash_and_an_unfit_reply_are_named(train_once):
    with pytest.raises(Invalid, match=r"failed with exit status 3$") as caught:
        train_once("print('last words'); os._exit(3)")
    assert caught.value.details["whole"].endswith("last words")
    with pytest.raises(Invalid, match=r"flower_reply_unfit: .* one MetricRecord"):
        train_once("globals()['MetricRecord'] = ConfigRecord")
