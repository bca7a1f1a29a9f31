// Files of a model folder, made from blobs that were checked against their CIDs. They have the same bytes as
// those of `aios model export`: see `compute/export/weights.py` and `compute/features/document.py`.

import { connection } from "../frame/connection.js";
import { areEqual, concatBytes, decode, formatCid, parseCid, sha256, utf8ToBytes } from "./codec.js";
import { ProofFault } from "./fault.js";
import { Shapes } from "./shapes.js";

const FIXED_ONE = 2 ** 24;
/** Version 1, raw bytes, and a sha256 of 32 bytes. */
const CID_START = Uint8Array.of(1, 0x55, 0x12, 32);
/** `added`: [name, shape, default] of the fields that came later. */
const record = (fields, ...added) => ({ fields: [...Object.entries(fields), ...added] });
const optional = (name, shape) => [name, { optional: shape }, null];
const REQUIRED = optional("is_required", "bool");
const TEXTS = { list: "text" };
const SCALED = { name: "text", center: "text", scale: "text" };
const AMOUNTS = optional("notation", "AmountNotation");
/** The node's shapes lack this document, because the ledger does not know it. */
const FEATURES = new Shapes({
  types: {
    FeaturesDocument: record({
      version: "int",
      label: { variants: { 1: "ClassLabel", 2: "NumberLabel", 3: "AnswerLabel" } },
      features: { list: { variants: { 1: "NumberFeature", 2: "CategoryFeature", 3: "DateFeature", 4: "TextFeature", 5: "VectorFeature", 6: "TokenFeature", 7: "BasketFeature", 8: "ImageFeature" } } },
      missing: TEXTS,
      clip: "int",
    }, optional("fairness", "FairnessTerms"), optional("decision", "DecisionRule")),
    DecisionRule: record({ positive: "text" }, optional("threshold", "text")),
    AmountNotation: record({}, optional("decimal", "text"), optional("currency", "text"), REQUIRED),
    DateNotation: record({}, optional("day_first", "bool"), REQUIRED),
    FairnessTerms: record({ columns: { list: "SensitiveColumn" }, positive: "text" }),
    SensitiveColumn: record({ name: "text", values: TEXTS, has_bands: "bool" }),
    ClassLabel: record({ name: "text", classes: TEXTS }),
    NumberLabel: record(SCALED, AMOUNTS),
    AnswerLabel: record({ name: "text" }),
    NumberFeature: record({ ...SCALED, marks_missing: "bool" }, AMOUNTS),
    CategoryFeature: record({ name: "text", categories: TEXTS, marks_missing: "bool" }),
    DateFeature: record({ ...SCALED, marks_missing: "bool", cycles: { list: "DateCycle" } }, optional("notation", "DateNotation")),
    TextFeature: record({ name: "text", buckets: "int" }),
    TokenFeature: record({ name: "text", base: "PretrainedBase", length: "int", is_chat: "bool" }, optional("layout", "ChatLayout")),
    ChatLayout: record({}, optional("prompt", "text"), REQUIRED),
    PretrainedBase: record({ name: "text", id: "hex", parameters: "int" }),
    BasketFeature: record({ name: "text", size: "int" }),
    ImageFeature: record({ name: "text", base: "PretrainedBase", side: "int" }, optional("window", { list: "int" })),
    VectorFeature: record({ name: "text", size: "int" }),
    DateCycle: { words: { 1: "season", 2: "weekday", 3: "hour" } },
  },
});

/** `features.json`. */
export async function makeFeatures(cid) {
  const features = FEATURES.decode("FeaturesDocument", await fetchBlob(cid));
  if (![1, 2].includes(features.version)) throw new ProofFault("features_too_new", "this page does not know the version of these features");
  return utf8ToBytes(`${JSON.stringify(features, (_, value) => value ?? undefined, 2)}\n`);
}

/** The CID of the features of a model for which the chain names none: `compute.export.manifest.plain_features`. */
export function plainFeatures({ kind, layers, objective }) {
  const classes = Array.from({ length: kind === "logistic" ? 2 : layers.at(-1) }, (_, number) => String(number));
  const label = objective === "regression" ? { type: "NumberLabel", name: "y", center: "0", scale: "1" } : { type: "ClassLabel", name: "y", classes };
  const features = [{ type: "VectorFeature", name: "x", size: layers[0] }];
  return formatCid(concatBytes(CID_START, sha256(FEATURES.encode("FeaturesDocument", { version: 1, label, features, missing: [], clip: 127 }))));
}

/** `model.safetensors` of a built-in family with these widths. */
export async function makeWeights(cid, layers) {
  let count = 0;
  const tensors = layers.slice(1).flatMap((outputs, layer) => (
    [["weight", [outputs, layers[layer]]], ["bias", [outputs]]].map(([name, shape]) => {
      const first = count;
      count += shape.reduce((product, width) => product * width);
      return { name: `layers.${layer}.${name}`, shape, first, end: count };
    })
  ));
  const [version, format, stated, data] = decode(await fetchBlob(cid));
  if (version !== 1 || format !== 1 || stated !== count || data?.length !== 4 * count) {
    throw new ProofFault("model_malformed", "these are not the fixed-point weights of this model");
  }
  const [fixed, real] = [new DataView(data.buffer, data.byteOffset), new DataView(new ArrayBuffer(8 * count))];
  const header = {};
  let at = 0;
  for (const { name, shape, first, end } of tensors.sort((one, other) => (one.name < other.name ? -1 : 1))) {
    header[name] = { dtype: "F64", shape, data_offsets: [at, at + 8 * (end - first)] };
    for (let place = first; place < end; place += 1, at += 8) real.setFloat64(at, fixed.getInt32(4 * place, true) / FIXED_ONE, true);
  }
  const text = JSON.stringify(header);
  const padded = utf8ToBytes(text.padEnd(8 * Math.ceil(text.length / 8)));
  const length = new DataView(new ArrayBuffer(8));
  length.setUint32(0, padded.length, true);
  return concatBytes(new Uint8Array(length.buffer), padded, new Uint8Array(real.buffer));
}

/** Large blobs come only by HTTP, which `aios explorer` forwards only for a private network. */
async function fetchBlob(cid) {
  const blob = await connection.call("blob.get", { cid }).then(
    (text) => Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0)),
    async (refusal) => {
      const answer = refusal.code === "blob_too_large" && await fetch(`blob/${cid}`);
      if (!answer?.ok) throw refusal;
      return new Uint8Array(await answer.arrayBuffer());
    },
  );
  if (!areEqual(parseCid(cid).slice(-32), sha256(blob))) throw new ProofFault("blob_mismatch", "the node has sent other bytes than those of the CID");
  return blob;
}
