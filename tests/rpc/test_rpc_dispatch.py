"""What one message does before, between and after its calls; what is noted of each."""

import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from p2p_aios.errors import Corrupt, Invalid, Trait, Unavailable
from p2p_aios.ledger.query import NoParameters
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.rpc.jsonrpc.dispatch import (
    MESSAGE_S_MAX,
    OTHER,
    RATE_LIMITED_S,
    SUCCESS,
    TURN_S_MAX,
    CallDispatcher,
    write_json,
)
from p2p_aios.rpc.jsonrpc.registry import Service, method
from p2p_aios.rpc.methods import METHODS
from p2p_aios.rpc.methods.transaction import SubmitTransaction
from p2p_aios.solo.chain import Solo
from p2p_aios.units import Hash
from tests.rpc.test_rpc_methods import transfer

Prepared = Callable[[Service, Sequence[Any]], Awaitable[None]]


def call(name: str, params: Any = None, **more: Any) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "method": name, "params": params, "id": 1, **more}


def submission(raw: bytes) -> dict[str, Any]:
    return call("tx.submit", [raw.hex()])


def dispatcher(backend: Solo, is_authorized: bool = True) -> CallDispatcher:
    return CallDispatcher(Service(backend, backend.feed), METHODS, is_authorized)


async def answers(asked: CallDispatcher, *calls: Any) -> list[Any]:
    answer = await asked.answer(write_json(list(calls)))
    return [] if answer is None else list(json.loads(answer))


def pays(backend: Solo, count: int) -> list[bytes]:
    return [transfer(backend, nonce=nonce).raw for nonce in range(count)]


