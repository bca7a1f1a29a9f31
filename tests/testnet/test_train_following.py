"""The user of `aios testnet train` owns the contributors, and so learns why one did not train."""

from types import SimpleNamespace

from compute.contributor.rounds import _decline
from p2p_aios.errors import Invalid
from testnet.trials.training import TrainingFollower


def test_a_cause_that_the_chain_is_not_told_comes_from_the_log(tmp_path, caplog):
    fault = Invalid("training_diverged", "use a lower learning rate")
    declined = _decline(SimpleNamespace(task=bytes(32), round=0), fault)
    assert "diverged" not in repr(declined)
    log, worker = tmp_path / "worker-0.log", bytes(20)
    log.write_text(caplog.text)
    follower = TrainingFollower({worker: "a.csv"}, {worker: log}, print)
    seat = SimpleNamespace(worker=worker, refusal=declined.refusal, reason="seat_declined")
    assert follower._causes(SimpleNamespace(seats=[seat])) == [f"a.csv: {fault}"]
