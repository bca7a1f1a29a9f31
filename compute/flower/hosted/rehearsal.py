"""Tries an app's own strategy on made-up replies, to learn its configs and to check the rest.

A stand-in takes the place of Flower's aggregation. The strategy must hand it the replies as they
came, return its mean as it is, and send that to all sites with one config. All rounds are tried
twice, with different weights and metrics, and must give the same configs. That is a test, and no
proof: a condition that neither run meets stays unseen. What the strategy saves is discarded.
"""

import ast
import copy
import logging
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any, Final, NoReturn

import numpy as np

from compute.flower.hosted import own_loop, records, subclasses
from compute.flower.hosted.answers import refuse
from compute.flower.hosted.configs import RoundConfigs
from compute.flower.hosted.discarding import discard_writes, empty_sink
from compute.flower.hosted.made_up import LegacyTalk, MadeReply, MessageTalk, fingerprint
from compute.flower.hosted.server import StartedStrategy, is_own

FOLDERS_MAX: Final = 1000
_USUAL_METRICS: Final = ("loss", "accuracy", "train_loss", "eval_loss", "eval_acc")


@dataclass(frozen=True)
class MadeRounds:
    """The made-up course of one run."""

    weights: Sequence[Any]
    """ArrayRecords: the start, and two means that take turns."""
    outlier: Any
    """What the first site returns, with a single example. None: it is like the others."""
    names: Sequence[str]
    """Of the metrics. Only the app knows them, so these are all short texts in the strategy."""
    rounds: int

    def mean(self, number: int) -> Any:
        return self.weights[number and 1 + number % 2]

    def metrics(self, number: int, site: int = 0) -> dict[str, float]:
        """They rise to 1; or with an outlier they fall from 1,000 to 0.001."""
        part = (number + site / 100) / self.rounds
        return dict.fromkeys(self.names, part if self.outlier is None else 1e3 * 1e-6**part)

    def reply(self, number: int, site: int) -> MadeReply:
        if self.outlier is not None and not site:
            return MadeReply(self.outlier, 1, dict.fromkeys(self.names, 1e6))
        return MadeReply(self.mean(number + site), 100 * (site + 1), self.metrics(number, site))


def rehearse(
    started: StartedStrategy,
    base: type,
    arrays: records.NamedArrays,
    sites: int,
    folder: Path,
    seccomp: Sequence[Any] | None,
) -> tuple[RoundConfigs, RoundConfigs]:
    """List the configs for training and for evaluation. Afterwards, this process writes no file.

    folder, seccomp: as for `discard_writes`.
    """
    start, near, far = (_move(arrays, distance) for distance in (0, 0.01, 100))
    names = _guess_metrics(started.strategy)
    courses = (
        MadeRounds((start, near, start), None, names, started.rounds),
        MadeRounds((start, far, near), far, names, started.rounds),
    )
    logging.disable()
    name = type(started.strategy).__name__
    _work_in(folder / "rehearsal")
    discard_writes(name, folder, seccomp)
    first, second = (Rehearsal(started, base, sites, it).run() for it in courses)
    for hook, configs in first.items():
        if repr(configs) != repr(second[hook]):
            refuse(f"{name}.{hook}, whose configs depend on results, the time or chance,")
    train, evaluate = first.values()
    return train, evaluate


