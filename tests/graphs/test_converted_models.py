"""What the real converters write for scikit-learn, XGBoost and LightGBM."""

from pathlib import Path
from typing import Any

import numpy as np
import onnx
import onnxmltools
import pandas as pd
import pytest
from lightgbm import LGBMClassifier, LGBMRegressor
from onnxmltools.convert.common.data_types import FloatTensorType
from skl2onnx import to_onnx
from sklearn import ensemble, linear_model, naive_bayes, preprocessing, svm, tree
from sklearn.calibration import CalibratedClassifierCV
from sklearn.cluster import KMeans
from sklearn.compose import make_column_transformer
from sklearn.decomposition import PCA
from sklearn.discriminant_analysis import LinearDiscriminantAnalysis
from sklearn.feature_extraction.text import CountVectorizer, TfidfVectorizer
from sklearn.feature_selection import SelectKBest
from sklearn.impute import SimpleImputer
from sklearn.multiclass import OneVsRestClassifier
from sklearn.neural_network import MLPClassifier
from sklearn.pipeline import make_pipeline
from xgboost import XGBClassifier, XGBRegressor

from compute.exact.graph.form import Tensor
from compute.export.graph import encode_onnx
from compute.formats.onnx.importing import import_proto
from tests.compute.export.test_spellings import NAMES, model_of
from tests.graphs.beside_runtime import by_row, compare, load

pytestmark = pytest.mark.filterwarnings("ignore")

RANDOM = np.random.default_rng(0)
X = RANDOM.normal(size=(200, 4)).astype(np.float32)
AMOUNTS = X[:, 0] + X[:, 1] * X[:, 2] + RANDOM.normal(size=len(X)) / 2
GAPS = np.where(RANDOM.random(X.shape) < 0.15, np.nan, X)
NEW = RANDOM.normal(size=(40, 1, 4)).astype(np.float32)
TEXTS = np.array(
    ["The card is LOST", "a refund, a refund!", "Grüße aus KÖLN", "", "lost the 2 cards", "?"],
    object,
)
OPSETS = {"": 18, "ai.onnx.ml": 3}


def classes_of(count: int) -> Tensor:
    return AMOUNTS.argsort().argsort() * count // len(X)


def converted(model: Any, x: Any, y: Tensor, **options: Any) -> onnx.ModelProto:
    model.set_params(**{name: 0 for name in model.get_params() if name.endswith("random_state")})
    return to_onnx(model.fit(x, y), x[:1], target_opset=OPSETS, **options)


@pytest.mark.parametrize("labels", [["no", "yes"], [3, 5, 8, 9]], ids=len)
@pytest.mark.parametrize(
    "model",
    [
        tree.DecisionTreeClassifier(),
        tree.DecisionTreeClassifier(min_samples_split=1000),
        ensemble.RandomForestClassifier(10),
        ensemble.ExtraTreesClassifier(6),
        ensemble.GradientBoostingClassifier(n_estimators=5),
        ensemble.HistGradientBoostingClassifier(max_iter=3),
        ensemble.AdaBoostClassifier(n_estimators=3),
        ensemble.BaggingClassifier(n_estimators=3),
        linear_model.LogisticRegression(),
        linear_model.LogisticRegression(fit_intercept=False),
        linear_model.RidgeClassifier(),
        linear_model.SGDClassifier(loss="log_loss", alpha=0.1),
        svm.LinearSVC(),
        svm.SVC(),
        svm.SVC(probability=True),
        svm.SVC(kernel="poly", coef0=1, probability=True),
        svm.SVC(kernel="sigmoid", C=0.1),
        svm.SVC(kernel="linear", C=0.1),
        naive_bayes.GaussianNB(),
        LinearDiscriminantAnalysis(),
        MLPClassifier((5,), max_iter=5),
        OneVsRestClassifier(linear_model.LogisticRegression()),
        CalibratedClassifierCV(linear_model.LogisticRegression(), cv=2),
    ],
    ids=repr,
)
def test_classifiers(model: Any, labels: list[Any]) -> None:
    compare(converted(model, X, np.array(labels)[classes_of(len(labels))]), NEW)


@pytest.mark.parametrize(
    "model",
    [
        ensemble.RandomForestRegressor(4),
        ensemble.GradientBoostingRegressor(n_estimators=5),
        ensemble.IsolationForest(n_estimators=3),
        linear_model.Ridge(),
        linear_model.PoissonRegressor(),
        svm.SVR(),
        svm.LinearSVR(),
        svm.OneClassSVM(),
        preprocessing.StandardScaler(),
        preprocessing.RobustScaler(),
        preprocessing.MinMaxScaler(),
        preprocessing.Normalizer(),
        preprocessing.Binarizer(threshold=0.3),
        preprocessing.PolynomialFeatures(),
        preprocessing.KBinsDiscretizer(encode="onehot-dense"),
        SelectKBest(k=2),
        PCA(2),
        KMeans(3),
    ],
    ids=repr,
)
def test_regressors_and_transformers(model: Any) -> None:
    compare(converted(model, X, classes_of(10)), NEW)


