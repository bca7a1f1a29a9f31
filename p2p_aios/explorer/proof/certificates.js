// Checks that a block is final: `consensus/committee.py` and `sdk/proofs.py`.

import { verify } from "../vendor/noble-secp256k1-3.2.0.js";
import { areEqual, bytesToHex, concatBytes, hexToBytes, sha256, signingDigest } from "./codec.js";
import { ProofFault } from "./fault.js";

const HEADERS_MAX = 64;
/** The digest is what was signed: it is not hashed again. */
const SIGNED = { prehash: false, lowS: true };
/** A signature takes a few milliseconds: the page stays usable in between. */
const BUSY_MS_MAX = 12;

export const blockHash = (shapes, header) => bytesToHex(sha256(shapes.encode("Header", header)));

/**
 * The first header of a FinalityProof, which the committee made final. Throws ProofFault:
 * `proof_unlinked`, `proof_uncertified`, and as `checkCertificate`.
 */
export async function checkFinality(shapes, committee, chainId, { headers, certificate }) {
  if (headers.length === 0 || headers.length > HEADERS_MAX) {
    refuse("proof_unlinked", "the proof has no headers, or too many");
  }
  const hashes = headers.map((each) => blockHash(shapes, each));
  for (let at = 1; at < headers.length; at += 1) {
    if (headers[at].parent !== hashes[at - 1] || headers[at].height !== headers[at - 1].height + 1) {
      refuse("proof_unlinked", `block ${headers[at].height} does not follow the previous one`);
    }
  }
  if (headers.some((each) => each.chain_id !== chainId)) {
    refuse("proof_unlinked", "a block belongs to another chain");
  }
  const { ballot } = certificate;
  if (ballot.kind !== "finalize" || ballot.block !== hashes.at(-1) || ballot.epoch !== headers.at(-1).epoch) {
    refuse("proof_uncertified", `the certificate does not finalize block ${headers.at(-1).height}`);
  }
  await checkCertificate(shapes, committee, chainId, certificate);
  return headers[0];
}

/**
 * Check that members with more than 2/3 of the weight signed. Throws ProofFault: `ballot_malformed`,
 * `certificate_epoch`, `certificate_seats`, `certificate_quorum`, `certificate_signature`.
 */
export async function checkCertificate(shapes, { epoch, members }, chainId, { ballot, seats, signatures }) {
  if (ballot.view < 1 || /^0*$/.test(ballot.block) !== (ballot.kind === "nullify")) {
    refuse("ballot_malformed", "a ballot needs a view, and a block unless it nullifies");
  }
  if (ballot.epoch !== epoch) refuse("certificate_epoch", "another committee votes in this epoch");
  const isAscending = seats.every((seat, index) => index === 0 || seats[index - 1] < seat);
  const areSeated = seats.length > 0 && seats.every((seat) => Number.isInteger(seat) && seat in members);
  if (!isAscending || !areSeated || signatures.length !== seats.length) {
    refuse("certificate_seats", "a certificate needs one signature of each of its seats");
  }
  const weigh = (some) => some.reduce((sum, each) => sum + BigInt(each.weight), 0n);
  if (3n * weigh(seats.map((seat) => members[seat])) <= 2n * weigh(members)) {
    refuse("certificate_quorum", "not more than two thirds of the committee signed");
  }
  const digest = signingDigest("vote", hexToBytes(chainId), shapes.encode("Ballot", ballot));
  let began = performance.now();
  for (const [index, seat] of seats.entries()) {
    if (!isSigned(members[seat].public_key, digest, signatures[index])) {
      refuse("certificate_signature", `the signature of seat ${seat} is false`);
    }
    if (performance.now() - began > BUSY_MS_MAX) {
      await pause();
      began = performance.now();
    }
  }
}

export function isSigned(publicKey, digest, signature) {
  const [key, signed] = [publicKey, signature].map(hexToBytes);
  return key.length === 33 && signed.length === 64 && verify(signed, digest, key, SIGNED);
}

/** Let the browser draw and answer. */
const pause = () => new Promise((resolve) => {
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    resolve();
  };
  port2.postMessage(null);
});

/**
 * The committee after `known`, proven by a block of its epoch: `sdk.proofs.check_succession`.
 * `claimed` is `known` as the node sends it, with its seed. Throws ProofFault(`committee_unproven`), and
 * as `checkFinality`.
 */
export async function checkSuccession(shapes, trusted, claimed, following, proof) {
  const known = trusted.committee;
  const header = await checkFinality(shapes, known, trusted.chain_id, proof);
  const members = (committee) => shapes.encode({ list: "Member" }, committee.members);
  const areKnown = claimed.epoch === known.epoch && areEqual(members(claimed), members(known));
  if (!areKnown || header.epoch !== known.epoch || following.epoch !== known.epoch + 1) {
    refuse("committee_unproven", `the node did not prove the committee after epoch ${known.epoch}`);
  }
  const pair = shapes.encode("CommitteePair", { current: claimed, upcoming: following.members });
  if (bytesToHex(sha256(pair)) !== header.committee_hash) {
    refuse("committee_unproven", `block ${header.height} has the hash of other committees`);
  }
  return { ...trusted, committee: following, timestamp_ms: header.timestamp_ms };
}

function refuse(code, message) {
  throw new ProofFault(code, message);
}
