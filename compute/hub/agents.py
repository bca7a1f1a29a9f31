"""An agent of a hub: from the arguments of a call to its signed answers, in every protocol."""

import secrets
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, cast

import trio

from compute.answers.api import (
    WRITING,
    EngineStep,
    describe_narrowings,
    kind_of,
    require_skill,
    schemas_of,
    tools,
    without_offer,
)
from compute.answers.receipts import (
    AnswerReceipt,
    hash_steps,
    input_limit,
    sign_claim,
)
from compute.answers.skills import SEED, Json, ModelSkill, canonical, encode_input, read_number
from compute.export.descriptions import full_name, metrics_of
from compute.hub.acting.loop import ToolLoop, refuse_callers_tools
from compute.hub.acting.toolbox import Toolbox
from compute.hub.batching import Batcher, OnPiece, naming_input
from compute.hub.cashier import Cashier
from compute.hub.served import ServedModel
from compute.hub.uploads import describe_image, too_large, with_pixels
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait, Unavailable, require
from p2p_aios.ledger.agents.records import AgentRecord
from p2p_aios.ledger.agents.registry import check_serving
from p2p_aios.types.answers import (
    ANSWER_VERSION,
    AnswerClaim,
    ModelQuestion,
    Skill,
)
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.units import Amount, Height

if TYPE_CHECKING:
    from compute.answers.chat import ChatSkill

THRESHOLD: Final = 0.6
"""With a lower probability of the likeliest class, an agent abstains. A model with a decision
threshold never does: it would abstain from the very cases that it is meant to find."""
INPUTS_AT_ONCE: Final = 16
"""After reading or signing so many, a call lets the others run."""
READERS_MAX: Final = 2
"""Threads in which an agent reads schemas and tools. Its engines never wait for them."""


@dataclass(frozen=True, slots=True)
class HubAnswer:
    output: Json
    receipt: Json
    fairness: Json | None
    odd_values: tuple[Json, ...] = ()
    has_unused_tools: bool = False
    schema_narrowed: str = ""

    @property
    def remarks(self) -> Json:
        remarks = {
            "fairness": self.fairness,
            "odd_values": list(self.odd_values),
            "tools_unused": tools.UNUSED if self.has_unused_tools else None,
            "schema_narrowed": self.schema_narrowed,
        }
        return {name: remark for name, remark in remarks.items() if remark}

    @property
    def extras(self) -> Json:
        """What goes beside the output."""
        return {"receipt": self.receipt} | self.remarks

    @property
    def json_text(self) -> str:
        """The output with its odd values, because many clients pass on nothing but the text."""
        odd = {"odd_values": list(self.odd_values)} if self.odd_values else {}
        return canonical(self.output | odd).decode()


@dataclass(slots=True)
class CallPayment:
    """What a call brings along, and what it is told: x402's `PaymentPayload` and its response."""

    payload: Json | None = None
    response: Json | None = None
    caller: bytes | None = field(default=None, repr=False)
    """What the hub keeps of a call is only for the same caller."""
    check_answer: Callable[[HubAnswer], object] = lambda _: None
    """If it raises Invalid, the question counts as refused: it is neither charged nor kept."""
    on_answers: Callable[["CallPayment", list[HubAnswer]], None] | None = None
    upload: bytes = field(default=b"", repr=False)
    """What `lift_upload` has taken out of the body."""
    depth: int = 0
    """Through how many agents the call has come, each using the next as a tool."""
    is_covered: bool = False
    """Whether another agent of this hub makes it, whose caller has paid."""
    on_thought: OnPiece | None = None
    """Gets the pieces of a chat's thought, which come before those of its text."""


