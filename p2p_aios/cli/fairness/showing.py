"""What the commands print about fairness."""

from collections.abc import Sequence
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
from p2p_aios.ledger.fairness.queries import AuditStatus, FairnessVerdict, Standards
from p2p_aios.ledger.fairness.records import Standard
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.system.terminal import say
from p2p_aios.types.standards import PublishStandard

if TYPE_CHECKING:
    from compute.sdk.fairness import StandardDraft, TaskFairness

_UNJUDGED: Final = {
    AuditStatus.OPEN: "the validators are at work; repeat this command for their verdict",
    AuditStatus.UNFIT: "the validators cannot apply the model to the audit rows",
    AuditStatus.EXPIRED: "the validators have not agreed in time; this command orders it again",
}


def draw(file: Path | None, report: FairnessReport, course: words.Course | None = None) -> None:
    if file is not None:
        from compute.sdk.fairness import plot_fairness

        write_file(file, plot_fairness(report, course, picture_format(file)))


def tell_report(report: FairnessReport) -> None:
    if current().is_json:
        emit(report)
        return
    emit_fields(words.summarise(report))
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
    tell_report(counted.report)
    _print(words.course_table(counted.course))


def tell_audit(verdict: FairnessVerdict) -> None:
    if current().is_json:
        emit(verdict)
        return
    subject = f"model {verdict.model} under standard {verdict.standard}"
    if verdict.report is None:
        code = f" ({verdict.finding.unfit})" if verdict.finding else ""
        say(f"{subject}: {_UNJUDGED[verdict.status]}{code}")
        return
    tell_report(verdict.report)
    say()
    for objection in verdict.objections:
        say(f"✗ {words.describe_objection(objection)}", colour="red")
    if verdict.objections:
        say(f"refused: {subject}")
    else:
        say(f"✓ passed: {subject}", colour="green")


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


def tell_standards(standards: Sequence[Standard]) -> None:
    if current().is_json:
        emit(standards, Standards)
        return
    keys = key_names()
    rows = [
        (
            str(standard.number),
            standard.spec.name,
            keys.get(standard.owner) or format_address(standard.owner),
            ", ".join(column.name for column in standard.spec.terms.columns),
            words.describe_limits(standard.spec.limits),
        )
        for standard in standards
    ]
    print_table(("number", "name", "owner", "groups", "limits"), rows)


def _describe(spec: PublishStandard) -> dict[str, str]:
    return {
        "name": spec.name,
        "audit_rows": f"{spec.row_count:,} in {format_cid(spec.rows)}",
        "groups": words.describe_groups(spec.terms),
        "selected": words.describe_selection(spec.objective, spec.terms.positive),
        "limits": words.describe_limits(spec.limits),
        "group_rows": f"at least {spec.group_rows_min:,}",
    }


def _print(table: list[list[str]]) -> None:
    say()
    print_table(table[0], table[1:], has_fields=False)
