"""What `aios model` prints about models."""

from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from compute.export.api import AllowedFamily, ModelManifest, RoundWeights
from compute.export.chain_api import ModelReview, ProvenModel, read_review
from compute.export.descriptions import (
    UNCHECKED,
    describe_figures,
    describe_guarantee,
    describe_protection,
    describe_stated,
    describe_updates,
    describe_weights,
    full_name,
    short_name,
)
from compute.fairness.words import describe_groups
from compute.features.api import FeaturesDocument, VectorFeature, describe_column, inputs_of
from p2p_aios.cli.model.owners import key_names
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.session import current
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.types.model_records import ModelRecord, ModelRecorded


def tell_model(
    manifest: ModelManifest,
    features: FeaturesDocument,
    family: AllowedFamily,
    place: dict[str, str],
    proven: ProvenModel | None = None,
) -> None:
    """place: where the model is kept. proven: for a model that is in no `folder`."""
    if manifest.is_training_folder:
        from p2p_aios.cli.model.fitted import tell_fitted

        tell_fitted(place["folder"], manifest)
        return
    if manifest.is_study_folder:
        from p2p_aios.cli.model.studied import tell_studied

        tell_studied(place["folder"], manifest, features, family.title)
        return
    review = ModelReview(manifest, features, proven) if proven else _read_review(place["folder"])
    stated = review.proven.stated if review else None
    job = review.proven.training if review else None
    datasets = [id.hex() for id in job.order.datasets] if job else []
    warnings = review.warnings() if review else []
    if current().is_json:
        parts = review.contributors() if review else {}
        added = {
            "columns": schema.to_json(features),
            "contributors": {name: asdict(part) for name, part in parts.items()},
            "warnings": warnings,
            "stated": stated and schema.to_json(stated),
        }
        if job is not None:
            added |= {"training": job.id.hex(), "datasets": datasets}
        emit_json({**place, **schema.to_json(manifest), **added})
        return
    record, parent, task = manifest.record, manifest.parent, manifest.task
    start = review.base if review else None
    fields = {
        "name": record and f"{short_name(record)}, number {record.number}",
        "owner": record and format_address(record.owner),
        **place,
        "model": family.title,
        "predicts" if inputs_of(features).is_by_row else "recommends": features.label.name,
        "best": review.proven.origin
        if review and not task
        else describe_weights(manifest.best, features, start),
        "last": task and describe_weights(manifest.last, features, start),
        "protection": task and (review.protection if review else describe_protection(manifest)),
        "updates": task and describe_updates(manifest.masking),
        "groups": features.fairness
        and describe_groups(features.fairness)
        + ("; see `aios model fairness`" if not stated else ""),
        "started_from": parent and full_name(parent),
        "task": task and task.hex(),
        "training": job and job.id.hex(),
        "datasets": ", ".join(datasets),
        "best_weights": format_cid(manifest.best.cid),
        "last_weights": task and format_cid(manifest.last.cid),
        "features": format_cid(manifest.features),
    }
    emit_fields({name: text for name, text in fields.items() if text})
    if review and task:
        say("", *map(named, review.lines(key_names())))
    _warn_about(manifest, features, warnings)


def _warn_about(manifest: ModelManifest, features: FeaturesDocument, warnings: list[str]) -> None:
    for warning in warnings:
        warn(named(warning))
    if not manifest.is_finished:
        warn("this model is from a task that was not finished: later rounds may be better")
    if not manifest.has_proven_features:
        warn("the features are not proven, because the chain names none for this model")
    elif manifest.task and isinstance(features.features[0], VectorFeature):
        warn("it takes numbered columns; if its rows came from a features.json, give --features")


def tell_columns(features: FeaturesDocument) -> None:
    if not current().is_json:
        say()
        rows = [(c.name, *describe_column(c)) for c in features.features]
        rows.append((features.label.name, *inputs_of(features).describe_label()))
        print_table(("column", "kind", "values"), rows)


def tell_records(records: Sequence[ModelRecord]) -> None:
    if current().is_json:
        emit_json([schema.to_json(record) for record in records])
        return
    keys = key_names()
    rows = [
        (
            str(record.number),
            short_name(record),
            keys.get(record.owner) or format_address(record.owner),
            describe_figures(
                RoundWeights(record.best, record.round, record.score, record.metrics), record.model
            )
            or describe_stated(record.stated, is_short=True),
            "-"
            if record.guarantee is None
            else describe_guarantee(record.guarantee)
            + (", not for its parent" if record.parent else ""),
        )
        for record in records
    ]
    print_table(("number", "name", "owner", "results", "guarantee of its task"), rows)


def tell_import(event: ModelRecorded, results: str) -> None:
    if current().is_json:
        emit(event)
    else:
        emit_fields(
            {"name": full_name(event), "number": event.number, "results": results or UNCHECKED}
        )


def _read_review(folder: str) -> ModelReview | None:
    """A folder is shown also without proofs, such as one from a migration."""
    try:
        return read_review(Path(folder))
    except Invalid as fault:
        warn(f"cannot say who is in this model: {fault.message}")
        return None
