"""What earlier releases offered, where today's code has another name or form for it.

A module that has lost names ends with `aliases.attach(globals())`. The aliases are found when a
program asks for them, so this module imports nothing of AIOS, and type checkers do not offer them
to new code. docs/operators/upgrades.md lists what has no alias, and why.
A package that has lost modules calls `attach_modules`.
"""

import dataclasses
import sys
from collections.abc import Callable, Mapping
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final, NamedTuple, TypeVar

T = TypeVar("T")
FORMER_SCHEMA: Final = 0
"""The schema version of 0.1.0a1. Its JSON is that of version 1, with the FIELDS."""
EVENTS: Final = {"EpochClosed": "EpochSettled"}
"""The former name of an event, by today's."""
UNSTATED: Final = -1
"""In a field that a program of 0.1.0a1 cannot know. `sdk.inputs` fills it in."""

_MOVED: Final = {
    "codec.tagged": {"codec.tagged": "Sealed=Opaque"},
    "crypto.keystore": {"crypto.pkcs8": "PBKDF2_ROUNDS PBKDF2_ROUNDS_MAX"},
    "sdk.asking": {"sdk.client": "Asking=Client"},
    "sdk.blobs": {"sdk.client": "BlobCalls=Client"},
    "sdk.chain": {"sdk.client": "ChainCalls=Client"},
    "sdk.following": {"sdk.client": "SubscriptionCalls=Client"},
    "sdk.light": {"sdk.light": "Question=TypedCall Source=ProofSource"},
    "sdk.sender": {"ledger.signing": "LIFETIME_BLOCKS", "sdk.sender": "Node=SenderNode"},
    "sdk.subscription": {"sdk.subscription": "Topic=SubscriptionTopic"},
    "sdk.transactions": {"sdk.client": "TransactionCalls=Client"},
    "sdk.transport": {"sdk.transport": "Call=MethodCall", "sdk.pieces": "PIECE_BYTES"},
    "sdk.work": {"sdk.client": "WorkCalls=Client"},
    "types.compute": {"types.compute": "Kinds=JobKinds"},
    "types.event": {
        "types.compute": "WorkerRegistered WorkerRetired JobSubmitted JobAssigned JobSettled "
        "JobRefunded",
        "types.contribution": "RewardPaid EpochSettled=EpochClosed",
        "types.learning_events": "TaskOpened RoundOpened RevealOpened RevealedUpdate AttestOpened "
        "UpdateRefused AttestationRefused RoundSettled RoundVoided TaskFinished",
        "types.money": "Transferred",
        "types.registry": "EvidenceRecorded",
    },
    "types.gateway": {
        "types.gateway": "Contributors=ContributorList StoreBlob=SentBlob Result=WorkAnswer "
        "Request=WorkRequest AgentRequest=WorkRequest WorkerRequest=WorkRequest",
        "types.job_work": "RunJob",
        "types.learning_work": "TrainRound RevealRound JudgeRound Judged",
    },
    "types.learning": {
        "types.aggregation": "Rule=AggregationRule",
        "types.learning": "Blocks=BlockCount",
        "types.model": "PARAMETER_BYTES PARAMETERS_MAX ModelKind Activation count_parameters "
        "check_model",
    },
    "types.request": {"types.request": "Request=PeerRequest Refused=RequestRefused"},
    "types.transaction": {
        "types.money": "Transfer",
        "types.registry": "SetBeaconAnchor ReportEvidence",
    },
    "types.views": {
        "ledger.compute.queries": "WorkerView Workers JobView Jobs",
        "ledger.compute.records": "JobState=JobStatus",
        "ledger.learning.queries": "TaskView Tasks SeatView RoundView Rounds",
        "ledger.learning.records": "Phase=RoundPhase",
        "ledger.money.queries": "AccountView SupplyView",
        "ledger.registry.queries": "ValidatorView Validators",
        "ledger.table": "Count",
    },
}
"""Former module, today's module, and the names: `NAME`, or `FORMER=TODAY`."""


def _find(path: str) -> Any:
    """`module:name`, below `p2p_aios`."""
    module, _, name = path.partition(":")
    return getattr(import_module(f"p2p_aios.{module}"), name)


def _vocabulary() -> Any:
    return _find("ledger.chapters:RULEBOOK").vocabulary


def _export_public_pem(key: Any) -> Any:
    return _find("crypto.publichalf:encode_public_pem")(key.public_key)


