"""Finds the tasks that could use a site's data, asks its owner, and tells the chain the answers."""

import logging
from dataclasses import replace
from functools import lru_cache, partial
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.approval.desk import RequestState
from compute.contributor.approval.parties import RequestCircle, prove_circle
from compute.contributor.approval.request import TASK_REQUEST, SiteRequest, UsedData
from compute.contributor.approval.task_gate import TaskGate
from compute.contributor.refusals import NEUTRAL, refusal_for
from compute.contributor.signatures import check_task_signed, check_task_terms
from compute.contributor.standalone.errands import Errand, NodeVisit
from compute.contributor.standalone.inputs import FINDING_S
from compute.privacy.budget import is_meaningful
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import WORKERS
from p2p_aios.ledger.learning.approvals import TASK_APPROVALS, TASK_DECISIONS
from p2p_aios.ledger.learning.records import TASK_INDEX, TASKS, LearningTask, TaskStatus
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.ledger.membership.records import PRIVATE
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.learning import DecideTask, SeatRefusal, TaskId
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, count_parameters
from p2p_aios.types.privacy import cost_of, guarantee_of
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import FIXED_ONE, ZERO_HASH

UNREADABLE_S: Final = 30.0
"""Time until a table that could not be used is read again."""
UNSERVED: Final = SeatRefusal(NEUTRAL.code, "its table cannot serve this task", is_final=True)
"""It tells something about the rows, so it needs an approval."""
ANY_MASKS: Final = "It names no sites, so the submitter could hold all other masks."
NOT_PRIVATE: Final = "It has neither masks nor an ε that protects rows."
ONLY_PARTNERS: Final = (
    "The task names no sites. An update leaves only if each other site of its group is a "
    "--partner. If a round puts anybody else there, this site declines the rest of the task."
)
_guarantee_of: Final = lru_cache(guarantee_of)

log = logging.getLogger(__name__)


class TaskRequests:
    """The tasks of one site. It outlives the change to another node."""

    def __init__(self, agent: Agent, gate: TaskGate) -> None:
        self._agent, self._gate = agent, gate
        self.ready = trio.Event()
        """Set when the site knows for whom it can register."""
        self._errands: dict[TaskId, Errand] = {}
        self._unclosed = {
            filed.request.work
            for filed in gate.desk.list_requests()
            if filed.is_open and filed.request.kind == TASK_REQUEST
        }

    async def attend(self, visit: NodeVisit) -> None:
        """Ends only by raising the reason to leave this node, such as `require_chapter`'s."""
        with visit.contact.patiently():
            await require_chapter(visit.client, "learning", 3, "the approval of tasks")
        self._gate.is_private = (await visit.watch.prove(PRIVATE)).record is not None
        self.ready.set()
        async with trio.open_nursery() as nursery:
            for errand in self._errands.values():
                nursery.start_soon(errand.run, visit)
            await Errand("the list of tasks", partial(self._look, nursery), is_free=False).run(
                visit
            )

    async def _look(self, nursery: trio.Nursery, visit: NodeVisit) -> None:
        index = (await visit.watch.prove(TASK_INDEX)).record
        ids = {due.id for due in index.open} if index else set()
        new = ids - self._errands.keys()
        worker = (await visit.watch.prove(WORKERS, self._agent.address)).record if new else None
        for id in new:
            with visit.contact.patiently():
                task = await visit.orders.read_once(TASKS, id)
            is_fit = task and worker and not obstacle_of(worker, task.submitter, task.spec)
            if task and is_fit and task.version >= 3:
                find_due = RequestedTask(self._agent, self._gate, task).find_due
                self._errands[id] = Errand(f"task {id.hex()[:16]}", find_due, is_free=False)
                self._unclosed.add(id)
                nursery.start_soon(self._errands[id].run, visit)
        for id in self._unclosed - ids:
            # That the index does not list it is not enough: the node may be behind.
            task = (await visit.watch.prove(TASKS, id)).record
            if task is not None and task.status is TaskStatus.FINISHED:
                if errand := self._errands.pop(id, None):
                    errand.end()
                self._gate.desk.close(id)
                self._gate.signed.pop(id, None)
                self._gate.paused.discard(id)
                self._unclosed.remove(id)


