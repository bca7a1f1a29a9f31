"""What the commands print about fairness."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from compute.fairness import words
from p2p_aios.cli.model.owners import key_names
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.api import (
    AuditStatus,
    FairnessReport,
    FairnessVerdict,
    Standard,
    describe_limits,
    describe_objection,
)
from p2p_aios.system.terminal import say
from p2p_aios.types.standards import PublishStandard

if TYPE_CHECKING:
    from compute.sdk.fairness import AuditPreview, StandardDraft, TaskFairness

_UNJUDGED: Final = {
    AuditStatus.OPEN: "the validators are at work; repeat this command for their verdict",
    AuditStatus.UNFIT: "the validators cannot apply the model to the audit rows",
    AuditStatus.EXPIRED: "the validators have not agreed in time; this command orders it again",
}


def draw(
    file: Path | None, report: FairnessReport, subject: str, course: words.Course | None = None
) -> None:
    if file is not None:
        from compute.sdk.fairness import plot_fairness

        write_file(file, plot_fairness(report, course, picture_format(file), subject))


def tell_report(report: FairnessReport, origin: dict[str, str]) -> None:
    """origin: fields that say what was measured."""
    if current().is_json:
        emit_json(origin | schema.to_json(report))
        return
    emit_fields(origin | words.summarise(report))
    for table in (*map(words.group_table, report.columns), words.gap_table(report)):
        _print(table)
    say("", *words.describe_left_out(report), "In brackets: the 95 % confidence interval.")


def tell_task(counted: "TaskFairness") -> None:
    if current().is_json:
        rounds = [{"round": n, **schema.to_json(report)} for n, report in counted.course.items()]
        more = {"round": counted.round, "mitigation": counted.mitigation, "rounds": rounds}
        emit_json(schema.to_json(counted.report) | more)
        return
    say(f"round {counted.round}, on the task's own test rows; mitigation: {counted.mitigation}", "")
    tell_report(counted.report, {"ideal": "the label"})
    _print(words.course_table(counted.course))


def tell_audit(outcome: "FairnessVerdict | AuditPreview", subject: str, plot: Path | None) -> None:
    is_real = isinstance(outcome, FairnessVerdict)
    word = f"{'' if is_real else 'would be '}{'refused' if outcome.objections else 'passed'}"
    if outcome.report is not None:
        draw(plot, outcome.report, f"{word}: {subject}")
        for note in words.describe_no_choice(outcome.report):
            warn(note)
    if current().is_json:
        emit(outcome)
    elif outcome.report is not None:
        tell_report(outcome.report, {})
        say()
        for objection in outcome.objections:
            say(f"✗ {describe_objection(objection)}", colour="red")
        if outcome.objections:
            say(f"{word}: {subject}")
        else:
            say(f"✓ {word}: {subject}", colour="green")
    elif isinstance(outcome, FairnessVerdict):
        code = f" ({outcome.finding.unfit})" if outcome.finding else ""
        say(f"{subject}: {_UNJUDGED[outcome.status]}{code}")


def tell_standard(standard: Standard) -> None:
    if current().is_json:
        emit(standard)
        return
    origin = {"number": standard.number, "owner": format_address(standard.owner)}
    emit_fields(origin | {"height": standard.height} | _describe(standard.spec))


def tell_draft(draft: "StandardDraft") -> None:
    if current().is_json:
        emit_json({"spec": schema.to_json(draft.spec), "ideal": schema.to_json(draft.report)})
        return
    emit_fields(_describe(draft.spec))
    for column in draft.report.columns:
        _print([row[:3] for row in words.group_table(column)])
    warn("these are the rates of the ideal decisions. Nothing was sent")


def tell_standards(standards: Sequence[Standard], statuses: Mapping[int, str] | None) -> None:
    """statuses: of the audits of one model, by the number of the standard."""
    if current().is_json:
        emit_json(
            [
                schema.to_json(standard)
                | ({} if statuses is None else {"verdict": statuses.get(standard.number)})
                for standard in standards
            ]
        )
        return
    keys = key_names()
    rows = [
        (
            str(standard.number),
            standard.spec.name,
            keys.get(standard.owner) or format_address(standard.owner),
            ", ".join(column.name for column in standard.spec.terms.columns),
            describe_limits(standard.spec.limits),
            *(() if statuses is None else (statuses.get(standard.number, "not audited"),)),
        )
        for standard in standards
    ]
    columns = ("number", "name", "owner", "groups", "limits")
    print_table(columns if statuses is None else (*columns, "verdict"), rows)


def _describe(spec: PublishStandard) -> dict[str, str]:
    return {
        "name": spec.name,
        "audit_rows": f"{spec.row_count:,} in {format_cid(spec.rows)}",
        "groups": words.describe_groups(spec.terms),
        "selected": words.describe_selection(spec.objective, spec.terms.positive),
        "limits": describe_limits(spec.limits),
        "group_rows": f"at least {spec.group_rows_min:,}",
    }


def _print(table: list[list[str]]) -> None:
    say()
    print_table(table[0], table[1:], has_fields=False)
