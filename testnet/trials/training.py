"""A training from the start of its network, through its rounds, to the model.

Whatever ends it, the best model so far is saved, and then the network stops.
"""

import asyncio
import tempfile
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import trio

from compute.contributor.refusals import LOGGED, NEUTRAL
from compute.export.api import TrainedModel
from compute.export.chain_api import describe_outcome, outcome_figures
from compute.export.descriptions import (
    REASONS,
    ending_text,
    figure_text,
    mean_loss,
    metric_values,
    metrics_text,
    refusal_text,
)
from compute.export.manifest import with_warnings
from compute.export.scoring import add_score, score_table
from compute.fairness.words import describe_gaps, report_round
from compute.features.document import FeaturesDocument
from compute.sdk.following import closed_rounds
from compute.sdk.learning import TaskDraft, share_accepting, submit_task
from compute.sdk.models import ChainModel, export_model, prove_model
from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.learning.queries import RoundView, SeatView
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk import Client
from p2p_aios.system.background import run_blocking, run_in_asyncio
from p2p_aios.system.terminal import escape, join_lines
from p2p_aios.types.learning import CancelTask, SubmitTask, TaskId
from p2p_aios.types.model import pretrained_of
from p2p_aios.units import Address
from testnet.ensemble.logs import tail
from testnet.folder.layout import invite, layout_at, page_of
from testnet.network import LocalNetwork, NetworkSpec, addresses_of, open_local_network
from testnet.trials.network import (
    describe_kept,
    note,
    watch_processes,
)
from testnet.trials.preparation import PreparedTraining, prepare_training
from testnet.trials.request import TrainingRequest
from testnet.trials.training_network import create_network, local_task

FINAL_S_MAX: Final = 120.0
ACCEPTED_S: Final = 0.2
VOIDED_MAX: Final = 2
"""After so many rounds in a row without a model, the next one would fail in the same way."""
CAUSE_LINES: Final = 500
"""A traceback can follow the cause in a contributor's log."""


def train_blocking(request: TrainingRequest, tell: ProgressListener) -> TrainedModel:
    """Train, for callers without Trio. Raises as `prepare_training` and `run_training`."""
    return run_blocking(partial(run_training, prepare_training(request, tell), tell))


async def train_in_asyncio(request: TrainingRequest, tell: ProgressListener) -> TrainedModel:
    """As `train_blocking`, but the event loop goes on."""
    prepared = await asyncio.to_thread(prepare_training, request, tell)
    return await run_in_asyncio(partial(run_training, prepared, tell))


async def run_training(
    prepared: PreparedTraining, tell: ProgressListener, interruption: trio.CancelScope
) -> TrainedModel | None:
    """The best model. None only if `interruption` was cancelled before there was one.

    Raises Invalid(`training_failed`), and as `open_local_network` and `export_model`.
    """
    keep, begun_s = prepared.request.keep, trio.current_time()
    create = partial(create_network, prepared=prepared)
    spec = NetworkSpec(create, keep, is_kept=keep is not None, purpose="train")
    tell(ProgressEvent("choice", f"validators: {prepared.request.validators} (--validators)"))
    tell(note("starting the network"))
    run = model = None
    async with AsyncExitStack() as stack:  # The network outlasts an interruption.
        with interruption:
            opening = open_local_network(spec, lambda text: tell(note(text)))
            network = await stack.enter_async_context(opening)
            run, plan = TrainingRun(prepared, network, tell), network.plan
            ready_s = round(trio.current_time() - begun_s, 1)
            figures = {"seconds": ready_s, "explorer": page_of(plan)}
            tell(ProgressEvent("ready", f"ready after {ready_s:.0f} s; {invite(plan)}", figures))
            try:
                await run.train()
            except Exception:
                with suppress(AiosError):  # the first error says more
                    await run.save()
                raise
        if run is not None:
            if interruption.cancelled_caught and run.task is not None:
                with suppress(AiosError):  # it may have ended by itself
                    await run.client.send(run.key, CancelTask(run.task))
            model = await run.save()
    if keep is not None:
        tell(describe_kept(layout_at(keep)))
    if model is not None and prepared.test is not None:
        await trio.to_thread.run_sync(_score_all, prepared, model, tell, interruption)
    return model