class RequestedTask:
    """Keeps the site's decision on the chain equal to that of its owner."""

    def __init__(self, agent: Agent, gate: TaskGate, task: LearningTask) -> None:
        self._agent, self._gate, self._task = agent, gate, task
        self._circle: RequestCircle | None = None
        self._features: bytes | None = None
        self._purpose = ""
        self._reads_at_s = 0.0

    async def find_due(self, visit: NodeVisit) -> DecideTask | None:
        id, site, paused = self._task.id, self._agent.address, self._gate.paused
        approvals = (await visit.watch.prove(TASK_APPROVALS, id)).record
        is_listed = approvals is not None and site in approvals.sites
        (paused.discard if is_listed else paused.add)(id)
        told = None if is_listed else (await visit.watch.prove(TASK_DECISIONS, id + site)).record
        if told and told.refusal and told.refusal.is_final:
            self._gate.desk.close(id)
            await trio.sleep_forever()
        self._circle = self._circle or await self._fetch(visit)
        refusal = await self._decide(self._circle)
        is_news = not is_listed if refusal is None else is_listed or refusal.is_final
        if not is_news:
            return None
        task = (await visit.watch.prove(TASKS, id)).record
        if task is None or task.status is TaskStatus.FINISHED:
            return None
        self._agent.log.note_submitter(id, self._task.submitter)
        if filed := self._gate.desk.latest(id):
            self._agent.log.note_data(id, None, filed.request.data)
        return DecideTask(id, refusal)

    async def _fetch(self, visit: NodeVisit) -> RequestCircle:
        task, chain_id = self._task, self._agent.chain_id
        with visit.contact.patiently(FINDING_S, DOCUMENT_BYTES_MAX):
            self._purpose = await check_task_signed(visit.client, chain_id, task.id, task)
            if task.spec.features is not None:
                self._features = await visit.client.get_blob(task.spec.features, DOCUMENT_BYTES_MAX)
        named = [contributor.address for contributor in task.spec.contributors]
        return await prove_circle(visit.watch, task.submitter, named)

    async def _decide(self, circle: RequestCircle) -> SeatRefusal | None:
        """Nobody is asked about what the owner's limits or the table's columns rule out."""
        agent, gate, task = self._agent, self._gate, self._task
        try:
            gate.desk.check_not_rejected(task.id)
            filed = gate.desk.latest(task.id)
            if filed and filed.decisions and filed.request.data.version == ZERO_HASH:
                return UNSERVED
            if trio.current_time() < self._reads_at_s:
                return NEUTRAL
            agent.check_submitter(task.submitter, is_task=True)
            check_task_terms(task.spec)
            agent.consent.check_partners(agent.address, task.spec)
            if shares_noise(task.spec):
                agent.consent.check_sharing(agent.address, task.spec)
            request = self._describe(circle, await agent.used_data(task.spec.table, self._features))
        except Invalid as fault:
            log.warning("takes no part in task %s, because of %s", task.id.hex()[:16], fault)
            if (refusal := refusal_for(fault)).is_final:
                return refusal
            if gate.desk.latest(task.id) is None:
                # The cause may lie in the rows, so only the owner hears of it.
                request = self._describe(circle, UsedData(task.spec.table, ZERO_HASH, (), 0))
                why = "The site cannot train, so an approval declines the task, too. To take part, "
                why += f"mend this and wait for a new request: {fault.message}"
                gate.desk.consider(replace(request, concerns=why))
            self._reads_at_s = trio.current_time() + UNREADABLE_S
            return NEUTRAL
        gate.signed[task.id] = task.spec, request
        return None if gate.desk.consider(request) is RequestState.APPROVED else NEUTRAL

    def _describe(self, circle: RequestCircle, data: UsedData) -> SiteRequest:
        agent, spec = self._agent, self._task.spec
        protection, guarantee = spec.protection or agent.protection, spec.guarantee
        is_strict = guarantee is not None or agent.table(spec.table).trainer.is_strict(None)
        if guarantee is None and is_strict:
            guarantee = _guarantee_of(cost_of(protection, spec.rounds * spec.plan.epochs))
        question = f"Train a model ({spec.model.kind.name.lower()}) for the first of these columns."
        if groups := ", ".join(column.name for column in columns_of(spec.fairness)):
            question += f" Sensitive columns: {groups}."
        update, seen = "update", "each update of this site"
        if (masks := spec.masking) is not None:
            update = "masked update"
            seen = f"sums over at least {masks.threshold} sites"
            seen += f" (masks and noise withstand {masks.colluders} colluding among them)"
        names_nobody = masks is not None and not spec.contributors
        has_partners = bool(agent.consent.partners)
        leaves = (
            f"One {update} of {count_parameters(spec.model):,} model weights in each round. "
            f"Rounds: at most {spec.rounds}. Clip {protection.clip / FIXED_ONE:g}, noise "
            f"{protection.noise / FIXED_ONE:g}."
        )
        if not protection.noise:
            leaves += " Without noise, this table can never get a privacy budget afterwards."
        if is_strict:
            leaves += " Also how much of its privacy budget the table has spent."
        if not is_meaningful(guarantee):
            leaves += " The updates may reveal single rows."
        if names_nobody and has_partners:
            leaves += f" {ONLY_PARTNERS}"
        concerns = ANY_MASKS if names_nobody and not has_partners else ""
        if not agent.consent.accepts_terms(spec) and agent.table(spec.table).budget.limit is None:
            concerns = NOT_PRIVATE  # So no standing rule approves it.
        return SiteRequest(
            agent.chain_id,
            agent.address,
            self._task.id,
            TASK_REQUEST,
            circle.submitter,
            self._purpose,
            circle.sites,
            data,
            question,
            leaves=leaves,
            readers=f"{circle.audience.capitalize()} can read {seen}, the model, and the task's "
            f"test rows. {circle.standing if circle.sites else 'The submitter may be a site.'}",
            is_masked=masks is not None,
            guarantee=guarantee,
            policies=spec.policies.contracts if spec.policies else (),
            concerns=concerns,
        )
