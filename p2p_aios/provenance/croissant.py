"""Croissant 1.1 documents for datasets (MLCommons). Other tools for machine learning read them.

The data itself is private. So the only file of the document is the object on the storage network,
or the commitment to the content. The terms of use are terms of the Data Use Ontology (DUO).
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import digest_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.provenance.card import DataCard
from p2p_aios.pump.dataset import Dataset, DataTable
from p2p_aios.types.datasets import METADATA_BYTES_MAX, UseTerms
from p2p_aios.units import Cid, Hash

DUO: Final = "http://purl.obolibrary.org/obo/DUO_"
_CONFORMS_TO: Final = "http://mlcommons.org/croissant/1.1"
_CR: Final = "http://mlcommons.org/croissant/"
_PLAIN_TERMS: Final = (
    "citeAs", "column", "equivalentProperty", "extract", "field", "fileObject", "fileProperty",
    "fileSet", "format", "includes", "isLiveDataset", "jsonPath", "key", "md5", "parentField",
    "path", "recordSet", "references", "regex", "repeated", "replace", "samplingRate", "separator",
    "source", "subField", "transform",
)  # fmt: skip
_CONTEXT: Final[dict[str, Any]] = {
    "@language": "en",
    "@vocab": "https://schema.org/",
    "aios": "urn:aios:",
    "conformsTo": "dct:conformsTo",
    "cr": _CR,
    "data": {"@id": "cr:data", "@type": "@json"},
    "dataType": {"@id": "cr:dataType", "@type": "@vocab"},
    "dct": "http://purl.org/dc/terms/",
    "examples": {"@id": "cr:examples", "@type": "@json"},
    "rai": f"{_CR}RAI/",
    "sc": "https://schema.org/",
    **{term: f"cr:{term}" for term in _PLAIN_TERMS},
}
_KINDS: Final = (
    ("int", "sc:Integer"), ("uint", "sc:Integer"), ("decimal", "sc:Float"), ("float", "sc:Float"),
    ("double", "sc:Float"), ("halffloat", "sc:Float"), ("bool", "sc:Boolean"), ("date", "sc:Date"),
    ("timestamp", "sc:DateTime"), ("time", "sc:Time"),
)  # fmt: skip
"""Croissant's type for the beginning of an Arrow type. All others are text."""


@dataclass(frozen=True, slots=True)
class Description:
    """What the owner says about a dataset."""

    name: str
    text: str
    license: str
    """URL of a licence."""
    terms: UseTerms
    stored: Cid | None = None
    """Name of the object on the storage network."""


def write_croissant(
    dataset: Dataset, said: Description, commitment: Hash, cards: Sequence[DataCard]
) -> bytes:
    """The document, in canonical JSON. Raises Invalid(`metadata_too_large`)."""
    document = {
        "@context": _CONTEXT,
        "@type": "sc:Dataset",
        "conformsTo": _CONFORMS_TO,
        "name": said.name,
        "description": said.text or said.name,
        "license": said.license,
        "usageInfo": [f"{DUO}{code:07d}" for code in said.terms.codes],
        "distribution": [_file(said.stored, commitment)],
        "recordSet": [_record_set(table) for table in dataset.tables],
        "aios:card": [schema.to_json(card) for card in cards],
    }
    text = json.dumps(document, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    if len(text.encode()) > METADATA_BYTES_MAX:
        raise Invalid(
            "metadata_too_large",
            f"the description has more than {METADATA_BYTES_MAX} bytes: describe fewer tables",
        )
    return text.encode()


def read_cards(document: bytes) -> tuple[DataCard, ...]:
    """The data cards of a document. Empty if it has none that we know."""
    try:
        found = json.loads(document).get("aios:card", [])
        return tuple(schema.from_json(DataCard, card) for card in found)
    except (ValueError, AttributeError, TypeError, Invalid):
        return ()


def _file(stored: Cid | None, commitment: Hash) -> dict[str, Any]:
    if stored is None:
        return {
            "@type": "cr:FileObject",
            "@id": "content",
            "name": "content",
            "description": "Private. The sha256 is a salted commitment.",
            "contentUrl": f"aios:{commitment.hex()}",
            "encodingFormat": "application/vnd.apache.parquet",
            "sha256": commitment.hex(),
        }
    return {
        "@type": "cr:FileObject",
        "@id": "content",
        "name": "content",
        "description": "Encrypted, on the AIOS storage network. The owner can grant access.",
        "contentUrl": f"ipfs://{format_cid(stored)}",
        "encodingFormat": "application/vnd.ipld.dag-cbor",
        "sha256": digest_of(stored).hex(),
    }


def _record_set(table: DataTable) -> dict[str, Any]:
    return {
        "@type": "cr:RecordSet",
        "@id": table.title,
        "name": table.title,
        **({"description": table.comment} if table.comment else {}),
        "key": [{"@id": f"{table.title}/{column}"} for column in table.key],
        "field": [
            {
                "@type": "cr:Field",
                "@id": f"{table.title}/{column.name}",
                "name": column.name,
                **({"description": column.comment} if column.comment else {}),
                "dataType": _kind_of(column.kind),
                "source": {
                    "fileObject": {"@id": "content"},
                    "extract": {"column": column.name},
                },
            }
            for column in table.columns
        ],
    }


def _kind_of(arrow: str) -> str:
    return next((kind for start, kind in _KINDS if arrow.startswith(start)), "sc:Text")
