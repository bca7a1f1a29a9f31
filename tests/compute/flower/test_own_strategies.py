"""Optimizers and subclasses of strategies, against Flower's real classes in both of its APIs."""

import subprocess

import numpy as np
import pytest

from compute.flower.hosted.configs import find_config, read_messages
from compute.studies.kinds.flower.algorithm import ALGORITHM
from p2p_aios.errors import Invalid
from tests.compute.flower.apps import MESSAGES, NUMPY, PYTHON, install, needs_flower, write_app
from tests.compute.flower.studies import conduct, run, site_with

pytestmark = needs_flower
TRAINING = """
import numpy as np
random = np.random.default_rng(0)
start = {"0": random.normal(size=(3, 4)), "1": random.normal(size=5000).astype("f4")}
goals = [{name: random.normal(size=w.shape) for name, w in start.items()} for _ in range(3)]
def train(arrays, k):
    return {name: (w + 0.3 * (goals[k][name] - w)).astype(w.dtype) for name, w in arrays.items()}
"""
OPTIMIZING = """
from flwr.app import Array, ArrayRecord, Message, Metadata, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.common import FitRes, ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server import ServerConfig, strategy as old
from flwr.serverapp import ServerApp, strategy as new

record_of = lambda arrays: ArrayRecord({name: Array(w) for name, w in arrays.items()})
first = {"initial_parameters": ndarrays_to_parameters([*start.values()])}
client, chosen = ClientApp(), CHOSEN
if isinstance(chosen, new.Strategy):
    server = ServerApp()
    server.main()(lambda grid, _: chosen.start(grid, record_of(start), 6))
else:
    server = ServerApp(strategy=chosen, config=ServerConfig(6))

class Grid:
    get_node_ids = lambda _: [2, 3, 4]
    def send_and_receive(self, messages, timeout):
        return [self.reply(message, message.metadata.dst_node_id - 2) for message in messages]
    def push_messages(self, messages):  # Newer versions of Flower send in two steps.
        self.sent = messages
        for number, message in enumerate(messages):
            message.metadata.__dict__["_message_id"] = str(number)
        return [message.metadata.message_id for message in messages]
    pull_messages = lambda self, _: self.send_and_receive(self.sent, None)
    def reply(self, message, k):
        arrays = train({name: it.numpy() for name, it in message.content["arrays"].items()}, k)
        metrics = MetricRecord({"num-examples": 10 * (k + 1)})
        return Message(RecordDict({"a": record_of(arrays), "m": metrics}), reply_to=message)

if __name__ == "__main__" and isinstance(chosen, new.Strategy):
    from flwr.supercore.task_identity import TaskIdentity
    TaskIdentity.task_id = TaskIdentity.run_id = TaskIdentity.node_id = 1
    np.savez("theirs", *chosen.start(Grid(), record_of(start), 6).arrays.to_numpy_ndarrays())
elif __name__ == "__main__":
    for number in range(1, 7):
        trained = [ndarrays_to_parameters([*train(start, k).values()]) for k in range(3)]
        results = [(None, FitRes(None, it, 10 * (k + 1), {})) for k, it in enumerate(trained)]
        mean, _ = chosen.aggregate_fit(number, results, [])
        start = dict(zip(start, parameters_to_ndarrays(mean)))
    np.savez("theirs", *start.values())
"""
SUBCLASS = """
class Mine(strategy.{base}):
    best = 0
    def {method}
choose = lambda _: Mine(fraction_train=0.5, min_available_nodes=9)
"""
CONFIGURE = "configure_train(self, number, arrays, config, grid):\n        "
SEND = "super().configure_train(number, arrays, config, grid)"
AGGREGATE = "aggregate_train(self, number, replies):\n        "
MEAN = "super().aggregate_train(number, replies)"
OWN_LOOP = """
import inspect
loop = inspect.getsource(sys.modules[strategy.Strategy.__module__]).partition("    def start(")
loop = "    def start(" + loop[2].replace({old!r}, {new!r})
Path(__file__).with_name("loop.py").write_text('''
from flwr.serverapp.strategy.strategy import *
from flwr.serverapp.strategy import FedAvg
class Mine(FedAvg):
    factor = 0.5
    def configure_train(self, number, arrays, config, grid):
        config["lr"] *= self.factor
        return super().configure_train(number, arrays, config, grid)
''' + loop)
from sums.loop import Mine
choose = lambda _: Mine()
"""
OLD_SUBCLASS = """
from flwr.common import FitIns, parameters_to_ndarrays
class Mine(FedProx):
    def {method}
FedProx = Mine
"""


