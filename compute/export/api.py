"""The front door for using a trained model, and for the files that other tools open."""

from compute.export.embedding import inherited_rule
from compute.export.evaluation import (
    classes_of,
    count_rows,
    counted_shard,
    has_scored_start,
    read_report,
    score_start,
)
from compute.export.graph import describe_input, encode_onnx, input_names
from compute.export.labels import has_own_type, type_predictions
from compute.export.manifest import (
    ModelManifest,
    ModelSource,
    RoundWeights,
    is_model_folder,
    read_manifest,
)
from compute.export.metric_titles import title_metrics
from compute.export.model import (
    AllowedFamily,
    PredictedRows,
    TrainedModel,
    as_table,
    kept_cells,
    load_model,
    open_family,
    prediction_cells,
    prediction_names,
    read_folder_features,
    write_predictions,
)
from compute.export.odd_values import (
    OddValueTally,
    OddValueWarning,
    describe_odd_values,
    describe_typical,
    explain_unknown,
    find_odd_values,
)
from compute.export.place import check_place, open_folder, own_paths
from compute.export.recommending import Recommender
from compute.export.tabular import as_tabular, as_trained, importances, share_by_feature
from compute.export.traits import USUAL_USE, ExportTraits
from compute.export.weights import TensorForm, WeightsLayout
from compute.export.xgboost import encode_xgboost, xgboost_frame