def _or_refusal(annotation: Any, value: Any) -> Any:
    is_refusal = isinstance(value, _find("errors:AiosError"))
    return value if is_refusal else _find("sdk.answers:read_answer")(annotation, value)


def _name_of(address: bytes | None) -> Any:
    return None if address is None else _find("crypto.keys:format_address")(address)


def _check_state(committee: Any, chain: bytes, proof: Any) -> Any:
    header = _find("sdk.proofs:check_finality")(committee, chain, proof.finality)
    _find("sdk.proofs:check_value")(header, proof)
    return header


def _event_kinds() -> tuple[str, ...]:
    events = _vocabulary().members(_find("types.event:Event"))
    return (*(event.__name__ for event in events), *EVENTS.values())


_REBUILT: Final[dict[str, dict[str, Callable[[], Any]]]] = {
    "crypto.keystore": {"export_public_pem": lambda: _export_public_pem},
    "sdk.answers": {"or_refusal": lambda: _or_refusal, "name_of": lambda: _name_of},
    "sdk.failover": {
        "AGAIN": lambda: frozenset({"node_unreachable", "overloaded", "rate_limited"}),
        "ELSEWHERE": lambda: frozenset(
            {"answer_malformed", "internal_error", "node_syncing", "height_pruned"}
            | {"finality_unproven"}
        ),
    },
    "sdk.proofs": {"check_state": lambda: _check_state},
    "sdk.subscription": {"FINAL": lambda: frozenset({"subscriber_slow", "subscription_gap"})},
    "types.notices": {"EVENT_KINDS": _event_kinds},
}
"""Names that today's code does without, and what makes their values."""


class FormerField(NamedTuple):
    kind: str
    """Its type, as `module:name`."""
    derive: Callable[[Any], Any]

    @property
    def annotation(self) -> Any:
        return _find(self.kind)


def _mean(amounts: list[int]) -> int:
    """0.1.0a1 paid all accepted updates the same. Now each is paid for its value."""
    return sum(amounts) // max(1, len(amounts))


def _phase(view: Any) -> Any:
    """0.1.0a1 had one phase for the panel."""
    return type(view.phase).ATTEST if view.phase.name in ("INSPECT", "SEAL") else view.phase


def _share(params: Any, kinds: slice) -> int:
    return sum(terms.share for terms in params.contributions[kinds])


_AMOUNT: Final = "units:Amount"
_PHASE: Final = FormerField("ledger.learning.records:RoundPhase", _phase)
_RULE: Final = FormerField("types.aggregation:AggregationRule", lambda own: own.aggregation.rule)
_RESULT: Final = {
    "aggregate": FormerField("units:Cid", lambda own: own.result.aggregate),
    "score": FormerField("types.learning:Score", lambda own: own.result.score),
}
FIELDS: Final[Mapping[str, Mapping[str, FormerField]]] = {
    "AggregateArguments": {"rule": _RULE},
    "AttestRound": _RESULT,
    "EpochClosed": {"paid_treasury": FormerField(_AMOUNT, lambda event: event.treasury)},
    "Params": {
        # Validators earn for the first two kinds of contribution.
        "validator_share": FormerField("units:Fixed", partial(_share, kinds=slice(2))),
        "contributor_share": FormerField("units:Fixed", partial(_share, kinds=slice(2, None))),
    },
    "RoundSettled": {**_RESULT, "paid": FormerField(_AMOUNT, lambda event: _mean(event.paid))},
    "RoundView": {
        "phase": _PHASE,
        "attested": FormerField(
            "types.learning:Seats",
            lambda view: tuple(member.validator for member in view.members if member.has_attested),
        ),
        "paid": FormerField(
            _AMOUNT, lambda view: _mean([seat.paid for seat in view.seats if seat.verdict == 0])
        ),
    },
    "SubmitTask": {"rule": _RULE},
    "TaskView": {"phase": _PHASE},
}
"""Fields of records, by the name of the class. JSON of FORMER_SCHEMA has them. In Python they are
properties, unless a field of today has the name."""

_Arguments = tuple[tuple[Any, ...], dict[str, Any]]
_Adapter = Callable[[tuple[Any, ...], dict[str, Any]], _Arguments]
"""Turns the arguments of a former call into today's, and leaves those of today's calls."""


def _with_vocabulary(place: int) -> _Adapter:
    def adapt(given: tuple[Any, ...], named: dict[str, Any]) -> _Arguments:
        if len(given) > place or "vocabulary" in named:
            return given, named
        return given, {**named, "vocabulary": _vocabulary()}

    return adapt