@pytest.mark.parametrize("api", ["new.{}({})", "old.{}({}**first)"], ids=["messages", "numpy"])
@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("FedAvgM", "server_learning_rate=0.7, "),
        ("FedAvgM", "server_learning_rate=1.5, server_momentum=0.6123456789, "),
        ("FedAdam", ""),
        ("FedYogi", "beta_1=0.5, eta=0.2, "),
        ("FedAdagrad", "tau=0.01, "),
    ],
)
def test_the_joint_step_is_that_of_flower(tmp_path, api, name, options):
    write_app(tmp_path, TRAINING + OPTIMIZING.replace("CHOSEN", api.format(name, options)))
    subprocess.run([PYTHON, "-I", "sums/app.py"], cwd=tmp_path, check=True)
    exec(TRAINING, training := {})
    sites = [site_with(training["train"], lambda site, *_: (10 * (site + 1), {}))] * 3
    ours, _ = conduct(*ALGORITHM.make(install(tmp_path)), sites)
    with np.load(tmp_path / "theirs.npz") as theirs:
        np.testing.assert_allclose(ours["0"], theirs["arr_0"], rtol=0, atol=1e-12)
        # In float32, Adam's first step magnifies the rounding of a change that is next to 0.
        assert np.quantile(np.abs(ours["1"] - theirs["arr_1"]), 0.99) < 1e-5


def settle(folder, code, rounds=6):
    settings, _ = ALGORITHM.make(install(write_app(folder, code)), rounds=rounds)
    sent, numbers = read_messages(settings.messages), range(1, rounds + 1)
    return settings, *([find_config(sent[it], n) for n in numbers] for it in ("train", "evaluate"))


def subclass(method, base="FedAvg"):
    return MESSAGES + SUBCLASS.format(method=method, base=base)


def test_a_schedule_of_a_subclass_reaches_the_sites(tmp_path):
    code = subclass(f"{CONFIGURE}config['lr'] *= 2\n        return {SEND}")
    weights, _, result = run(write_app(tmp_path, code), run_config={"step.size": 1.5})
    # (3 + 6) × (10 × 1 + 20 × 2) / 30
    assert weights["weight"].tolist() == [pytest.approx([1015, 15], rel=3e-7)]
    assert "Flower's FedAvg, with the configs that Mine gives" in result.warnings[0]


def test_a_subclass_may_skip_evaluations(tmp_path):
    method = "configure_evaluate(self, number, *rest):\n        "
    method += "return [] if number % 3 else super().configure_evaluate(number, *rest)"
    assert settle(tmp_path, subclass(method))[2] == [None, None, {}] * 2


def test_an_aggregation_that_only_watches_is_named_and_spares_checkpoints(tmp_path):
    (tmp_path / "saved").mkdir()
    (tmp_path / "saved" / "best").write_text("real")
    method = f"""{AGGREGATE}self.best += sum(it.content["metrics"]["f1"] for it in replies)
        arrays, metrics = {MEAN}
        Path("saved/best").write_text(str(metrics["f1"]))
        return ArrayRecord({{name: Array(it.numpy()) for name, it in arrays.items()}}), None"""
    settings, train, _ = settle(tmp_path, subclass(method, "FedAdam"))
    assert (settings.strategy, train) == ("FedAdam", [{"lr": 0.5}] * 6)
    assert "Its own aggregate_train() does not run" in settings.explain_skipped()[0]
    assert (tmp_path / "saved" / "best").read_text() == "real"


@pytest.mark.parametrize(
    ("method", "words"),
    [
        (f"{AGGREGATE}return replies[0].content['arrays'], None", "changes the aggregation"),
        (
            f"{AGGREGATE}return strategy.FedAvg.aggregate_train(self, number, replies)",
            "changes the agg",
        ),
        (f"{AGGREGATE}return {MEAN} if number != 5 else (None, None)", "changes the aggregation"),
        (
            f"{AGGREGATE}replies = [it for it in replies if it.content['metrics']['loss'] < 5000]\n"
            f"        return {MEAN}",
            "changes the aggregation",
        ),
        (
            f"{AGGREGATE}for it in replies: it.content['metrics']['num-examples'] = 1\n"
            f"        return {MEAN}",
            "changes the aggregation",
        ),
        (f"{CONFIGURE}self.eta /= 2\n        return {SEND}", "changes the options of FedAdam"),
        (f"{CONFIGURE}self.m_t = None\n        return {SEND}", "uses the m_t of FedAdam"),
        (f"{CONFIGURE}return {SEND}[:2]", "does not ask each site once in round 1"),
        (f"{CONFIGURE}return {SEND} if number < 4 else []", "each site once in round 4"),
        (f"{CONFIGURE}del arrays['batches']\n        return {SEND}", "other things than the joint"),
        (f"{CONFIGURE}return self.missing", "fails on made-up replies with AttributeError"),
        (
            f"{CONFIGURE}config['lr'] = float(self.best > 0.5)\n        return {SEND}\n"
            "    def aggregate_evaluate(self, number, replies):\n"
            "        self.best = super().aggregate_evaluate(number, replies)['dice']",
            "configure_train, whose configs depend on results",
        ),
        ("_check_and_log_replies(self): pass", "_check_and_log_replies, which changes"),
    ],
)
def test_a_subclass_that_trains_otherwise_is_refused_by_name(tmp_path, method, words):
    with pytest.raises(Invalid, match=f"flower_unsupported: .*Mine.*{words}"):
        settle(tmp_path, subclass(method, "FedAdam"))


