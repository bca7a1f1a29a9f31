// A light client: it believes a node only what a trusted committee signed. `p2p_aios/sdk/light.py`.

import { checkFinality, checkSuccession } from "./certificates.js";
import { bytesToHex, concatBytes, hexToBytes, sha256 } from "./codec.js";
import { ProofFault } from "./fault.js";
import { readProof } from "./trie.js";

/** After that, validators that left have nothing to lose if they sign a false history. */
const TRUSTING_MS = 14 * 24 * 3600 * 1000;
export const isTooOld = ({ timestamp_ms: since }) => Date.now() - since > TRUSTING_MS;
const EPOCHS_WALK_MAX = 4096;
/** Committees that are asked for at the same time. */
const HANDOVERS_MAX = 16;
const COMMITTEES_MAX = 32;
const FINAL_MAX = 64;

/**
 * `call(method, params)` asks the node. `trusted` is where checks begin: see `trust.js`. `onTrusted` is
 * told the newest committee whenever another one is proven.
 */
export class LightClient {
  /** By epoch. */
  #known = new Map();
  /** By height: promises of {header, certificate}. */
  #final = new Map();
  /** By epoch: walks that are under way. All readers of a page need the same committees. */
  #walks = new Map();
  /** Height of the newest proven block. */
  #seen = 0;
  #params = null;

  constructor(shapes, call, trusted, onTrusted = () => {}) {
    this.shapes = shapes;
    this.call = call;
    this.first = trusted;
    this.onTrusted = onTrusted;
    this.#known.set(trusted.committee.epoch, trusted);
    if (trusted.newest) this.#known.set(trusted.newest.committee.epoch, { ...trusted, ...trusted.newest });
  }

  /** The newest committee that is known. */
  get trusted() {
    return this.#known.get(Math.max(...this.#known.keys()));
  }

  /** The proven header of the node's last block. A node that shows an older one hides something. */
  async latest() {
    const seen = this.#seen;
    const proven = await this.#prove(null);
    const { height } = proven.header;
    if (height < seen) {
      throw new ProofFault("answer_stale", `the node shows block ${height}, but ${seen} was final`);
    }
    this.#final.set(height, Promise.resolve(proven));
    return proven.header;
  }

  /** The proven header of the block at `height`. Throws ProofFault and what `call` throws. */
  async header(height) {
    return (await this.finality(height)).header;
  }

  /** The header, and the certificate of this very block: null if a later one made it final. */
  finality(height) {
    const known = this.#final.get(height);
    if (known !== undefined) return known;
    const proven = this.#prove(height);
    this.#final.set(height, proven);
    proven.catch(() => this.#final.delete(height));
    return proven;
  }

  epochOf(height) {
    return Math.floor(Math.max(height - 1, 0) / this.first.epoch_blocks);
  }

  /** The JSON of the record at `key` (bytes) of a table, in the state after a proven block, or null. */
  async record(header, kind, key = new Uint8Array()) {
    const full = concatBytes(hexToBytes(this.shapes.tables[kind]), key);
    const proof = await this.call("state.proof", { key: bytesToHex(full), height: header.height });
    const value = readProof(header, full, proof.nodes.map(hexToBytes));
    if (proof.value !== (value && bytesToHex(value))) {
      throw new ProofFault("proof_value_differs", "the value in the state differs from the node's answer");
    }
    return value && this.shapes.decode(kind, value);
  }

  /** Returns it. Throws ProofFault(`genesis_wrong`). */
  checkGenesis(genesis) {
    if (bytesToHex(sha256(this.shapes.encode("Genesis", genesis))) === this.first.chain_id) return genesis;
    throw new ProofFault("genesis_wrong", "the genesis does not match the chain id");
  }

  /** Those of the proven genesis. */
  async params() {
    this.#params ??= this.checkGenesis(await this.call("chain.genesis")).params;
    return this.#params;
  }

  async #prove(height) {
    const proof = await this.call("block.proof", { height });
    const committee = await this.#committee(proof.certificate.ballot.epoch);
    const header = await checkFinality(this.shapes, committee, this.first.chain_id, proof);
    if (height !== null && header.height !== height) {
      throw new ProofFault("proof_off_topic", `the node proved block ${header.height}, not ${height}`);
    }
    this.#seen = Math.max(this.#seen, header.height);
    if (this.#final.size > FINAL_MAX) this.#final.delete(this.#final.keys().next().value);
    return { header, certificate: proof.headers.length === 1 ? proof.certificate : null };
  }

  #committee(epoch) {
    if (!this.#walks.has(epoch)) {
      this.#walks.set(epoch, this.#reach(epoch).finally(() => this.#walks.delete(epoch)));
    }
    return this.#walks.get(epoch);
  }

  async #reach(epoch) {
    const earlier = [...this.#known.keys()].filter((each) => each <= epoch);
    if (earlier.length === 0) {
      throw new ProofFault("checkpoint_needed", "this page trusts only committees of later epochs");
    }
    let known = this.#known.get(Math.max(...earlier));
    if (isTooOld(known) || epoch - known.committee.epoch > EPOCHS_WALK_MAX) {
      throw new ProofFault("checkpoint_needed", "the committee that this page trusts is too old");
    }
    if (known.committee.epoch === epoch) return known.committee;
    while (known.committee.epoch < epoch) known = await this.#follow(known, epoch);
    if (epoch === this.trusted.committee.epoch) this.onTrusted(known);
    return known.committee;
  }

  /** Prove the next committees, some at once, up to that of `epoch`. */
  async #follow(known, epoch) {
    const first = known.committee.epoch;
    const count = Math.min(HANDOVERS_MAX, epoch - first);
    const numbers = Array.from({ length: count + 1 }, (_, index) => first + index);
    const [committees, proofs] = await Promise.all([
      Promise.all(numbers.map((each) => this.call("committee.get", { epoch: each }))),
      // The last block of an epoch is certified by the epoch's own committee.
      Promise.all(numbers.slice(0, -1).map((each) => (
        this.call("block.proof", { height: (each + 1) * known.epoch_blocks })
      ))),
    ]);
    for (const [index, proof] of proofs.entries()) {
      known = await checkSuccession(this.shapes, known, committees[index], committees[index + 1], proof);
      this.#known.set(known.committee.epoch, known);
      if (this.#known.size > COMMITTEES_MAX) this.#forget();
    }
    return known;
  }

  #forget() {
    const kept = [this.first.committee.epoch, Math.max(...this.#known.keys())];
    this.#known.delete([...this.#known.keys()].find((epoch) => !kept.includes(epoch)));
  }
}
