// Reads the receipt of an answer, and checks what needs no chain: `compute/answers/receipts.py`.

import { isSigned } from "./certificates.js";
import { bytesToHex, hexToBytes, sha256, signingDigest, utf8ToBytes } from "./codec.js";
import { ProofFault } from "./fault.js";

const VERSION = 6;
/** The version of the answer, by that of its claim. Only a pretrained model has claims of version 3. */
export const RULES = { 1: 1, 2: 2, 4: 3, 5: 4, 6: 5 };
const INPUT_BYTES_MAX = 60 << 10;
const PIXELS_BYTES_MAX = 3 << 19;
const NAME_BYTES_MAX = 64;
const STRINGS = /"[^"\\]*(?:\\.[^"\\]*)*"(\s*:)?/g;

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const matches = (pattern) => (value) => typeof value === "string" && pattern.test(value);
const hex = (bytes) => matches(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
const whole = (least, most = Number.MAX_SAFE_INTEGER) => (value) => Number.isInteger(value) && least <= value && value <= most;
const optional = (isFit) => (value) => value === null || isFit(value);
const omissible = (isFit) => (value) => value === undefined || isFit(value);
const areObjects = (value) => Array.isArray(value) && value.every(isObject);
const isCid = matches(/^b[a-z2-7]{58}$/);

/** Shapes have no limits, and trust the types of single values. A receipt comes from anybody. */
const RECEIPT = { input: isObject, output: isObject, chain: hex(32), claim: isObject, signer: hex(33), signature: hex(64), steps: omissible(areObjects) };
const CLAIM = {
  version: (version) => Number.isInteger(version) && version in RULES,
  name: (name) => typeof name === "string" && utf8ToBytes(name).length <= NAME_BYTES_MAX,
  agent: optional(whole(1)),
  model: optional(whole(1)),
  task: optional(hex(32)),
  weights: isCid,
  features: isCid,
  skill: matches(/^[a-z]{1,32}$/),
  seed: whole(0),
  threshold: whole(0, 1e6),
  input: hex(32),
  output: hex(32),
  height: whole(0),
  is_ai_generated: (mark) => typeof mark === "boolean",
};
/** A claim may have the fields of later versions, with their defaults. */
const UNUSED = omissible((value) => value === null);
const CLAIM_1 = { ...CLAIM, embedding: UNUSED, base: UNUSED, arithmetic: omissible(whole(1, 1)), steps: UNUSED };
const CLAIM_2 = { ...CLAIM_1, embedding: optional(isObject), base: optional(isObject) };
const CLAIM_4 = { ...CLAIM_2, steps: omissible(optional(hex(32))) };
const BROUGHT = { name: (name) => name === "", id: hex(32), parameters: whole(0, 0) };
const RULE = { pooling: CLAIM.skill, tokens: whole(2, 1 << 20), normalizes: CLAIM.is_ai_generated };

/** What may be a true receipt, but cannot be checked against a chain here. */
export class UncheckableReceipt extends Error {}

/**
 * {receipt, isWrapped, forgeries} of the JSON of a receipt, or of an answer that has it as `receipt`. There are no
 * forgeries if its signer has signed all of it. Throws ProofFault(`receipt_malformed`), or UncheckableReceipt.
 */
export function readReceipt(shapes, text) {
  try {
    const value = parseStrictly(text);
    const isWrapped = isObject(value) && !("claim" in value);
    const { proofs: _, ...receipt } = Object(isWrapped ? value.receipt ?? value.receipts?.[0] : value);
    if (!isObject(receipt.claim)) throw new Error("it needs the objects `claim`, `input` and `output`");
    if (receipt.claim.base && (!receipt.claim.agent || receipt.claim.base.parameters !== 0)) throw new UncheckableReceipt("No chain has its pretrained model, so check it with “aios verify answer --recompute”.");
    if (isWrapped && !value.receipt) throw new UncheckableReceipt("It has a list of receipts. Give one of them, or check all with “aios verify answer”.");
    if (whole(VERSION + 1)(receipt.claim.version)) throw new UncheckableReceipt("A newer AIOS has made it.");
    checkFields(receipt, RECEIPT);
    checkFields(receipt.claim, { 1: CLAIM_1, 2: CLAIM_2 }[receipt.claim.version] ?? CLAIM_4);
    if (receipt.claim.embedding) checkFields(receipt.claim.embedding, RULE);
    if (receipt.claim.base) checkFields(receipt.claim.base, BROUGHT);
    else if (receipt.claim.model === null && receipt.claim.task === null) throw new Error("it names neither a model nor a task");
    return { receipt, isWrapped, forgeries: findForgeries(shapes, receipt) };
  } catch (fault) {
    if (fault instanceof UncheckableReceipt) throw fault;
    throw new ProofFault("receipt_malformed", explain(fault));
  }
}

function explain(fault) {
  if (fault instanceof SyntaxError) return "it is not JSON";
  return fault instanceof RangeError ? "it is nested too deeply" : fault.message;
}

/** Refuses a name that an object has twice: a person would read the first value, and the hash cover the second. */
function parseStrictly(text) {
  let names = -1;
  const value = JSON.parse(text, function countNames(_, each) {
    if (!Array.isArray(this)) names += 1;
    return each;
  });
  if ([...text.matchAll(STRINGS)].filter(([, colon]) => colon).length !== names) throw new Error("a name appears twice in it");
  return value;
}

function checkFields(value, fields) {
  const unknown = Object.keys(value).find((name) => !Object.hasOwn(fields, name));
  if (unknown !== undefined) throw new Error(`it has the unknown field \`${unknown.slice(0, NAME_BYTES_MAX)}\``);
  const unfit = Object.keys(fields).find((name) => !fields[name](value[name]));
  if (unfit !== undefined) throw new Error(`its \`${unfit}\` is missing or malformed`);
}

function findForgeries(shapes, { input, output, chain, claim, signer, signature, steps = [] }) {
  const [asked, answered] = [input, output].map((value) => utf8ToBytes(canonical(value)));
  if (asked.length > (Object.keys(input).join() === "pixels" ? PIXELS_BYTES_MAX : INPUT_BYTES_MAX)) throw new Error("its input is larger than an agent accepts");
  const digest = signingDigest("answer", hexToBytes(chain), shapes.encode("AnswerClaim", { ...claim, version: 1, rules: RULES[claim.version] }));
  const stepsHash = steps.length > 0 ? bytesToHex(sha256(utf8ToBytes(canonical(steps)))) : null;
  return [
    !isSigned(signer, digest, signature) && "The signature is not that of the signer.",
    bytesToHex(sha256(asked)) !== claim.input && "The input is not the one that was signed.",
    bytesToHex(sha256(answered)) !== claim.output && "The output is not the one that was signed.",
    stepsHash !== (claim.steps ?? null) && "The steps are not those that were signed.",
    !claim.is_ai_generated && "The mark that an AI made the answer is missing.",
  ].filter(Boolean);
}

/** RFC 8785, which writes single values as JavaScript does. */
function canonical(value) {
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`;
  if (isObject(value)) return `{${Object.keys(value).sort().map((name) => `${canonical(name)}:${canonical(value[name])}`).join()}}`;
  if (typeof value === "number" && !Number.isFinite(value)) throw new Error("one of its numbers is too large");
  if (typeof value === "string" && !value.isWellFormed()) throw new Error("one of its texts is not UTF-8");
  return JSON.stringify(value);
}
