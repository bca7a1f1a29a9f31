"""An agent of a hub: from the arguments of a call to its signed answers, in every protocol."""

import secrets
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from compute.answers.engine import EngineStep, kind_of, require_skill, schemas_of, skills_of
from compute.answers.envelopes import fairness_remark
from compute.answers.receipts import AnswerReceipt, sign_claim
from compute.answers.skills import SEED, Json, ModelSkill, canonical, encode_input, read_number
from compute.export.descriptions import full_name, metrics_of
from compute.export.manifest import ModelManifest
from compute.export.model import TrainedModel
from compute.hub.batching import Batcher, BatchLimits, OnPiece
from compute.hub.cashier import Cashier
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Trait, Unavailable, require
from p2p_aios.ledger.agents.records import AgentRecord
from p2p_aios.ledger.agents.registry import check_serving
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.types.answers import ANSWER_VERSION, AnswerClaim, ModelQuestion, Skill
from p2p_aios.types.learning import METRIC_ONE
from p2p_aios.units import Amount, Height

THRESHOLD: Final = 0.6
"""With a lower probability of the likeliest class, an agent abstains. A model with a decision
threshold never does: it would abstain from the very cases that it is meant to find."""


@dataclass(eq=False)
class ServedModel:
    """One version of an agent's model."""

    model: TrainedModel
    manifest: ModelManifest
    report: FairnessReport | None
    height: Height
    """The last block at which it was seen to be the agent's model."""
    proofs: bytes | None = None
    """Those of its folder, if it comes from one."""
    batcher: Batcher | None = None
    """None until it runs."""

    @cached_property
    def skills(self) -> dict[Skill, ModelSkill]:
        return skills_of(self.model)

    @property
    def first_skill(self) -> ModelSkill:
        return next(iter(self.skills.values()))

    @property
    def number(self) -> int | None:
        return None if self.manifest.record is None else self.manifest.record.number

    @property
    def limits(self) -> BatchLimits:
        return BatchLimits(*self.model.traits.hub_limits)

    @cached_property
    def fairness(self) -> Json | None:
        return fairness_remark(self.report)


@dataclass(frozen=True, slots=True)
class HubAnswer:
    output: Json
    receipt: Json
    fairness: Json | None
    odd_values: tuple[Json, ...] = ()

    @property
    def remarks(self) -> Json:
        remarks = {"fairness": self.fairness, "odd_values": list(self.odd_values)}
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

    def check_healthy(self) -> None:
        """Raises as `check_ready`, and Unavailable(`node_unreachable`) if it cannot be paid."""
        self.check_ready()
        if self.cashier is not None and self.is_cut_off:
            raise Unavailable("node_unreachable", "the hub cannot read deposits", Trait.AGAIN)

    def check_ready(self) -> None:
        """Raises Invalid(`agent_ended`), Unavailable(`agent_modelless`)."""
        if self.entry is not None:
            check_serving(self.entry)
        if self.is_withdrawn:
            why = f"the DAO's channel {self.channel} has no model now"
            raise Unavailable("agent_modelless", why, Trait.AGAIN)

    def skill(self, skill: Skill | None = None) -> ModelSkill:
        """By default, the one for plain messages. Raises Invalid(`skill_missing`)."""
        served = self.served
        return served.first_skill if skill is None else require_skill(served.skills, skill)

    async def ask(
        self,
        skill: Skill,
        inputs: Sequence[Json],
        payment: CallPayment,
        on_piece: OnPiece | None = None,
    ) -> list[HubAnswer]:
        """One call. It stays with the model that it has begun with.

        Raises as `check_ready`, `ModelSkill.read`, `Cashier.charging` and `Batcher.answer`.
        """
        self.check_ready()
        served, own = self.served, self.skill(skill)
        batcher, height = require(served.batcher, "a served model runs"), served.height
        with batcher.holding(len(inputs)):
            read = [own.read(arguments) for arguments in inputs]
            questions = [self._question(skill, *pair) for pair in zip(inputs, read, strict=True)]
            charge = self.cashier and self.cashier.charging(payment.payload, len(inputs))
            async with charge or nullcontext() as response:
                payment.response = response
                steps = await batcher.answer(questions, on_piece)
        results = zip(questions, read, steps, strict=True)
        return [self._sign(served, height, *result) for result in results]

    def describe(self) -> Json:
        served, manifest, entry = self.served, self.served.manifest, self.entry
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
            "chain": manifest.chain.hex(),
            "channel": self.channel,
            "model": manifest.record and full_name(manifest.record),
            "weights": format_cid(manifest.best.cid),
            "decision_rule": (rule := served.model.features.decision) and schema.to_json(rule),
            "metrics": metrics_of(manifest.best),
            "fairness": served.fairness,
            "has_proofs": served.proofs is not None,
            "skills": skills,
        }

    def _question(self, skill: Skill, given: Json, read: Json) -> ModelQuestion:
        seed = threshold = 0
        if skill is Skill.CHAT and (seed := read_number(given, "seed", SEED)) is None:
            seed = secrets.randbits(53) if read["temperature"] else 0
        elif skill in (Skill.DECIDE, Skill.CLASSIFY) and self.served.model.threshold is None:
            threshold = round(self.threshold * METRIC_ONE)
        return ModelQuestion(skill, encode_input(read), seed, threshold)

    def _sign(
        self,
        served: ServedModel,
        height: Height,
        question: ModelQuestion,
        input: Json,
        step: EngineStep,
    ) -> HubAnswer:
        manifest, output = served.manifest, require(step.output, "a last step has an output")
        claim = AnswerClaim(
            version=ANSWER_VERSION,
            name=self.name,
            agent=None if self.entry is None else self.entry.number,
            model=served.number,
            task=manifest.task,
            weights=manifest.best.cid,
            features=manifest.features,
            skill=question.skill,
            seed=question.seed,
            threshold=question.threshold,
            input=sha256(question.input),
            output=require(step.digest, "an output has a digest"),
            height=height,
            is_ai_generated=True,
        )
        receipt = AnswerReceipt(sign_claim(self.key, manifest.chain, claim), input, output)
        return HubAnswer(output, receipt.to_json(), served.fairness, step.odd_values)