class Rehearsal:
    def __init__(self, started: StartedStrategy, base: type, sites: int, made: MadeRounds) -> None:
        self._strategy = strategy = _copy_strategy(started.strategy, sites)
        self._base, self._sites, self._made = base, sites, made
        self._optimizer = subclasses.read_optimizer(strategy, base)
        self._hooks = subclasses.LEGACY_HOOKS if started.is_legacy else own_loop.HOOKS
        self._talk = (LegacyTalk if started.is_legacy else MessageTalk)(strategy, started, sites)
        self._hook = self._hooks[0]

    def run(self) -> dict[str, list[Mapping[str, Any] | None]]:
        """The configs of each round, by the method that makes them."""
        configs: dict[str, list[Mapping[str, Any] | None]] = {it: [] for it in self._hooks[::2]}
        try:
            for number in range(1, self._made.rounds + 1):
                for phase, hooks in (("train", self._hooks[:2]), ("evaluate", self._hooks[2:])):
                    configs[hooks[0]].append(config := self._configure(hooks[0], phase, number))
                    if config is not None:
                        self._aggregate(hooks[1], phase, number)
                    if subclasses.read_optimizer(self._strategy, self._base) != self._optimizer:
                        self._refuse(f"changes the options of {self._base.__name__}")
                empty_sink()
        except FileNotFoundError as fault:
            why = "a study discards what the class saves, so it must not read that again"
            self._refuse(f"misses a file on made-up replies ({fault!s:.200})", why)
        except (Exception, SystemExit) as fault:  # noqa: BLE001  # boundary: the app's own code
            self._refuse(f"fails on made-up replies with {fault!r:.200}")
        return configs

    def _configure(self, hook: str, phase: str, number: int) -> Mapping[str, Any] | None:
        self._hook, weights = hook, self._made.mean(number - (phase == "train"))
        sent = self._talk.configure(getattr(self._strategy, hook), phase, number, weights)
        if not sent and phase == "evaluate":
            return None
        if sorted(message.site for message in sent) != [*range(self._sites)]:
            self._refuse(f"does not ask each site once in round {number}")
        if any(message.weights != fingerprint(weights) for message in sent):
            self._refuse("sends more or other things than the joint weights and a config")
        if len({repr(message.config) for message in sent}) > 1:
            self._refuse("gives the sites different configs")
        return sent[0].config

    def _aggregate(self, hook: str, phase: str, number: int) -> None:
        self._hook, talk, mean = hook, self._talk, self._made.mean(number)
        if not is_own(getattr(self._strategy, hook)):
            return
        made, seen = [self._made.reply(number, site) for site in range(self._sites)], []

        def stand_in(_: Any, *given: Any, **named: Any) -> Any:
            if phase == "train":
                seen.append(sorted(talk.read_replies(*given, **named), key=lambda it: it[0]))
            return talk.make_mean(phase, mean, self._made.metrics(number))

        usual = getattr(self._base, hook)
        setattr(self._base, hook, stand_in)
        try:
            returned = talk.aggregate(getattr(self._strategy, hook), phase, number, made)
        finally:
            setattr(self._base, hook, usual)
        given = [(reply.examples, fingerprint(reply.weights)) for reply in made]
        if phase == "train" and (seen != [given] or returned != fingerprint(mean)):
            self._refuse("changes the aggregation of the weights")

    def _refuse(self, why: str, instead: str = "") -> NoReturn:
        refuse(f"{type(self._strategy).__name__}.{self._hook}, which {why},", instead)


def _move(arrays: records.NamedArrays, distance: float) -> Any:
    random = np.random.default_rng(0)

    def move(array: Any) -> Any:
        if not distance or array.dtype.kind != "f":
            return array
        return np.asarray(array + distance * random.random(array.shape, np.float32), array.dtype)

    return records.record_of((name, move(array)) for name, array in arrays.items())


def _guess_metrics(strategy: Any) -> list[str]:
    parents = [parent for parent in type(strategy).__mro__[:-1] if is_own(parent)]
    methods = [it for parent in parents for it in vars(parent).values() if callable(it)]
    nodes = own_loop.walk_methods(object, methods)
    texts = [node.value for node in nodes if isinstance(node, ast.Constant)]
    texts += vars(strategy).values()
    short = [text for text in texts if isinstance(text, str) and 0 < len(text) <= 64]
    return [*dict.fromkeys([*_USUAL_METRICS, *short])]


def _copy_strategy(strategy: Any, sites: int) -> Any:
    """Make a copy that asks all sites, as a study does. What cannot be copied is shared."""
    twin = copy.copy(strategy)
    copied = {id(strategy): twin}
    for name, value in vars(strategy).items():
        if name in subclasses.FRACTIONS:
            vars(twin)[name] = 1.0 if value else 0.0
        elif name.startswith("min_") and name.endswith(("_nodes", "_clients")):
            vars(twin)[name] = min(value, sites)
        else:
            with suppress(Exception):
                vars(twin)[name] = copy.deepcopy(value, copied)
    return twin


def _work_in(scratch: Path) -> None:
    """Keep the empty folders that the strategy makes under relative paths out of the app's."""
    home = Path.cwd()
    for place, folders, files in islice(os.walk(home), FOLDERS_MAX):
        (scratch / Path(place).relative_to(home)).mkdir()
        is_library = "pyvenv.cfg" in files or Path(place) == scratch.parent
        folders[:] = [] if is_library else [name for name in folders if name[0] != "."]
    os.chdir(scratch)