class _Stopped(Exception):
    pass


def _score_all(
    prepared: PreparedTraining,
    model: TrainedModel,
    tell: ProgressListener,
    interruption: trio.CancelScope,
) -> None:
    """Fine-tunings and recommendations use few test rows in a round. The card gets this, too."""

    def go_on(_: float) -> None:
        if interruption.cancel_called:
            raise _Stopped

    with suppress(_Stopped):
        go_on(0)
        tell(note("scoring the model on all test rows"))
        scored = score_table(model, prepared.test, go_on)
        text = f"on all {scored.rows:,} test rows: {scored.text}"
        tell(ProgressEvent("score", text, scored.figures))
        if prepared.request.out is not None:
            add_score(prepared.request.out, scored)


class TrainingRun:
    def __init__(
        self, prepared: PreparedTraining, network: LocalNetwork, tell: ProgressListener
    ) -> None:
        layout, plan = network.layout, network.plan
        self.prepared, self.layout = prepared, layout
        self.client, self.key = network.client, network.key
        self.task: TaskId | None = None
        names = [str(part.path) for part in prepared.parts]
        if len(set(names)) < len(names):
            names = [f"{name} ({number})" for number, name in enumerate(names, start=1)]
        addresses = addresses_of(layout, plan)
        logs = (layout.log(worker.name) for worker in plan.workers)
        self.follower = TrainingFollower(
            dict(zip(addresses, names, strict=True)),
            dict(zip(addresses, logs, strict=True)),
            tell,
            features=prepared.planned.features,
        )

    async def train(self) -> None:
        task = local_task(self.prepared, tuple(self.follower.names))
        draft = TaskDraft(task, self.prepared.planned.uploads)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch_processes, self.layout)
            with trio.move_on_after(FINAL_S_MAX):
                while await share_accepting(self.client, task) < 1:
                    await trio.sleep(ACCEPTED_S)
            self.task = await submit_task(self.client, self.key, draft, timeout_s=FINAL_S_MAX)
            if pretrained_of(task.model) is not None:
                self.follower.tell(note("the first round takes longest: it reads all texts"))
            if self.prepared.request.out is not None:
                # ONNX and Matplotlib take a second to load, and the rounds leave time for it.
                for module in ("onnx", "compute.export.figures"):
                    nursery.start_soon(trio.to_thread.run_sync, import_module, module)
            await self.follower.follow(self.client, self.task)
            nursery.cancel_scope.cancel()

    async def save(self) -> TrainedModel | None:
        """None if no round has a model."""
        if self.task is None or not any(view.score for view in self.follower.rounds):
            return None
        request = self.prepared.request
        if request.out is None:
            found = await prove_model(self.client, self.task, allow_modules=request.code)
            doubts = self.prepared.planned.content.doubts
            found = replace(found, manifest=with_warnings(found.manifest, doubts))
        else:
            found = await self._write(self.task, request.out)
        model, names = await found.fetch(self.client), self.follower.names
        review = await found.review(self.client, model)
        self.follower.tell(ProgressEvent("review", join_lines(*describe_outcome(review, names))))
        for warning in review.warnings(names):
            self.follower.tell(note(f"warning: {warning}"))
        best = next(v for v in found.proven.rounds if v.round == found.manifest.best.round)
        where = "" if request.out is None else f"; saved in {request.out}"
        result, measured = self.follower.describe(best)
        is_start = found.manifest.best.cid == self.prepared.planned.task.base
        text = f"best model: {'the start' if is_start else f'round {best.round}'}, {result}{where}"
        figures = {
            "folder": request.out and str(request.out),
            "task": self.task.hex(),
            "rounds": len(found.proven.rounds),
            "best_round": best.round,
            "guarantee": (kept := found.manifest.guarantee) and schema.to_json(kept),
            "masking": (masks := found.manifest.masking) and schema.to_json(masks),
            "start_kept": is_start,
            **measured,
            **outcome_figures(review, names),
        }
        self.follower.tell(ProgressEvent("model", text, figures))
        return model

    async def _write(self, task: TaskId, folder: Path) -> ChainModel:
        """The chain will be gone. So if the folder has become unusable, another one is taken."""
        request = self.prepared.request
        save = partial(
            export_model,
            self.client,
            task,
            with_rounds=request.with_rounds,
            allow_modules=request.code,
            warnings=self.prepared.planned.content.doubts,
        )
        try:
            return await save(folder, may_replace=request.may_replace)
        except AiosError:
            spare = Path(tempfile.mkdtemp(prefix="aios-model-"))
            with suppress(AiosError):
                await save(spare)
                self.follower.tell(note(f"the model is saved in {spare} instead of {folder}"))
            with suppress(OSError):
                spare.rmdir()
            raise


