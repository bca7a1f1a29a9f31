"""Runs trials one after the other, keeps their results, and writes the report after each."""

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from datetime import date
from pathlib import Path
from typing import Final

import compute
import p2p_aios
import testnet
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.files import replace_file, try_lock
from testnet.lab.bench.machine import describe_machine
from testnet.lab.qa.catalogue import SCENARIOS, SOAK, TRIALS, WITH_MODEL, WITH_RELEASE, WITH_SQUID
from testnet.lab.qa.isolation import require_namespaces, run_isolated
from testnet.lab.qa.plots import draw_plots
from testnet.lab.qa.proxy import SQUID
from testnet.lab.qa.report import write_page
from testnet.lab.qa.results import INTERIM, REACHES_END, TrialFindings, TrialOrder
from testnet.lab.qa.workers import fetch_encoder
from testnet.lab.resuming import ResultFile, sources_of

PAGE: Final = "qa.md"
RESULTS: Final = "qa-results.jsonl"
LOGS: Final = "qa-logs"
PHASE_S_MAX: Final = 120
"""Longest measurement or partition. The soak is at least so long."""
NO_SQUID: Final = "squid is not installed; on Debian or Ubuntu: sudo apt-get install squid"


@dataclass(frozen=True, slots=True)
class Campaign:
    out: Path
    scenarios: Sequence[str]
    """They run, also if they have run before. If empty: all trials that have no result yet."""
    seconds: float
    release: Path | None = None


def run_campaign(campaign: Campaign, tell: Callable[[str], None]) -> list[TrialFindings]:
    """Returns all results in the folder that this program has made, also those of earlier runs.

    Raises Invalid: `unknown_scenario`, `qa_release_wrong`; Unavailable(`qa_running`), and as
    `require_namespaces`, `fetch_encoder` and `run_isolated`.
    """
    named = _trials_of(campaign.scenarios)
    release = _check_release(campaign.release, is_needed=WITH_RELEASE in named)
    require_namespaces()
    if WITH_SQUID in named and not SQUID:
        raise Unavailable("qa_program_missing", NO_SQUID)
    out = campaign.out.resolve()
    with _locked(out):
        file = ResultFile(out / RESULTS, tuple(sources_of(p2p_aios, compute, testnet)))
        had_results = (out / PAGE).exists()
        kept = {trial: TrialFindings(**result) for trial, result in file.read()}
        if had_results and not kept:
            tell("the earlier results are from another version of AIOS; the report begins anew")
        due = named or [t for t in TRIALS if _is_due(t, kept.get(t), campaign)]
        if WITH_SQUID in due and not SQUID:
            due.remove(WITH_SQUID)
            tell(f"the scenario {WITH_SQUID} is left out: {NO_SQUID}")
        with_model = [trial for trial in due if trial in WITH_MODEL]
        try:
            models = fetch_encoder() if with_model else ""
        except (Invalid, Unavailable) as fault:
            if named:
                raise
            for trial in with_model:
                due.remove(trial)
                tell(f"the scenario {trial} is left out: {fault.message}")
            models = ""
        for number, trial in enumerate(due, 1):
            seconds = _seconds_of(trial, campaign.seconds)
            order = TrialOrder(trial, seconds, str(out / LOGS / trial), release, models)
            machine = describe_machine() | {"day": str(date.today())}
            try:
                kept[trial] = _run(order, f"{number}/{len(due)} {trial}", tell)
            except KeyboardInterrupt, Unavailable:
                if interim := _read_interim(order):
                    interim.machine = machine
                    _write_report(out, _in_order(kept | {trial: interim}))
                    tell(f"the report so far is {out / PAGE}")
                raise
            kept[trial].machine = machine
            file.add(trial, asdict(kept[trial]))
            _write_report(out, _in_order(kept))
        if not due:
            _write_report(out, _in_order(kept))
    return _in_order(kept)


def _trials_of(scenarios: Sequence[str]) -> list[str]:
    """A name may also be that of one trial."""
    for name in scenarios:
        if name not in SCENARIOS and name not in TRIALS:
            raise Invalid(
                "unknown_scenario", f"there is no scenario {name!r}; choose {', '.join(SCENARIOS)}"
            )
    return [*dict.fromkeys(trial for name in scenarios for trial in SCENARIOS.get(name, [name]))]


def _check_release(folder: Path | None, *, is_needed: bool) -> str | None:
    if folder is None:
        if is_needed:
            raise Invalid("qa_release_wrong", f"the scenario {WITH_RELEASE} needs --release FOLDER")
        return None
    if not (folder / "p2p_aios" / "cli" / "main.py").is_file():
        raise Invalid(
            "qa_release_wrong",
            f"{folder} does not have the source of AIOS; unpack a release there, for example with "
            "`git archive COMMIT | tar -x -C FOLDER`",
        )
    return str(folder.resolve())


def _is_due(trial: str, result: TrialFindings | None, campaign: Campaign) -> bool:
    if trial == SOAK:
        return False
    if trial == WITH_RELEASE:
        if campaign.release is None:
            return False
        if result is not None and result.figures["release"] != campaign.release.resolve().name:
            return True
    return result is None or result.seconds != _seconds_of(trial, campaign.seconds)


def _seconds_of(trial: str, seconds: float) -> float:
    return max(seconds, PHASE_S_MAX) if trial == SOAK else min(seconds, PHASE_S_MAX)


@contextmanager
def _locked(out: Path) -> Iterator[None]:
    out.mkdir(parents=True, exist_ok=True)
    handle = os.open(out, os.O_RDONLY)
    try:
        if not try_lock(handle, out):
            raise Unavailable("qa_running", f"another run writes to {out}; use another --out")
        yield
    finally:
        os.close(handle)


def _run(order: TrialOrder, title: str, tell: Callable[[str], None]) -> TrialFindings:
    shutil.rmtree(order.logs, ignore_errors=True)
    Path(order.logs).mkdir(parents=True)
    begun_s = time.monotonic()
    result = run_isolated(order, lambda step: tell(f"{title}: {step}"))
    result.took_s = round(time.monotonic() - begun_s)
    tell(f"{title}: {'passed' if result.has_passed else 'FAILED'} after {result.took_s} s")
    return result


def _read_interim(order: TrialOrder) -> TrialFindings | None:
    """Read what an interrupted trial has found, if it has kept anything."""
    file = Path(order.logs) / INTERIM
    if not file.exists():
        return None
    result = TrialFindings(**json.loads(file.read_bytes()))
    result.check(REACHES_END, ["it was interrupted"])
    return result


def _in_order(results: dict[str, TrialFindings]) -> list[TrialFindings]:
    return [results[trial] for trial in TRIALS if trial in results]


def _write_report(out: Path, results: Sequence[TrialFindings]) -> None:
    plots = draw_plots(results)
    for name, picture in plots.items():
        replace_file(out / name, picture, 0o644)
    replace_file(out / PAGE, write_page(results, plots.keys()).encode(), 0o644)
