"""The algorithm `flower` with real child processes, but without a chain."""

import json
from dataclasses import replace

import numpy as np
import pytest
import safetensors.numpy

from compute.flower.array_files import ArrayFile, write_arrays
from compute.studies.kinds.flower.algorithm import ALGORITHM
from compute.studies.kinds.flower.plan import evaluate_result
from p2p_aios.errors import Invalid
from tests.compute.flower.apps import (
    MESSAGES,
    NUMPY,
    WITH_EVALUATE_FN,
    install,
    needs_flower,
    write_app,
)
from tests.compute.flower.studies import conduct, run, site_of

pytestmark = needs_flower


def test_the_message_api_with_momentum_keeps_names_types_and_state(tmp_path):
    code = MESSAGES.replace("FedAvg(", "FedAvgM(server_momentum=0.5, ")
    weights, metrics, result = run(write_app(tmp_path, code), run_config={"step.size": 3})
    # Each round's mean change is 3 × (10 × 1 + 20 × 2) / 30 = 5. The second gets half of the first.
    assert (weights["weight"].dtype, weights["weight"].tolist()) == ("f4", [[1012.5, 12.5]])
    assert (weights["batches"].dtype, weights["batches"].shape, weights["batches"]) == ("i8", (), 9)
    assert [metrics[number, "evaluate", "seen"] for number in (1, 2)] == [1005, 1012.5]
    assert [metrics[2, "train", name] for name in ("calls", "round", "pair[0]")] == [2, 2, 0.66667]
    assert result.facts["rows"] == 30
    ignored, *others = result.warnings
    assert "fraction_evaluate has no effect" in ignored
    assert ["'batches' got the plain mean" in it for it in others] == [True]


def test_a_numpy_client_gets_the_config_of_each_round_and_its_arrays_in_order(tmp_path):
    weights, metrics, _ = run(write_app(tmp_path, NUMPY))
    assert {name: it[0] for name, it in weights.items()} == {str(n): n + 2 for n in range(11)}
    assert {key[1:]: it for key, it in metrics.items()} == {
        ("train", "mu"): 0.25,
        ("train", "diverged"): None,
    }


