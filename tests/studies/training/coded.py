"""Codes data frames in one place, so that learners can be tested without a study."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pyarrow as pa

from compute.exact.tabular import GAP, TableGoal
from compute.features import document as d
from compute.features.codes import code_table, input_columns
from compute.features.encoding import stamp_features
from compute.features.inputs import read_labels
from compute.features.scaling import scaling_of
from compute.studies.training.table import CUTS_MAX, FOLDS, CodedRows, PooledTable


def features_of(frame, label, goal):
    def scaling(name):
        return scaling_of(frame[name].to_numpy(float), np.ones(len(frame), int))

    def levels(name):
        return tuple(sorted(map(str, frame[name].dropna().unique())))

    features = tuple(
        d.NumberFeature(name, *scaling(name), bool(frame[name].isna().any()))
        if pd.api.types.is_numeric_dtype(frame[name])
        else d.CategoryFeature(name, levels(name), bool(frame[name].isna().any()))
        for name in frame.columns.drop(label)
    )
    if goal is TableGoal.POISSON:
        own = d.NumberLabel(label, "0", scaling(label)[0])
    elif goal is TableGoal.REGRESSION:
        own = d.NumberLabel(label, *scaling(label))
    else:
        own = d.ClassLabel(label, levels(label))
    return stamp_features(d.FeaturesDocument(1, own, features, (), 16))


def code_rows(features, frame, seed=0):
    table, label = pa.Table.from_pandas(frame, preserve_index=False), features.label
    labels = read_labels(label, table[label.name], ())[0].astype(float)
    if isinstance(label, d.NumberLabel):
        labels = (labels - float(label.center)) / float(label.scale)
    folds = np.random.default_rng(seed).integers(FOLDS, size=len(frame), dtype=np.uint8)
    return CodedRows(code_table(features, table), labels, np.ones(len(frame)), folds)


def code_frame(frame, label, goal, held=(0,), cell_min=3):
    """The features, the table and the rows."""
    features = features_of(frame, label, goal)
    rows, columns = code_rows(features, frame), input_columns(features)
    cuts = tuple(
        () if column.categories else cuts_of(own[own != GAP])
        for column, own in zip(columns, rows.codes, strict=True)
    )
    outputs = len(features.label.classes) if goal is TableGoal.MULTICLASS else 1
    return features, PooledTable(goal, outputs, columns, cuts, len(frame), held, cell_min), rows


def cuts_of(codes):
    if len(values := np.unique(codes)) > CUTS_MAX:
        shares = np.linspace(0, 1, CUTS_MAX + 1, endpoint=False)
        values = np.unique(np.quantile(codes, shares, method="lower"))
    return tuple(values[1:].tolist())


def take(rows, places):
    parts = {name: getattr(rows, name)[places] for name in ("labels", "weights", "folds")}
    return replace(rows, codes=np.ascontiguousarray(rows.codes[:, places]), **parts)
