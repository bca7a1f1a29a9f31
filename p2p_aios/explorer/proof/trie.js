// Checks a proof that the state has a value at a key, or none: `p2p_aios/trie/proof.py`.

import { areEqual, bytesToHex, concatBytes, decode, hexToBytes, sha256 } from "./codec.js";
import { ProofFault } from "./fault.js";
import { isWeighed, WEIGHED_LINK_BYTES, weighedLink, weighedRoot } from "./sums.js";

const [LEAF, EXTENSION, BRANCH] = [0, 1, 2];
const HASH_BYTES = 32;
const SLOTS = 16;
const NODES_MAX = 65;
/** Key of the record in the root node of the contribution trie. Its path is empty. */
const ROOT_KEY = Uint8Array.of(0xc1);
/** sha256 of CBOR null. */
const EMPTY = sha256(Uint8Array.of(0xf6));

/** Codecs of the two tries: the width and the value of links, and the hash of the whole trie. */
const STATE = { width: HASH_BYTES, link: (encoded) => sha256(encoded), root: (link) => link, empty: EMPTY };
const CONTRIBUTIONS = {
  width: WEIGHED_LINK_BYTES,
  link: (encoded) => weighedLink(encoded, readNode(encoded, WEIGHED_LINK_BYTES)),
  root: weighedRoot,
  empty: weighedRoot(concatBytes(EMPTY, new Uint8Array(WEIGHED_LINK_BYTES - HASH_BYTES))),
};

/**
 * The proven value at `key` after the block with this header, or null. `nodes` are encoded, from the
 * root downward. Throws ProofFault: `proof_root_mismatch`, `proof_link_mismatch`, `proof_incomplete`,
 * `proof_has_extra`, `proof_too_long`, `node_malformed`, `cbor_not_canonical`, and for contributions
 * `leaf_unweighed` and `sum_overflow`.
 */
export function readProof({ state_root, pash_root }, key, nodes) {
  const trie = isWeighed(key) ? CONTRIBUTIONS : STATE;
  const root = hexToBytes(isWeighed(key) ? pash_root : state_root);
  if (nodes.length > NODES_MAX) refuse("proof_too_long", "the proof has too many nodes");
  if (nodes.length === 0) {
    if (areEqual(root, trie.empty)) return null;
    refuse("proof_incomplete", "a proof without nodes is valid only for an empty state");
  }
  const path = nibblesOf(statePath(key));
  let link = null;
  let depth = 0;
  for (const [index, encoded] of nodes.entries()) {
    const found = trie.link(encoded);
    if (index === 0 && !areEqual(trie.root(found), root)) {
      refuse("proof_root_mismatch", "the proof does not start at the block's state");
    }
    if (index > 0 && !areEqual(found, link)) {
      refuse("proof_link_mismatch", `node ${index} of the proof does not match its parent`);
    }
    const step = follow(readNode(encoded, trie.width), path, depth);
    if (step.link === undefined) {
      if (index + 1 < nodes.length) refuse("proof_has_extra", "some nodes are not on the path");
      return step.value;
    }
    ({ link, depth } = step);
  }
  return refuse("proof_incomplete", "the proof ends before the path");
}

/** `state_path` in `p2p_aios/trie/codec.py`. */
export function statePath(key) {
  if (areEqual(key, ROOT_KEY)) return new Uint8Array();
  return concatBytes(sha256(key.subarray(1)).subarray(0, HASH_BYTES - 1), key.subarray(0, 1));
}

/** {link, depth} of the next node, or the {value} where the path ends. */
function follow(node, path, depth) {
  if (node.kind === BRANCH) {
    if (depth === path.length) return { value: node.value };
    const link = node.links[path[depth]];
    return link === undefined ? { value: null } : { link, depth: depth + 1 };
  }
  const end = depth + node.path.length;
  const isOnPath = areEqual(path.subarray(depth, end), node.path);
  if (node.kind === LEAF) return { value: isOnPath && end === path.length ? node.value : null };
  return isOnPath ? { link: node.link, depth: end } : { value: null };
}

function readNode(encoded, width) {
  const parts = decode(encoded);
  const [kind, first, second] = Array.isArray(parts) ? parts : [];
  if (!(first instanceof Uint8Array && second instanceof Uint8Array)) malformed();
  if (kind === BRANCH) {
    const links = readLinks(first, second, width);
    const value = parts[3] ?? null;
    // Only the record in the root of the contribution trie lies in a branch.
    if (parts.length > 4 || (parts.length === 4 && !(width > HASH_BYTES && value instanceof Uint8Array))) malformed();
    if (links.filter(Boolean).length + (value !== null) < 2) malformed();
    return { kind, links, value };
  }
  const nibbles = nibblesOf(first);
  const isOdd = nibbles[0] & 1;
  const isLeaf = nibbles[0] >= 2;
  if (parts.length !== 3 || !(nibbles[0] <= 3) || (!isOdd && nibbles[1] !== 0)) malformed();
  const path = nibbles.subarray(2 - isOdd);
  if (kind === LEAF && isLeaf) return { kind, path, value: second };
  if (kind !== EXTENSION || isLeaf || path.length === 0 || second.length !== width) malformed();
  return { kind, path, link: second };
}

/** Links by slot. */
function readLinks(bits, joined, width) {
  const bitmap = (bits[0] << 8) | bits[1];
  const slots = Array.from({ length: SLOTS }, (_, slot) => slot).filter((slot) => (bitmap >> slot) & 1);
  if (bits.length !== 2 || joined.length !== width * slots.length) malformed();
  const links = [];
  for (const [index, slot] of slots.entries()) {
    links[slot] = joined.subarray(width * index, width * (index + 1));
  }
  return links;
}

function nibblesOf(bytes) {
  return Uint8Array.from(bytesToHex(bytes), (digit) => parseInt(digit, 16));
}

function malformed() {
  refuse("node_malformed", "a node of the proof is malformed");
}

function refuse(code, message) {
  throw new ProofFault(code, message);
}
