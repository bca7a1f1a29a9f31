"""`aios model fairness`."""

from pathlib import Path
from typing import Annotated

import typer

from compute.fairness.words import describe_no_choice
from compute.planning.api import refuse_overwriting
from p2p_aios.cli.fairness.options import GroupOptions, PlotOption
from p2p_aios.cli.model.options import LastOption, ModelArgument, ModelFlags, ModelThresholdOption
from p2p_aios.cli.shell.display import warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.table_options import TableReading


@spread
def fairness(
    model: ModelArgument,
    file: Annotated[
        Path | None,
        typer.Argument(metavar="[TABLE]", help="Rows with their labels and sensitive columns."),
    ] = None,
    *,
    options: GroupOptions,
    label: Annotated[
        str | None,
        typer.Option(metavar="COLUMN", help="The ideal decisions. Default: the model's label."),
    ] = None,
    threshold: ModelThresholdOption = None,
    plot: PlotOption = None,
    last: LastOption = False,
    flags: ModelFlags,
    reading: TableReading,
) -> None:
    """Show how a model treats groups: eq. (9), demographic parity, equalized odds and errors.

    Without a table, this is the validators' report on the test rows of its task, round by round.
    For a folder of `aios study train --group`, it is what the sites state.

    \b
    aios model fairness model people.csv --group sex --plot fairness.png
    aios model fairness income people.csv --group age:30,50 --ideal-table rules.csv
    aios model fairness income
    """
    from compute.export.api import own_paths, read_manifest
    from compute.sdk.fairness import measure_fairness, read_fairness
    from compute.sdk.models import prove_model
    from p2p_aios.cli.fairness.showing import draw, tell_report, tell_task

    if plot is not None:
        refuse_overwriting(plot, file, *own_paths(Path(model)))
    if file is None:
        if label is not None or threshold is not None or options != GroupOptions():
            raise typer.BadParameter("these options are for a TABLE; give one after MODEL")
        source = flags.folder_of(model) or flags.ask_about(model, prove_model).proven
        if isinstance(source, Path) and read_manifest(source).is_study_folder:
            from p2p_aios.cli.model.studied import tell_stated_fairness

            if plot is not None:
                raise typer.BadParameter("for the model of a study, --plot needs a TABLE")
            tell_stated_fairness(source)
            return
        counted = read_fairness(source, last=last)
        subject = f"{model}, round {counted.round}, on the test rows of its task"
        draw(plot, counted.report, subject, counted.course)
        tell_task(counted)
        for note in describe_no_choice(counted.report):
            warn(note)
        return
    trained = flags.load(model, last=last)
    if threshold is not None:
        trained = trained.with_decision(options.positive, threshold)
    report = measure_fairness(
        trained, file, options.groups or (), label=label,
        ideal=options.ideal(flags.modules), positive=options.positive,
        group_rows_min=options.group_rows, reading=reading.options(), on_warning=warn,
    )  # fmt: skip
    ideal = options.describe_ideal(label or trained.features.label.name)
    draw(plot, report, f"{model} on {file.name}; ideal: {ideal}")
    rule = {} if trained.threshold is None else {"threshold": str(trained.threshold)}
    tell_report(report, {"ideal": ideal} | rule)
