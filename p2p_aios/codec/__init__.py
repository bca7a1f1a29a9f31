"""Encoding of data: deterministic CBOR, typed schemas, JSON, and content identifiers.

Read in this order: `cbor` (the bytes), `schema` with `limits` and `converters` (typed values),
`tagged` (open families), `versions` (how an encoding grows), `trusted` and `finding` (faster, for
our own bytes). Independent of these are `cid`, `frames`, `varint`, `url`, `hosts` and
`remembering`.
"""