@dataclass(eq=False)
class HubAgent:
    name: str
    key: KeyPair = field(repr=False)
    """It signs the receipts."""
    served: ServedModel
    threshold: float = THRESHOLD
    entry: AgentRecord | None = None
    channel: str | None = None
    cashier: Cashier | None = None
    is_withdrawn: bool = False
    """Whether the DAO has left its channel without a model."""
    is_cut_off: bool = False
    """Whether the last attempt to read its entry has failed."""
    undisputable: str | None = None
    """With a bond: why its chain cannot judge its answers. Until it can, it signs none."""
    input_bytes_max: int | None = None
    """With a bond, no more than fits a dispute on its chain."""
    toolbox: Toolbox | None = None
    """The tools that it uses itself in a chat."""
    _readers: trio.CapacityLimiter = field(
        default_factory=lambda: trio.CapacityLimiter(READERS_MAX), init=False, repr=False
    )

    def check_healthy(self) -> None:
        """Raises as `check_ready`, and Unavailable(`node_unreachable`) if it cannot be paid."""
        self.check_ready()
        if self.cashier is not None and self.is_cut_off:
            raise Unavailable("node_unreachable", "the hub cannot read deposits", Trait.AGAIN)

    def check_ready(self) -> None:
        """Raises Invalid: `agent_ended`, `answer_undisputable`; Unavailable(`agent_modelless`)."""
        if self.entry is not None:
            check_serving(self.entry)
        if self.undisputable is not None:
            raise Invalid("answer_undisputable", self.undisputable)
        if self.is_withdrawn:
            why = f"the DAO's channel {self.channel} has no model now"
            raise Unavailable("agent_modelless", why, Trait.AGAIN)

    def skill(self, skill: Skill | None = None) -> ModelSkill:
        """By default, the one for plain messages. Raises Invalid(`skill_missing`)."""
        served = self.served
        return served.first_skill if skill is None else require_skill(served.skills, skill)

    async def read(self, skill: ModelSkill, given: Json) -> Json:
        """`ModelSkill.read`, in a thread if it compiles a grammar or runs a tokenizer."""
        if (tokenize := getattr(skill, "tokenize", None)) and given.keys() & {"text", "query"}:
            given = await trio.to_thread.run_sync(tokenize, given, limiter=self._readers)
        if skill.skill is Skill.CHAT and given.keys() & {"schema", "tools"}:
            return await trio.to_thread.run_sync(skill.read, given, limiter=self._readers)
        read = skill.read(given)
        if check_times := getattr(skill, "check_times", None):
            check_times(read)
        return read

    def encode(self, read: Json) -> bytes:
        """Encode the input of a question. Raises as `encode_input`."""
        return encode_input(read, self.input_bytes_max or input_limit(self.served.arithmetic))

    async def ask(
        self,
        skill: Skill,
        inputs: Sequence[Json],
        payment: CallPayment,
        on_piece: OnPiece | None = None,
    ) -> list[HubAnswer]:
        """One call. It stays with the model that it has begun with.

        Raises Invalid(`unsupported_parameter`), and as `check_ready`, `ModelSkill.read`,
        `Cashier.charging` and `Batcher.answer`.
        """
        self.check_ready()
        served, own = self.served, self.skill(skill)
        batcher, height = require(served.batcher, "a served model runs"), served.height
        read: list[Json] = []
        questions: list[ModelQuestion] = []
        if payment.upload and not served.image:
            raise too_large()
        if skill is Skill.CHAT and self.toolbox is not None:
            (chat,) = inputs
            with batcher.holding(1):
                return [await self._act(self.toolbox, batcher, chat, payment, on_piece)]

        async def read_all() -> None:
            for index, given in enumerate(inputs):
                with naming_input(index, len(inputs)):
                    if served.image:
                        read.append(
                            own.read(await with_pixels(served.image, given, payment.upload))
                        )
                    else:
                        read.append(await self.read(own, given))
                    questions.append(self._question(served, skill, given, read[-1]))
                if len(read) % INPUTS_AT_ONCE == 0:
                    await trio.lowlevel.checkpoint()

        with batcher.holding(len(inputs)):
            if not served.image:
                await read_all()
            async with self._charging(payment, len(inputs)):
                if served.image:  # To decode is work, too, which only a payer may cause.
                    await read_all()
                steps = await batcher.answer(
                    questions, on_piece, payment.caller, payment.on_thought
                )
                answers = []
                for given, input, asked, step in zip(inputs, read, questions, steps, strict=True):
                    receipt = self._sign(served, height, asked, input, step)
                    is_unused = skill is Skill.CHAT and tools.are_unused(given, input)
                    narrowed = await self._describe_narrowings(own, [receipt])
                    remarks = served.fairness, step.odd_values, is_unused, narrowed
                    answers.append(HubAnswer(receipt.output, receipt.to_json(), *remarks))
                    payment.check_answer(answers[-1])
                    if len(answers) % INPUTS_AT_ONCE == 0:
                        await trio.lowlevel.checkpoint()
        if payment.on_answers is not None:
            payment.on_answers(payment, answers)
        return answers

    def describe(self) -> Json:
        served, manifest, entry = self.served, self.served.manifest, self.entry
        rule = manifest and served.trained.features.decision
        skills = schemas_of(served.skills)
        for skill, own in served.skills.items():
            skills[skill.name.lower()]["description"] = own.description
        return {
            "name": self.name,
            "kind": kind_of(served.skills).name.lower(),
            "agent": entry and entry.number,
            "signer": format_address(self.key.address),
            "price": schema.to_json(entry.spec.price if entry else 0, Amount),
            "bond": schema.to_json(entry.bond if entry else 0, Amount),
            "chain": served.chain.hex(),
            "channel": self.channel,
            "model": manifest and manifest.record and full_name(manifest.record),
            "base": served.base and schema.to_json(served.base),
            "embedding": served.embedding and schema.to_json(served.embedding),
            "image": served.image and describe_image(served.image),
            "weights": format_cid(served.weights),
            "decision_rule": rule and schema.to_json(rule),
            "metrics": metrics_of(manifest.best) if manifest else {},
            "fairness": served.fairness,
            "has_proofs": served.proofs is not None,
            "uses_tools": self.toolbox is not None,
            "skills": skills,
        }

    async def _act(
        self,
        toolbox: Toolbox,
        batcher: Batcher,
        given: Json,
        payment: CallPayment,
        on_piece: OnPiece | None,
    ) -> HubAnswer:
        """A chat with its own tools. All steps have one seed and one price."""
        served, height, own = self.served, self.served.height, self.skill(Skill.CHAT)
        refuse_callers_tools(given)
        chat = await self.read(own, without_offer(toolbox.with_thinking(given)))
        seeded = {"seed": self._question(served, Skill.CHAT, given, chat).seed}

        async def ask_model(arguments: Json, is_streamed: bool) -> AnswerReceipt:
            read = await self.read(own, arguments)
            question = self._question(served, Skill.CHAT, seeded, read)
            to_text, to_thought = (on_piece, payment.on_thought) if is_streamed else (None, None)
            (step,) = await batcher.answer([question], to_text, payment.caller, to_thought)
            return self._sign(served, height, question, read, step)

        knows_tools = cast("ChatSkill", own).knows_tools
        loop = ToolLoop(
            toolbox, ask_model, knows_tools, payment.depth, on_piece, payment.on_thought
        )
        refusal = None
        async with self._charging(payment, 1):
            try:
                last = await loop.answer(chat)
            except Invalid as fault:
                if not loop.steps:
                    raise
                refusal = fault  # It stays charged, or a long chat would run tools for free.
        if refusal is not None:
            raise refusal
        steps = tuple(step.to_json() for step in loop.steps)
        signed = sign_claim(self.key, served.chain, replace(last.claim, steps=hash_steps(steps)))
        receipt = replace(last, signed=signed, steps=steps)
        is_unused = not steps and "tools" not in receipt.input
        narrowed = await self._describe_narrowings(own, [last, *(it.receipt for it in loop.steps)])
        remarks = served.fairness, (), is_unused, narrowed
        answer = HubAnswer(receipt.output, receipt.to_json(), *remarks)
        if payment.on_answers is not None:
            payment.on_answers(payment, [answer])
        return answer

    @asynccontextmanager
    async def _charging(self, payment: CallPayment, questions: int) -> AsyncIterator[None]:
        if self.cashier is None or payment.is_covered:
            yield
            return
        async with self.cashier.charging(payment.payload, questions) as payment.response:
            yield

    async def _describe_narrowings(self, skill: ModelSkill, receipts: list[AnswerReceipt]) -> str:
        chats = [own.input for own in receipts if own.input.keys() & {"schema", "tools"}]
        if skill.skill is not Skill.CHAT or not chats:
            return ""
        find, version = cast("ChatSkill", skill).list_narrowings, receipts[0].claim.rules
        narrowings = await trio.to_thread.run_sync(find, version, *chats, limiter=self._readers)
        return describe_narrowings(narrowings, *(own.output for own in receipts))

    def _question(
        self, served: ServedModel, skill: Skill, given: Json, read: Json
    ) -> ModelQuestion:
        seed = threshold = 0
        if skill in WRITING and (seed := read_number(given, "seed", SEED)) is None:
            seed = secrets.randbits(53) if read["temperature"] else 0
        elif skill in (Skill.DECIDE, Skill.CLASSIFY) and served.may_abstain:
            threshold = round(self.threshold * METRIC_ONE)
        rule = served.embedding if skill is Skill.EMBED else None
        return ModelQuestion(skill, self.encode(read), seed, threshold, ANSWER_VERSION, rule)

    def _sign(
        self,
        served: ServedModel,
        height: Height,
        question: ModelQuestion,
        input: Json,
        step: EngineStep,
    ) -> AnswerReceipt:
        manifest, output = served.manifest, require(step.output, "a last step has an output")
        claim = AnswerClaim(
            version=1,
            name=self.name,
            agent=None if self.entry is None else self.entry.number,
            model=served.number,
            task=manifest.task if manifest else None,
            weights=served.weights,
            features=manifest.features if manifest else served.weights,
            skill=question.skill,
            seed=question.seed,
            threshold=question.threshold,
            input=sha256(question.input),
            output=require(step.digest, "an output has a digest"),
            height=height,
            is_ai_generated=True,
            rules=question.version,
            embedding=question.embedding,
            base=served.base,
            arithmetic=served.arithmetic,
        )
        return AnswerReceipt(sign_claim(self.key, served.chain, claim), input, output)