def _with_vocabulary_first(given: tuple[Any, ...], named: dict[str, Any]) -> _Arguments:
    if "vocabulary" in named or (given and hasattr(given[0], "find_named")):
        return given, named
    return (_vocabulary(), *given), named


def _with_aggregation(former: str, **added: int) -> _Adapter:
    """former: the fields of 0.1.0a1, among them `rule`."""
    names = ("self", *former.split())

    def adapt(given: tuple[Any, ...], named: dict[str, Any]) -> _Arguments:
        values = dict(zip(names, given, strict=False)) | named
        if not isinstance(values.get("rule"), int):
            return given, named
        aggregation = _find("types.aggregation:Aggregation")(values.pop("rule"))
        return (values.pop("self"),), {**added, **values, "aggregation": aggregation}

    return adapt


def _with_bond(given: tuple[Any, ...], named: dict[str, Any]) -> _Arguments:
    return given, (named if len(given) > 4 else {"bond": UNSTATED, **named})


_CALLS: Final[Mapping[str, _Adapter]] = {
    "AggregateArguments": _with_aggregation("model rule update_limit"),
    "RegisterWorker": _with_bond,
    "SubmitTask": _with_aggregation(
        "model base plan rule test_shard update_limit rounds seats updates_min commit_blocks "
        "reveal_blocks attest_blocks budget bond",
        test_rows=UNSTATED,
    ),
    "check_transaction": _with_vocabulary(2),
    "make_filter": _with_vocabulary_first,
    "read_answer": _with_vocabulary(2),
}
"""Classes and functions that programs call, and whose parameters have changed."""


def released_as(name: str) -> Callable[[type[T]], type[T]]:
    """For a record that was renamed: JSON, the explorer and messages keep its released name."""

    def rename(record: type[T]) -> type[T]:
        record.__name__ = name
        return record

    return rename


def attach(namespace: dict[str, Any]) -> None:
    """Give a module, and the classes and functions that it defines, what they have lost."""
    module = namespace["__name__"]
    namespace["__getattr__"] = partial(_find_former, module)
    for name in sorted({*FIELDS, *_CALLS} & namespace.keys()):
        defined = namespace[name]
        if defined.__module__ != module:
            continue
        if not dataclasses.is_dataclass(defined):
            namespace[name] = _adapted(defined, _CALLS[name])
            continue
        for field, former in FIELDS.get(name, {}).items():
            if field not in defined.__dataclass_fields__:
                setattr(defined, field, property(former.derive))
        if name in _CALLS:
            defined.__init__ = _adapted(defined.__init__, _CALLS[name])  # type: ignore[misc, method-assign]


def attach_modules(package: str, **homes: str) -> None:
    """Let programs import the former modules of a package.

    homes: for each, the modules below this package that have its names today, with spaces between.
    """
    sys.meta_path.append(_FormerModules(package, homes))


class _FormerModules:
    """A finder and loader for `import`, which asks it only for modules that have no file."""

    def __init__(self, package: str, homes: Mapping[str, str]) -> None:
        self._homes = {
            f"{package}.{former}": [f"{package}.{home}" for home in names.split()]
            for former, names in homes.items()
        }

    def find_spec(self, name: str, _path: object, _target: object = None, /) -> ModuleSpec | None:
        # The base class of loaders would cost each command the import of `importlib.resources`.
        return ModuleSpec(name, self) if name in self._homes else None  # type: ignore[arg-type]

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, former: ModuleType) -> None:
        homes = [import_module(home) for home in self._homes[former.__name__]]
        if len(homes) == 1:
            sys.modules[former.__name__] = homes[0]
            return
        for home in homes:
            public = {name: value for name, value in vars(home).items() if name[0] != "_"}
            vars(former).update(public)


def _adapted(function: Callable[..., Any], adapt: _Adapter) -> Callable[..., Any]:
    @wraps(function)
    def call(*given: Any, **named: Any) -> Any:
        given, named = adapt(given, named)
        return function(*given, **named)

    return call


def _find_former(module: str, name: str) -> Any:
    short = module.removeprefix("p2p_aios.")
    if name in _REBUILT.get(short, {}):
        return _REBUILT[short][name]()
    for home, names in _MOVED.get(short, {}).items():
        for entry in names.split():
            former, _, today = entry.partition("=")
            if former == name:
                return _find(f"{home}:{today or former}")
    raise AttributeError(f"module {module!r} has no attribute {name!r}")
