"""An earlier version of a features document, for a chain whose validators read no later one."""

from dataclasses import replace

from compute.features.document import (
    FIRST_VERSION,
    ChatLayout,
    ColumnType,
    Feature,
    FeatureLabel,
    FeaturesDocument,
    TokenFeature,
    tokens_of,
)
from compute.features.encoding import stamp_features
from compute.features.notation import ScaledColumn
from p2p_aios.tables.names import listed, quoted


def fall_back(
    document: FeaturesDocument, version: int = FIRST_VERSION
) -> tuple[FeaturesDocument, list[str]] | None:
    """The document in version 1 to 3, and what it loses. None if its task cannot do without it."""
    losses: list[str] = []
    if document.types:
        if any(column.type == ColumnType.DURATION for column in document.types):
            return None
        names = listed([column.name for column in document.types])
        losses.append(f"the model does not know the type or the time zone of {names}")
        document = replace(document, types=None)
    tokens = tokens_of(document)
    if version < 3 and tokens and tokens.layout and tokens.layout.is_verbatim:
        losses.append("chats lose the blanks around messages, and thoughts are not learned as such")
        layout = replace(tokens.layout, is_verbatim=None)
        document = replace(document, features=(replace(tokens, layout=layout),))
    older = stamp_features(_as_first(document, losses) if version == FIRST_VERSION else document)
    return (older, losses) if older.version <= version else None


def _as_first(document: FeaturesDocument, losses: list[str]) -> FeaturesDocument:
    decision = document.decision
    if decision is not None and decision.threshold is None and document.fairness is not None:
        losses.append("only the groups use the positive class, and the scores do not")
        decision = None
    label = _plain(document.label, losses)
    features = tuple(_plain(feature, losses) for feature in document.features)
    return replace(document, label=label, features=features, decision=decision)


def _plain[AnyColumn: (Feature, FeatureLabel)](column: AnyColumn, losses: list[str]) -> AnyColumn:
    if isinstance(column, ScaledColumn) and column.notation and not column.notation.is_required:
        losses.append(
            f"agents and contributors with a budget lack the notation of {quoted(column.name)}"
        )
        return replace(column, notation=None)
    if isinstance(column, TokenFeature) and column.layout == ChatLayout():
        losses.append('chats need roles and contents, and turns with "weight": 0 are learned, too')
        return replace(column, layout=None)
    return column