def watch(backend: Solo, monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """What the backend gets to submit: a tuple of what comes ahead, bytes of what comes alone."""
    seen: list[Any] = []
    submit_ahead, submit = backend.submit_ahead, backend.submit

    async def together(submissions: tuple[Submission, ...]) -> None:
        seen.append(tuple(each.raw for each in submissions))
        await submit_ahead(submissions)

    async def alone(raw: bytes, replaces: Hash | None = None) -> Hash:
        seen.append(raw)
        return await submit(raw, replaces)

    monkeypatch.setattr(backend, "submit_ahead", together)
    monkeypatch.setattr(backend, "submit", alone)
    return seen


async def test_transactions_of_a_message_go_together_before_any_is_asked_for(
    backend: Solo, monkeypatch: pytest.MonkeyPatch
) -> None:
    raws, seen = pays(backend, 3), watch(backend, monkeypatch)
    gift = call("supply.get")
    got = await answers(
        dispatcher(backend), submission(raws[0]), gift, submission(raws[1]), submission(raws[2])
    )
    assert all("result" in each for each in got)
    assert seen == [tuple(raws), *raws]


async def test_one_submission_and_those_refused_do_not_go_ahead(
    backend: Solo, monkeypatch: pytest.MonkeyPatch
) -> None:
    (raw,), seen = pays(backend, 1), watch(backend, monkeypatch)
    refused = call("tx.submit", ["not hex"])
    await answers(dispatcher(backend), submission(raw), refused, call("supply.get"))
    await answers(dispatcher(backend, is_authorized=False), submission(raw), submission(raw))
    assert seen == [raw]


@pytest.mark.parametrize(
    "fault", [Invalid("any", "x"), Unavailable("any", "x"), ZeroDivisionError(), None]
)
async def test_a_failed_preparation_changes_no_answer(
    backend: Solo, monkeypatch: pytest.MonkeyPatch, fault: Exception | None
) -> None:
    async def fail(_: tuple[Submission, ...]) -> None:
        if fault is not None:
            raise fault

    monkeypatch.setattr(backend, "submit_ahead", fail)
    raws = [*pays(backend, 2), b"no transaction"]
    got = await answers(dispatcher(backend), *(submission(raw) for raw in raws))
    codes = [each.get("error", {}).get("data", {}).get("code") for each in got]
    assert codes == [None, None, "cbor_malformed"]
    assert len(backend.waiting) == 2


async def test_a_refused_preparation_refuses_only_its_own_calls(backend, monkeypatch):
    async def refuse(_):
        return Unavailable("overloaded", "later")

    monkeypatch.setattr(backend, "submit_ahead", refuse)
    other = {"jsonrpc": "2.0", "id": 9, "method": "node.status"}
    got = await answers(dispatcher(backend), *map(submission, pays(backend, 2)), other)
    codes = [each.get("error", {}).get("data", {}).get("code") for each in got]
    assert codes == ["overloaded", "overloaded", None]
    assert not backend.waiting


async def test_a_disk_that_lies_while_preparing_is_not_passed_over(
    backend: Solo, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lie(_: tuple[Submission, ...]) -> None:
        raise Corrupt("trie_corrupt", "a node is gone")

    monkeypatch.setattr(backend, "submit_ahead", lie)
    with pytest.raises(Corrupt, match="trie_corrupt"):
        await answers(dispatcher(backend), *(submission(raw) for raw in pays(backend, 2)))


async def test_a_preparation_that_never_ends_costs_the_message_only(
    autojump_clock: MockClock, backend: Solo, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hang(_: tuple[Submission, ...]) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(backend, "submit_ahead", hang)
    begun_s = autojump_clock.current_time()
    got = await answers(dispatcher(backend), *(submission(raw) for raw in pays(backend, 2)))
    assert [each["error"]["data"]["code"] for each in got] == ["deadline_exceeded"] * 2
    assert autojump_clock.current_time() - begun_s == pytest.approx(MESSAGE_S_MAX)


async def test_parameters_reach_the_hook_as_the_handlers_see_them(backend: Solo) -> None:
    seen: list[Any] = []

    async def prepare(_: Service, asked: Sequence[Any]) -> None:
        seen.extend(asked)

    methods = {**METHODS, "tx.submit": replace(METHODS["tx.submit"], prepare=prepare)}
    raws = pays(backend, 2)
    await answers(replace(dispatcher(backend), methods=methods), *(submission(raw) for raw in raws))
    assert seen == [SubmitTransaction(raw) for raw in raws]


async def test_every_outcome_is_noted_under_a_bounded_name(
    backend: Solo, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: Any) -> Any:
        raise ZeroDivisionError

    monkeypatch.setattr(backend, "read", fail)
    asked = dispatcher(backend, is_authorized=False)
    unknown = [call(f"no.such.{number}") for number in range(5)]
    silent = {"jsonrpc": "2.0", "method": "node.status"}
    await answers(
        asked, call("node.status"), call("node.status", [1]), call("supply.get"), silent,
        submission(b""), 7, *unknown,
    )  # fmt: skip
    await asked.answer(b"not json")
    await asked.answer(b"[]")
    assert asked.meter.calls == {
        ("node.status", SUCCESS): 2,
        ("node.status", "params_invalid"): 1,
        ("supply.get", "internal_error"): 1,
        ("tx.submit", "unauthorized"): 1,
        (OTHER, "request_malformed"): 2,
        (OTHER, "unknown_method"): 5,
        (OTHER, "json_malformed"): 1,
    }
    assert asked.meter.seconds["node.status"] > 0
    assert set(asked.meter.seconds) == {"node.status", "supply.get", "tx.submit", OTHER}


async def test_a_batch_of_heavy_calls_lets_others_run_between(backend: Solo) -> None:
    turns: list[int] = []
    done = 0

    @method("heavy", NoParameters, bool)
    async def heavy(_: Service, __: NoParameters) -> bool:
        """Computes and never waits."""
        nonlocal done
        until = trio.current_time() + 2 * TURN_S_MAX
        while trio.current_time() < until:
            pass
        done += 1
        return True

    async def watch() -> None:
        while True:
            turns.append(done)
            await trio.lowlevel.checkpoint()

    asked = replace(dispatcher(backend), methods={"heavy": heavy})
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        await answers(asked, *[call("heavy")] * 8)
        nursery.cancel_scope.cancel()
    # Within one pass of the loop either task may come first.
    assert max(after - before for before, after in pairwise(turns)) <= 2


async def test_who_asks_too_much_is_told_late(backend: Solo, autojump_clock: MockClock) -> None:
    def refuse(_: int) -> None:
        raise Unavailable("rate_limited", "wait", Trait.AGAIN)

    begun_s = autojump_clock.current_time()
    asked = replace(dispatcher(backend), charge=refuse)
    answer = json.loads(await asked.answer(write_json(call("supply.get"))) or b"")
    assert answer["error"]["data"]["code"] == "rate_limited"
    assert autojump_clock.current_time() - begun_s == pytest.approx(RATE_LIMITED_S)


async def test_an_id_that_json_cannot_say_is_refused(backend: Solo) -> None:
    answer = await dispatcher(backend).answer(b'{"jsonrpc":"2.0","id":1e999,"method":"supply.get"}')
    read = json.loads(answer or b"")
    assert (read["id"], read["error"]["data"]["code"]) == (None, "request_malformed")


async def test_large_messages_and_answers_are_charged_for(backend: Solo) -> None:
    charged: list[int] = []
    asked = replace(dispatcher(backend), charge_afterwards=charged.append)
    await asked.answer(write_json(call("supply.get")))
    await asked.answer(write_json(call("no" * 10_000)))
    await asked.answer(write_json([call("chain.genesis")] * 40))
    assert charged[0] == 0
    assert charged[1] == 4
    assert charged[2] > 4
