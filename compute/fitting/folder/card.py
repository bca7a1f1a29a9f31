"""The model card of a training job, with its plots.

`aios verify model` writes them again and compares them, so their released words are fixed.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from compute.exact.quantize import ONE
from compute.export.descriptions import counted, figures_of, mean_loss
from compute.export.manifest import FIRST_TRAINING_VERSION, RoundWeights
from compute.export.markup import sentence
from compute.fitting.folder.proof import SavedFit, TrainingProof
from compute.fitting.formats import FailureCause, LearnerKind
from compute.fitting.plans import describe_settings
from compute.studies.reports.blocks import (
    NO_FIGURE,
    ForestPlot,
    LinePlot,
    PlotLine,
    ReportBlock,
    TextTable,
    show_figure,
)
from compute.studies.reports.card import write_card_files
from compute.studies.reports.table_model import NO_IMPORTANCES, report_model
from compute.studies.training.doubts import TESTED_FEW, doubt_loss
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.types.model import Objective
from p2p_aios.types.trainings import trail_of

_PROOF: Final = (
    "training.json has the options, the recipes and the hash after each part. With the data, “aios "
    "verify model FOLDER --retrain DATA” repeats the training to the bit. If it was bought as a "
    "public job, proofs.cbor has the chain's record, and the prepared rows were readable there. "
    "This folder holds no rows. But the training had no differential privacy, so weights, states "
    "and features can reveal something about them."
)


def write_training_card(saved: SavedFit) -> dict[str, str]:
    """Write `README.md` and its pictures. Raises Invalid if the settings are malformed."""
    model, best = saved.model, saved.proof.best
    title = f"A model that {model.traits.verb} {model.features.label.name}"
    settings = (f"{name} {value}" for name, value in describe_settings(best.recipe).items())
    methods = f"Settings: {', '.join([*settings, f'seed {best.recipe.seed}'])}."
    report = report_model(title, model, _describe_training(saved), methods, tags="[aios]")
    report = replace(report, blocks=[block for block in report.blocks if block != NO_IMPORTANCES])
    summary = (
        f"{sentence(model.traits.opening + model.family.title)}, from a training job of AIOS on "
        f"{best.recipe.rows.total:,} rows."
    )
    warnings = [f"{sentence(text).removesuffix('.')}." for text in list_weaknesses(saved)]
    return write_card_files(report, summary, warnings, [_list_hashes(saved.proof)])


def compare_scores(saved: SavedFit) -> TextTable:
    """Put the scores on the test rows beside those of the baseline."""
    result, best = saved.result, saved.proof.best
    own, baseline = (
        figures_of(
            RoundWeights(best.states[-1], None, held.score, held.metrics), saved.model.features
        )
        for held in (result.test, result.baseline)
    )
    rows = [(title, figure, baseline.get(title, NO_FIGURE)) for title, figure in own.items()]
    note = (
        f"These scores are from {best.recipe.rows.test:,} held-back test rows, which chose neither "
        f"weights nor settings. The baseline {_describe_baseline(saved)}."
    )
    if person := saved.proof.options.person:
        note += f" No value of {person} is both among them and among the other rows."
    return TextTable("Results", ("score", "model", "baseline"), rows, note)


def list_weaknesses(saved: SavedFit) -> Iterator[str]:
    """List the warnings of the card: those about the rows, and then those about the scores."""
    result, rows = saved.result, saved.proof.best.recipe.rows.test
    loss, baseline = mean_loss(result.test.score), mean_loss(result.baseline.score)
    is_first = saved.version == FIRST_TRAINING_VERSION
    yield from saved.warnings
    if not is_first and result.spec.objective is not Objective.CHAT:
        yield from doubt_loss(loss, baseline, rows, bool(len(saved.model.classes)))
    elif loss >= baseline:
        yield f"in loss, the model does not beat the baseline, which {_describe_baseline(saved)}"
    if is_first and rows < TESTED_FEW:
        yield f"with only {counted(rows, 'test row')}, the scores are very uncertain"


def _describe_baseline(saved: SavedFit) -> str:
    if saved.result.spec.objective is Objective.CHAT:
        return "is the pretrained model alone"
    return "always predicts the " + ("most frequent class" if len(saved.model.classes) else "mean")


def _describe_training(saved: SavedFit) -> Iterator[ReportBlock]:
    yield compare_scores(saved)
    if saved.curve:
        line = PlotLine("loss", [(point.step, point.loss) for point in saved.curve])
        is_neural = saved.proof.best.recipe.learner in (LearnerKind.MLP, LearnerKind.LORA)
        yield LinePlot("Loss", "step", "training loss" if is_neural else "validation loss", [line])
    if len(saved.proof.trials) > 1:
        yield _plot_trials(saved.proof)
        yield _list_trials(saved.proof)


def _plot_trials(proof: TrainingProof) -> ForestPlot:
    """Plot the distances from the best loss: the losses themselves often look all alike."""
    lowest, rows = proof.ranking[0][0], []
    for loss, place in proof.ranking:
        distance = (loss - lowest) / ONE
        rows.append((_name_trial(proof, place), distance, 0.0, distance))
    axis = f"validation loss above the lowest, which is {show_figure(lowest / ONE, 4)}"
    return ForestPlot("Search", axis, rows, is_ratio=False)


def _list_trials(proof: TrainingProof) -> TextTable:
    settings = [describe_settings(trial.recipe) for trial in proof.trials]
    names = list(dict.fromkeys(name for own in settings for name in own))
    rows = []
    for place, trial in enumerate(proof.trials):
        if trial.validation_loss is not None:
            loss = show_figure(trial.validation_loss / ONE, 4)
        else:
            loss = "diverged" if trial.failure is FailureCause.DIVERGED else "failed"
        values = (settings[place].get(name, NO_FIGURE) for name in names)
        rows.append((_name_trial(proof, place), loss, *values))
    note = (
        f"The trials were compared on {proof.best.recipe.rows.validation:,} validation rows, which "
        "are not among the test rows. The first has the settings of a training without a search."
    )
    return TextTable("Trials", ("", "validation loss", *names), rows, note)


def _name_trial(proof: TrainingProof, place: int) -> str:
    return f"trial {place + 1}" + (" (kept)" if place == proof.best_place else "")


def _list_hashes(proof: TrainingProof) -> TextTable:
    best = proof.best
    rows = [
        ("data", best.recipe.data.hex()),
        ("recipe", format_cid(proof.work_of(best).recipe)),
        (f"states of its {counted(len(best.states), 'part')}", trail_of(best.states).hex()),
        ("last state", format_cid(best.states[-1])),
        ("options and all trials", format_cid(cid_of(schema.encode(proof)))),
    ]
    return TextTable("Proof of training", ("", "hash"), rows, _PROOF)
