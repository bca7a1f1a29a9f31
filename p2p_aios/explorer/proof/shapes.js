// Converts between the JSON of the RPC and CBOR, with the shapes that `explorer/shapes.py` describes.

import {
  areEqual, bytesToHex, decode, encode, formatAddress, formatCid, hexToBytes, parseAddress,
  parseCid, wideFromBytes, wideToBytes,
} from "./codec.js";
import { ProofFault } from "./fault.js";

const same = (value) => value;
const isAdded = (field) => field.length > 2;

/** [JSON to CBOR value, CBOR value to JSON] of single values. */
const SCALARS = {
  int: [same, same],
  bool: [same, same],
  text: [same, same],
  hex: [hexToBytes, bytesToHex],
  wide: [(text) => wideToBytes(BigInt(text)), (bytes) => String(wideFromBytes(bytes))],
  amount: [(text) => smallest(BigInt(text)), String],
  address: [parseAddress, formatAddress],
  cid: [parseCid, formatCid],
};

/** Numbers where they are exact, as the decoder gives them. */
export const smallest = (value) => (value <= Number.MAX_SAFE_INTEGER ? Number(value) : value);

export class Shapes {
  /** `described`: the answer of /explorer/proof/shapes.json. */
  constructor({ types, tables, governed }) {
    this.types = types;
    this.tables = tables;
    this.governed = governed;
  }

  /** Canonical bytes of a value in its JSON form. Throws ProofFault(`schema_mismatch`). */
  encode(shape, json) {
    try {
      return encode(this.#toPlain(shape, json));
    } catch (fault) {
      throw asMismatch(fault, shape);
    }
  }

  /** The JSON form of canonical bytes. Throws ProofFault: `schema_mismatch`, `cbor_not_canonical`. */
  decode(shape, data) {
    const plain = decode(data);
    try {
      return this.#toJson(shape, plain);
    } catch (fault) {
      throw asMismatch(fault, shape);
    }
  }

  #toPlain(shape, json) {
    if (typeof shape === "string") {
      return shape in SCALARS ? SCALARS[shape][0](json) : this.#namedToPlain(shape, json);
    }
    if (shape.optional) return json === null ? null : this.#toPlain(shape.optional, json);
    if (shape.list) return json.map((each) => this.#toPlain(shape.list, each));
    if (shape.variants) {
      return [Number(findKey(shape.variants, json.type)), ...this.#toPlain(json.type, json)];
    }
    return shape.tuple.map((each, index) => this.#toPlain(each, json[index]));
  }

  #namedToPlain(name, json) {
    const { fields, words, members } = this.types[name];
    if (fields) {
      // One more would be shown, too, although no hash covers it.
      const given = Object.keys(json).filter((key) => key !== "type").length;
      const expected = fields.filter((field) => field[0] in json || !isAdded(field)).length;
      if (given !== expected) throw new Error(`expected ${expected} fields`);
      const plain = fields.map(([field, shape, fallback]) => (
        this.#toPlain(shape, field in json ? json[field] : fallback)
      ));
      while (this.#isDefault(fields[plain.length - 1], plain.at(-1))) plain.pop();
      return plain;
    }
    if (words) return Number(findKey(words, json));
    if (json.type === "Sealed") return this.#toPlain("Sealed", json);
    // The keys ascend, so this is the member's first tag.
    const tag = Number(findKey(members, json.type));
    const plain = this.#toPlain(json.type, json);
    return [this.#findLaterTag(json, plain) ?? tag, encode(plain)];
  }

  /** Only for a member that has such a tag, and uses an added field or exceeds a former limit. */
  #findLaterTag(json, plain) {
    const { fields, later: [tag, limits] = [null, {}] } = this.types[json.type];
    const isBeyond = Object.entries(limits).some(([field, most]) => (json[field].length ?? json[field]) > most);
    return isBeyond || fields.slice(0, plain.length).some(isAdded) ? tag : null;
  }

  /** Added fields at the end of a record are not encoded while they have their defaults. */
  #isDefault(field, plain) {
    if (field === undefined || !isAdded(field)) return false;
    return areEqual(encode(plain), encode(this.#toPlain(field[1], field[2])));
  }

  #toJson(shape, plain) {
    if (typeof shape === "string") {
      return shape in SCALARS ? SCALARS[shape][1](plain) : this.#namedToJson(shape, plain);
    }
    if (shape.optional) return plain === null ? null : this.#toJson(shape.optional, plain);
    if (shape.list) return plain.map((each) => this.#toJson(shape.list, each));
    if (shape.variants) {
      const kind = shape.variants[plain[0]];
      return { type: kind, ...this.#toJson(kind, plain.slice(1)) };
    }
    return shape.tuple.map((each, index) => this.#toJson(each, plain[index]));
  }

  #namedToJson(name, plain) {
    const { fields, words, members } = this.types[name];
    if (fields) {
      if (plain.length > fields.length || !fields.slice(plain.length).every(isAdded)) {
        throw new Error(`expected ${fields.length} fields`);
      }
      return Object.fromEntries(fields.map(([field, shape, fallback], index) => (
        [field, index < plain.length ? this.#toJson(shape, plain[index]) : fallback]
      )));
    }
    if (words) return words[plain];
    const [tag, data] = plain;
    const kind = members[tag];
    if (kind === undefined) return { type: "Sealed", ...this.#toJson("Sealed", plain) };
    return { type: kind, ...this.#toJson(kind, decode(data)) };
  }
}

function findKey(table, value) {
  const found = Object.keys(table).find((key) => table[key] === value);
  if (found === undefined) throw new Error(`${value} is unknown`);
  return found;
}

const asMismatch = (fault, shape) => (
  fault instanceof ProofFault
    ? fault
    : new ProofFault("schema_mismatch", `no ${JSON.stringify(shape)}: ${fault.message}`)
);