@dataclass(slots=True)
class TrainingFollower:
    names: Mapping[Address, str]
    """What the user calls each contributor."""
    logs: Mapping[Address, Path]
    tell: ProgressListener
    rounds: list[RoundView] = field(default_factory=list)
    """Those that are closed."""
    spec: SubmitTask | None = None
    features: FeaturesDocument | None = None

    def describe(self, view: RoundView) -> tuple[str, dict[str, Any]]:
        """The results of a round, for people and for programs."""
        text = metrics_text(view.metrics, self.features) if view.score else "no new model"
        loss = None if view.score is None else mean_loss(view.score)
        figures: dict[str, Any] = {"metrics": metric_values(view.metrics), "loss": loss}
        if loss is not None and "loss" not in figures["metrics"]:
            text += f", loss {figure_text('loss', loss)}"
        if report := self.spec and report_round(self.spec, view.tallies):
            return f"{text}, {describe_gaps(report)}", figures | {
                "fairness": schema.to_json(report)
            }
        return text, figures

    async def follow(self, client: Client, task: TaskId) -> None:
        """Return when the task has ended. Raises Invalid(`training_failed`) with the causes."""
        voided, self.spec = 0, (await client.task(task)).specification
        async with closed_rounds(client, task) as closing:
            async for view in closing:
                self.rounds.append(view)
                self.tell(self._news_of(view))
                voided = 0 if view.score else voided + 1
                if voided == VOIDED_MAX:
                    break
        ending = ending_text(await client.task(task))
        if not self.rounds or self.rounds[-1].score is None:
            causes = self._causes(self.rounds[-1]) if self.rounds else [ending]
            raise Invalid("training_failed", f"the training cannot go on: {'; '.join(causes)}")
        if ending:
            self.tell(note(f"stopped: {ending}"))

    def _news_of(self, view: RoundView) -> ProgressEvent:
        result, measured = self.describe(view)
        causes = () if view.score else self._causes(view)
        text = join_lines(f"round {view.round}: {result}", *(f"  {cause}" for cause in causes))
        seats = [
            {
                "contributor": self.names[seat.worker],
                "reason": seat.reason,
                "refusal": seat.refusal and refusal_text(seat.refusal),
            }
            for seat in view.seats
        ]
        figures = {"round": view.round, **measured, "code": view.code}
        return ProgressEvent("round", text, {**figures, "seats": seats})

    def _causes(self, view: RoundView) -> list[str]:
        """Why a round has no model."""
        causes = [
            f"{escape(self.names[seat.worker])}: {cause}"
            for seat in view.seats
            if (cause := self._private_cause(seat) or _fault_of(seat))
        ]
        return causes or [REASONS.get(view.code or "", str(view.code))]

    def _private_cause(self, seat: SeatView) -> str | None:
        """What the chain is not told, because it depends on the rows. Here, they are the user's."""
        if seat.refusal != NEUTRAL:
            return None
        lines = [line for line in tail(self.logs[seat.worker], CAUSE_LINES) if LOGGED in line]
        return escape(lines[-1].partition(LOGGED)[2]) if lines else None


def _fault_of(seat: SeatView) -> str | None:
    if seat.refusal is not None:
        return refusal_text(seat.refusal)
    is_at_fault = seat.reason is not None and seat.reason.startswith("update_")
    return REASONS.get(str(seat.reason), seat.reason) if is_at_fault else None
