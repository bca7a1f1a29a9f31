"""The part of a survival report that shows the Cox model."""

from dataclasses import replace

from compute.studies.kinds.survival.settings import SurvivalSettingsV2
from compute.studies.meta.report import present_meta
from compute.studies.reports.blocks import ReportBlock, TextTable, show_figure, show_p
from compute.studies.reports.coefficients import present_coefficients
from compute.studies.reports.labels import label_of
from compute.studies.reports.terms import describe_terms, read_terms
from compute.studies.result import StudyResult


def present_cox(settings: SurvivalSettingsV2, result: StudyResult) -> tuple[list[ReportBlock], str]:
    """Make the blocks, and the sentences for the paragraph of methods."""
    if "coefficients" not in result.tables:
        return [], ""
    measure = "Cause-specific hazard ratio" if settings.competing else "Hazard ratio"
    table, *plots = present_coefficients(result, measure)
    assert isinstance(table, TextTable), "the table comes first"
    how = "Pooled from the sites' own fits" if settings.meta else "Stratified by site"
    how += ", with propensity weights." if settings.propensity else "."
    blocks = [replace(table, note=f"{how} {table.note}".strip()), *plots]
    methods = [*_describe_model(settings, result, measure), describe_terms(result)]
    if settings.meta:
        pooled, pooling = present_meta(result, measure)
        blocks += pooled
        methods += pooling, "Proportional hazards were not tested."
    else:
        blocks.append(_summarise(result))
        if "proportional_hazards" in result.tables:
            blocks.append(_tabulate_tests(settings, result))
        methods += _describe_assessment(settings, result)
    return blocks, " ".join(filter(None, methods))


def _summarise(result: StudyResult) -> TextTable:
    facts = result.facts
    rows = [
        (name.title(), show_figure(facts[name])) for name in ("rows", "persons") if name in facts
    ]
    # With the total, a group's hidden count would follow from the others.
    counts = [group["events"] for group in result.tables["groups"].records()]
    shown = [count for count in counts if isinstance(count, int)]
    rows.append(("Events", show_figure(sum(shown) if shown == counts else None)))
    if "concordance" in facts:
        value = show_figure(facts["concordance"])
        error = show_figure(facts["concordance_std_error"], 2)
        rows.append(("Concordance (standard error)", f"{value} ({error})"))
        note = "A concordance of 0.5 is chance. On new rows, it is usually lower than here."
    else:
        note = f"There is no concordance, because {facts['concordance_omitted']}."
    return TextTable("Cox model", ("Figure", "Value"), rows, note)


def _tabulate_tests(settings: SurvivalSettingsV2, result: StudyResult) -> TextTable:
    labels = {term.name: term.label for term in read_terms(result)}
    tests = result.tables["proportional_hazards"].rows
    names = [labels.get(str(name), str(name)) for name, *_ in tests[:-1]]
    rows = [
        (name, show_figure(statistic), str(df), show_p(p))
        for name, (_, statistic, df, p) in zip([*names, "All terms"], tests, strict=True)
    ]
    note = "A small p suggests that the hazard ratio changes with time."
    if settings.robust:
        note += " As in R, this test does not use the robust variance, so it is only a guide."
    return TextTable("Test of proportional hazards", ("Term", "χ²", "df", "p"), rows, note)


def _describe_model(settings: SurvivalSettingsV2, result: StudyResult, measure: str) -> list[str]:
    strata = [label_of(column, result) for column in settings.strata]
    if settings.meta:
        stratified = f", stratified by {' and '.join(strata)}," if strata else ""
        said = [
            f"A Cox model with all listed terms{stratified} was fitted to the complete rows of "
            "each site alone, with Efron's method for ties."
        ]
    else:
        said = [
            f"{measure}s are from one Cox model with all listed terms, stratified by "
            f"{' and '.join(['site', *strata])}, with Efron's method for ties and Wald intervals."
        ]
    if settings.competing:
        said.append("In this model, a competing event counts as censoring.")
    if settings.start:
        start, stop = label_of(settings.start, result), label_of(settings.time, result)
        said.append(f"Its rows are the intervals ({start}, {stop}] of a counting process.")
    if settings.person:
        person = label_of(settings.person, result)
        said.append(f"Standard errors are robust (sandwich), clustered by {person} within sites.")
    elif settings.robust:
        said.append("Standard errors are robust (sandwich), and take rows as independent.")
    return said


def _describe_assessment(settings: SurvivalSettingsV2, result: StudyResult) -> list[str]:
    said = []
    if "concordance" in result.facts:
        pairs = "weighted pairs" if settings.propensity else "pairs"
        said.append(f"Harrell's concordance was calculated from {pairs} within the strata.")
    if why := result.facts.get("proportional_hazards_omitted"):
        return [*said, f"Proportional hazards were not tested, because {why}."]
    return [
        *said,
        "Proportional hazards were tested by the score test of Grambsch and Therneau, with the "
        "Kaplan–Meier transform of time and the model-based variance.",
    ]