def test_a_subclass_that_waits_for_more_nodes_is_refused(tmp_path):
    with pytest.raises(Invalid, match=r"flower_unsupported: .* more than the 3 sites"):
        settle(tmp_path, subclass(f"{CONFIGURE}while len(grid.get_node_ids()) < 9: pass"))


def test_a_start_that_wraps_that_of_flower_runs(tmp_path):
    method = "start(self, *given, train_config):\n        "
    method += "return super().start(*given, train_config=ConfigRecord({'lr': 7}))"
    settings, train, _ = settle(tmp_path, subclass(method))
    assert (settings.unused, train) == ((), [{"lr": 7}] * 6)


@pytest.mark.parametrize(
    ("added", "words"),
    [
        ("self.best = agg_train_metrics; open('saved', 'w').write(str(arrays))", ""),
        ("if agg_train_metrics['loss'] < 1: break", "differs from Flower's at `if .* break`"),
        ("train_config['lr'] /= 2", r"at `.*train_config\['lr'\] /= 2`"),
        ("self.tune(train_config)", r"self.tune\(train_config\)"),
        ("agg_arrays = self.clip(agg_arrays)", "agg_arrays = self.clip"),
        ("self.factor = agg_train_metrics['loss']", "sets self.factor for the rounds"),
    ],
)
def test_an_own_loop_is_read_and_not_run(tmp_path, added, words):
    old = "            if agg_arrays is not None:\n"
    code = MESSAGES + OWN_LOOP.format(old=old, new=f"            {added}\n{old}")
    if words:
        with pytest.raises(Invalid, match=f"flower_unsupported: .*Mine.start, .*{words}"):
            settle(tmp_path, code)
        return
    settings, train, _ = settle(tmp_path, code, 2)
    assert (settings.unused, train) == (("start",), [{"lr": 0.25}, {"lr": 0.125}])
    assert not (tmp_path / "saved").exists()


def test_a_subclass_of_the_old_api_may_save_and_configure(tmp_path):
    method = """aggregate_fit(self, server_round, results, failures):
        mean, metrics = super().aggregate_fit(server_round, results, failures)
        np.savez(f"round-{server_round}", *parameters_to_ndarrays(mean))
        return mean, metrics
    def configure_evaluate(self, server_round, parameters, client_manager):
        return [(it, FitIns(parameters, {"n": server_round})) for it in client_manager.sample(3)]"""
    settings, train, evaluate = settle(tmp_path, NUMPY + OLD_SUBCLASS.format(method=method), 3)
    assert train == [{"lr": lr, "blob": b"\xff", "proximal_mu": 0.25} for lr in (1, 0.5, 0.5)]
    assert (settings.unused, evaluate) == (("aggregate_fit",), [{"n": 1}, {"n": 2}, {"n": 3}])
    assert not [*tmp_path.glob("round-*")]


@pytest.mark.parametrize(
    ("method", "words"),
    [
        ("aggregate_fit(self, n, results, _): return results[0][1].parameters, {}", "changes the"),
        (
            "configure_fit(self, server_round, parameters, client_manager):\n        return "
            "[(it, FitIns(parameters, {'id': it.cid})) for it in client_manager.sample(3)]",
            "different configs",
        ),
        ("configure_fit(self, client_manager, **_): return client_manager.sample(9)", "each site"),
        ("evaluate(self, *_): self.proximal_mu += 1", "sets self.proximal_mu"),
    ],
)
def test_a_subclass_of_the_old_api_that_trains_otherwise_is_refused(tmp_path, method, words):
    with pytest.raises(Invalid, match=f"flower_unsupported: Mine.*{words}"):
        settle(tmp_path, NUMPY + OLD_SUBCLASS.format(method=method))