@pytest.mark.parametrize(
    ("code", "named"),
    [
        ("class Mine(strategy.FedMedian): pass\nchoose = lambda _: Mine()", "own strategy Mine"),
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


@pytest.mark.parametrize(
    ("code", "options", "named"),
    [
        ("", {"rounds": 2001}, "1 to 2,000 rounds, not 2,001"),
        ("choose = lambda _: strategy.FedAdam(tau=0)", {}, "tau of FedAdam must be above 0"),
        ("choose = lambda _: strategy.FedYogi(beta_2=1)", {}, "beta_2 of FedYogi .* below 1"),
    ],
)
def test_what_is_out_of_range_is_refused(tmp_path, code, options, named):
    with pytest.raises(Invalid, match=f"flower_unsupported: .*{named}"):
        ALGORITHM.make(install(write_app(tmp_path, MESSAGES + code)), **options)


@pytest.mark.parametrize(
    "entry",
    [
        {"hf-token": "opensesame"},
        {"db.Password": "opensesame"},
        {"WANDB_API_KEY": "opensesame"},
        {"source": "postgresql://reader:opensesame@db/rows"},
    ],
    ids=str,
)
def test_no_config_takes_a_secret_to_the_chain(tmp_path, entry):
    sending = MESSAGES.replace('({"lr":', f'({{**{entry}, "lr":')
    for code, run_config in (MESSAGES, entry), (sending, {}):
        with pytest.raises(Invalid, match=r"flower_config_malformed.*--node-config") as caught:
            ALGORITHM.make(install(write_app(tmp_path, code)), run_config=run_config)
        assert "opensesame" not in caught.value.message


def test_ordinary_configs_are_no_secrets(tmp_path):
    entries = {"max-tokens": 8, "pad_token": "[PAD]", "tokenizer": "bert", "metric-key": "loss"}
    entries |= {"hf-token": "", "use-secret": True, "source": "ssh://git@host:22/app"}
    code = MESSAGES.replace('({"lr":', f'({{**{entries}, "lr":')
    settings, _ = ALGORITHM.make(install(write_app(tmp_path, code)))
    assert "[PAD]" in settings.messages


def test_configs_of_many_rounds_fit_unless_they_always_change(tmp_path):
    counting = NUMPY.replace('{"lr":', '{"round": number, "lr":')
    settings, _ = ALGORITHM.make(install(write_app(tmp_path, counting)), rounds=2000)
    assert len(settings.messages) < 200
    write_app(tmp_path, NUMPY.replace("min(number, 2)", "number"))
    with pytest.raises(Invalid, match=r"configs of 2,000 rounds need .* for 'lr'"):
        ALGORITHM.make(install(tmp_path), rounds=2000)


def test_a_second_phase_is_named_and_no_later_code_runs(tmp_path):
    later = "    Path('saved').touch()\n    choose(grid).start(grid, start, 3)\n"
    *_, result = run(write_app(tmp_path, MESSAGES + later), rounds=1)
    assert "only the first phase" in result.warnings[0]
    assert f"app.py, line {len(MESSAGES.splitlines())}," in result.warnings[0]
    assert not (tmp_path / "saved").exists()


def test_a_study_goes_on_from_earlier_weights(tmp_path):
    earlier = {"batches": np.array(3.5), "weight": np.array([[1, 2]], "f2")}
    safetensors.numpy.save_file(earlier, tmp_path / "model.safetensors")
    app = install(write_app(tmp_path / "app"))
    for place in (tmp_path, tmp_path / "model.safetensors"):
        settings, start = ALGORITHM.make(app, start_from=place)
        arrays = ArrayFile(start.path).load_all()
        assert [(name, it.dtype, it.tolist()) for name, it in arrays.items()] == [
            ("weight", "f4", [[1, 2]]),
            ("batches", "f8", 3.5),
        ]
        start.parcel.check(start.path)
    assert settings.replaced == 2


def test_start_weights_that_no_site_can_average_are_refused_at_the_submitter(tmp_path):
    earlier = {"batches": np.array(3.5), "weight": np.array([[1, -1e300]])}
    safetensors.numpy.save_file(earlier, tmp_path / "model.safetensors")
    with pytest.raises(Invalid, match=r"flower_start_unfit: .*'weight' have values beyond"):
        ALGORITHM.make(install(write_app(tmp_path / "app")), start_from=tmp_path)
    own = write_app(tmp_path / "app", MESSAGES.replace("np.array(7)", "np.array(1e39)"))
    with pytest.raises(Invalid, match=r"flower_start_unfit: .*'batches' have values beyond"):
        ALGORITHM.make(install(own))


@pytest.mark.parametrize(
    "evaluating",
    [
        WITH_EVALUATE_FN,
        NUMPY.replace(
            "proximal_mu=0.25",
            "proximal_mu=0.25, evaluate_fn=lambda number, arrays, _: "
            "(0, {'round': number, 'first': arrays[0][0, 0]})",
        ),
    ],
    ids=["messages", "numpy"],
)
def test_evaluate_fn_runs_on_the_final_weights(tmp_path, evaluating):
    app = install(write_app(tmp_path, evaluating))
    settings, _ = ALGORITHM.make(app, rounds=7)
    write_arrays(
        tmp_path / "model.safetensors", {"weight": np.full((1, 2), 4, "f4"), "batches": np.array(0)}
    )
    metrics = evaluate_result(app, settings, tmp_path, 2)
    assert (metrics["round"], metrics["first"]) == (7, 4)


@pytest.fixture(scope="module")
def train_once(tmp_path_factory):
    app = install(write_app(tmp_path_factory.mktemp("app")))
    settings, start = ALGORITHM.make(app, rounds=1)

    def train(fault):
        faulty = replace(settings, run_config=json.dumps({"fault": fault}))
        return conduct(faulty, start, [site_of(app), site_of(app)])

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


def test_the_app_cannot_import_aios_through_its_host(train_once):
    train_once(
        "assert not [name for name in sys.modules if name.startswith('compute')];"
        "assert not [it for it in sys.path if Path(it, 'host.py').exists()]"
    )