@pytest.mark.parametrize(
    "model",
    [tree.DecisionTreeRegressor(), linear_model.Ridge(), linear_model.Ridge(fit_intercept=False)],
    ids=repr,
)
def test_several_targets(model: Any) -> None:
    compare(converted(model, X, X[:, :3] ** 2), NEW)


@pytest.mark.parametrize(
    ("kind", "classes", "options"),
    [
        (XGBClassifier, 2, {}),
        (XGBClassifier, 3, {}),
        (XGBRegressor, 9, {}),
        (XGBRegressor, 9, {"objective": "count:poisson"}),
        (XGBRegressor, 2, {"objective": "reg:logistic"}),
        (LGBMClassifier, 2, {}),
        (LGBMClassifier, 3, {}),
        (LGBMClassifier, 2, {"boosting_type": "rf", "subsample": 0.7, "subsample_freq": 1}),
        (LGBMRegressor, 9, {}),
        (LGBMRegressor, 9, {"objective": "poisson"}),
    ],
)
def test_boosted_trees_with_missing_values(kind: Any, classes: int, options: Any) -> None:
    model = kind(n_estimators=5, n_jobs=1, **options).fit(GAPS, classes_of(classes))
    is_xgboost = kind in (XGBClassifier, XGBRegressor)
    convert = onnxmltools.convert_xgboost if is_xgboost else onnxmltools.convert_lightgbm
    compare(convert(model, initial_types=[("X", FloatTensorType([None, 4]))]), GAPS[:60, None])


def test_lightgbm_with_sets_of_categories() -> None:
    x = np.column_stack((classes_of(12) * 5 % 12, X[:, 3])).astype(np.float32)
    model = LGBMRegressor(n_estimators=4, n_jobs=1, min_data_per_group=2, cat_smooth=1)
    model.fit(x, AMOUNTS, categorical_feature=[0])
    graph = onnxmltools.convert_lightgbm(model, initial_types=[("X", FloatTensorType([None, 2]))])
    assert b"BRANCH_EQ" in graph.SerializeToString()
    compare(graph, x[:60, None])


@pytest.mark.parametrize(
    "encoder",
    [
        preprocessing.OneHotEncoder(handle_unknown="ignore"),
        preprocessing.OneHotEncoder(drop="first"),
        preprocessing.OrdinalEncoder(),
        preprocessing.TargetEncoder(),
    ],
    ids=repr,
)
def test_a_pipeline_of_named_columns(encoder: Any) -> None:
    columns = {"age": GAPS[:, 0], "city": TEXTS[classes_of(3)], "rooms": classes_of(5)}
    steps = (SimpleImputer(), ["age"]), (encoder, ["city"]), (encoder, ["rooms"])
    model = make_pipeline(make_column_transformer(*steps), linear_model.LogisticRegression())
    graph = converted(model, pd.DataFrame(columns).astype({"city": object}), classes_of(2))
    compare(graph, *(column[:30, None, None] for column in columns.values()))


@pytest.mark.parametrize(
    "words",
    [
        TfidfVectorizer(),
        TfidfVectorizer(ngram_range=(1, 3), sublinear_tf=True, stop_words=["the"]),
        TfidfVectorizer(token_pattern=r"\S+", norm="l1"),
        CountVectorizer(ngram_range=(2, 2), binary=True),
        CountVectorizer(analyzer="char"),
    ],
    ids=repr,
)
def test_classifiers_of_texts(words: Any) -> None:
    model = make_pipeline(words, linear_model.LogisticRegression())
    options = {id(words): {"locale": "C.UTF-8"}}
    compare(converted(model, TEXTS, np.arange(6) % 3, options=options), TEXTS[:, None])


@pytest.mark.parametrize(
    "name", ["forest_pipeline", "xgboost", "lightgbm", "logistic", "tfidf", "mlp", "cnn", "lstm"]
)
def test_stored_models_give_their_stored_results(shared: Path, name: str) -> None:
    folder = shared / "data" / "onnx"
    model = onnx.load(folder / f"{name}.onnx")
    rows, expected = (pd.read_csv(folder / f"{name}.{it}.csv") for it in ("input", "onnxruntime"))
    feeds = [
        rows.get(port.name, rows).to_numpy(port.dtype).reshape(len(rows), 1, *port.shape[1:])
        for port in import_proto(model).inputs
    ]
    for outcome, wanted in zip(by_row(load(model), *feeds), expected.values.tolist(), strict=True):
        values = [value for y in outcome.outputs for value in y.ravel().tolist()]
        near = [it if isinstance(it, str) else pytest.approx(it, 1e-4, 2e-5) for it in wanted]
        assert values == near


def test_the_file_that_aios_writes() -> None:
    content = encode_onnx(model_of(), has_patterns=True)
    cells = [*NAMES, " nEW  yORK ", "007", "", "nowhere" * 9]
    compare(onnx.load_from_string(content), np.array(cells, object)[:, None])
