"""Croissant 1.1 documents for datasets (MLCommons). Other tools for machine learning read them.

The data itself is private. So the only file of the document is the object on the storage network,
or the commitment to the content. The terms of use are terms of the Data Use Ontology (DUO), and
say what the chain enforces: research comes with DUO_0000046 (non-commercial), a list of users is
DUO_0000026, and a last epoch DUO_0000025.

The `url` is `ipfs://` with the object's CID, and `sha256` the hash of its first block. Without an
object, both hold the salted commitment, because Croissant's validator demands a checksum, and a
real one would let people test guesses.
"""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import digest_of, format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.provenance.card import DataCard
from p2p_aios.provenance.licences import forbids_commerce
from p2p_aios.system.terminal import json_line
from p2p_aios.tables.dataset import Dataset, DataTable
from p2p_aios.types.datasets import METADATA_BYTES_MAX, Use, UseTerms
from p2p_aios.units import Address, Cid, Hash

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
_FILE_ID: Final = "content"
_USER_RESTRICTION: Final = 26
_TIME_LIMIT: Final = 25
_NO_LICENCE: Final = {
    "@type": "sc:CreativeWork",
    "name": "No licence is given",
    "description": "Ask the owner before any use that usageInfo does not allow.",
}
"""Croissant requires the property, so its absence would not say this."""


@dataclass(frozen=True, slots=True)
class Description:
    """What the owner says about a dataset."""

    name: str
    text: str
    license: str
    """URL or name of a licence. Empty if none is given."""
    terms: UseTerms
    stored: Cid | None = None
    """Name of the object on the storage network."""
    owner: Address | None = None
    published: date | None = None


def write_croissant(
    dataset: Dataset, said: Description, commitment: Hash, cards: Sequence[DataCard]
) -> bytes:
    """The document, in canonical JSON. Raises Invalid(`metadata_too_large`)."""
    file, ids = _file(said.stored, commitment), {_FILE_ID}
    document = {
        "@context": _CONTEXT,
        "@type": "sc:Dataset",
        "conformsTo": _CONFORMS_TO,
        "name": said.name,
        "description": said.text or said.name,
        "license": said.license or _NO_LICENCE,
        "url": file["contentUrl"],
        "usageInfo": _usage_info(said.terms),
        "distribution": [file],
        "recordSet": [_record_set(table, _new_id(table.title, ids)) for table in dataset.tables],
        "aios:card": [schema.to_json(card) for card in cards],
    }
    if said.owner is not None:
        document["creator"] = {"@type": "sc:Organization", "name": format_address(said.owner)}
    if said.published is not None:
        document["datePublished"] = said.published.isoformat()
    text = format_document(document)
    if len(text.encode()) > METADATA_BYTES_MAX:
        raise Invalid(
            "metadata_too_large",
            f"the description has more than {METADATA_BYTES_MAX} bytes: describe fewer tables",
        )
    return text.encode()


def format_document(document: dict[str, Any]) -> str:
    """Canonical JSON."""
    return json_line(document, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


def parse_document(document: bytes) -> dict[str, Any]:
    """Empty if it is no JSON object: the chain does not check the document."""
    try:
        parsed = json.loads(document)
    except ValueError, RecursionError:
        return {}
    return parsed if isinstance(parsed, dict) else {}


def read_licence(document: bytes) -> str:
    """The licence that a document names. Empty if it names none."""
    licence = parse_document(document).get("license")
    if not licence or licence == _NO_LICENCE:
        return ""
    return licence if isinstance(licence, str) else json_line(licence)


def read_cards(document: bytes) -> tuple[DataCard, ...]:
    """The data cards of a document. Empty if it has none that we know."""
    try:
        cards = parse_document(document).get("aios:card", [])
        return tuple(schema.from_json(DataCard, card) for card in cards)
    except ValueError, AttributeError, TypeError, Invalid:
        return ()


def _usage_info(terms: UseTerms) -> list[dict[str, str]]:
    # In DUO, research alone includes that of companies. On the chain, it does not.
    uses = {*terms.codes, Use.NON_COMMERCIAL} if forbids_commerce(terms) else set(terms.codes)
    names = {int(use): use.name.lower().replace("_", " ") for use in sorted(uses)}
    if terms.users is not None:
        users = ", ".join(["the owner", *map(format_address, terms.users)])
        names[_USER_RESTRICTION] = f"only for these accounts: {users}"
    if terms.until is not None:
        names[_TIME_LIMIT] = f"a use can begin until epoch {terms.until} of the chain"
    return [
        {
            "@type": "sc:DefinedTerm",
            "name": name,
            "termCode": f"DUO_{code:07d}",
            "url": f"{DUO}{code:07d}",
        }
        for code, name in names.items()
    ]


def _file(stored: Cid | None, commitment: Hash) -> dict[str, Any]:
    if stored is None:
        return {
            "@type": "cr:FileObject",
            "@id": _FILE_ID,
            "name": "content",
            "description": "Private. The sha256 is a salted commitment, not the hash of a file.",
            "contentUrl": f"aios:{commitment.hex()}",
            "encodingFormat": "application/vnd.apache.parquet",
            "sha256": commitment.hex(),
        }
    return {
        "@type": "cr:FileObject",
        "@id": _FILE_ID,
        "name": "content",
        "description": "Encrypted, on the AIOS storage network. The owner can grant access.",
        "contentUrl": f"ipfs://{format_cid(stored)}",
        "encodingFormat": "application/vnd.ipld.dag-cbor",
        "sha256": digest_of(stored).hex(),
    }


def _new_id(name: str, taken: set[str]) -> str:
    """An id that is like the name and not yet taken, and takes it. Ids are parts of an IRI."""
    id = plain = re.sub(r"^\.|[^\w.-]", "_", name) or "_"
    number = 1
    while id in taken:
        number += 1
        id = f"{plain}_{number}"
    taken.add(id)
    return id


def _record_set(table: DataTable, id: str) -> dict[str, Any]:
    taken: set[str] = set()
    fields = {column.name: f"{id}/{_new_id(column.name, taken)}" for column in table.columns}
    return {
        "@type": "cr:RecordSet",
        "@id": id,
        "name": table.title,
        **({"description": table.comment} if table.comment else {}),
        "key": [{"@id": fields[column]} for column in table.key],
        "field": [
            {
                "@type": "cr:Field",
                "@id": fields[column.name],
                "name": column.name,
                **({"description": column.comment} if column.comment else {}),
                "dataType": _kind_of(column.kind),
                "source": {
                    "fileObject": {"@id": _FILE_ID},
                    "extract": {"column": column.name},
                },
            }
            for column in table.columns
        ],
    }


def _kind_of(arrow: str) -> str:
    return next((kind for start, kind in _KINDS if arrow.startswith(start)), "sc:Text")
