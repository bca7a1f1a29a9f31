// Reads the node and checks its answers. Each answer has a mark: see `marks.js`.

import { CHAIN_READS, checkBlocks } from "./blocks.js";
import { bytesToHex } from "./codec.js";
import { ProofFault } from "./fault.js";
import { compare, markOf, proven, reported } from "./marks.js";
import { VIEWS } from "./views.js";

/** Answers that are read within this time are proven by the same block. */
const MOMENT_MS = 1_500;
/** Records that the answers of one page may need. */
const RECORDS_MAX = 768;

/** Reads whose answer tells its height. */
const DATED = new Set(["account.get", "supply.get"]);

export class Checker {
  #moment = null;
  #state = null;

  constructor(light) {
    this.light = light;
  }

  /** A proven header that is a few seconds old at most. */
  latest() {
    const now = Date.now();
    if (this.#moment === null || now - this.#moment.began > MOMENT_MS) {
      const moment = { began: now, header: this.light.latest() };
      this.#moment = moment;
      moment.header.catch(() => { if (this.#moment === moment) this.#moment = null; });
    }
    return this.#moment.header;
  }

  /** {value, mark} of a read; `mark` is a promise. Throws as the node refuses. */
  async read(method, params) {
    if (method in VIEWS && !params.closed) return this.#readState(method, params);
    const value = await this.light.call(method, params);
    const check = CHAIN_READS[method] ?? (() => reported("There is no proof for this answer."));
    return { value, mark: markOf(() => check(this.light, params, value)) };
  }

  /** The mark of the latest blocks, of which the page may know fewer than the node. */
  async markBlocks(summaries) {
    return markOf(async () => {
      const { height } = summaries.at(-1).header;
      const latest = await this.latest();
      const last = height < latest.height ? await this.light.header(height) : latest;
      const known = summaries.filter(({ header }) => header.height <= last.height);
      const isWhole = known.length > 0 && last.height - known[0].header.height < known.length;
      if (!isWhole) return reported("Some blocks are still missing.");
      checkBlocks(this.light.shapes, last, known);
      return proven(last.height, ["transactions", "bytes"]);
    });
  }

  async #readState(method, params, isAgain = false) {
    // Before the node is asked: an answer from an older block is stale.
    const latest = await this.latest().catch((fault) => fault);
    if (latest instanceof Error) {
      return { value: await this.light.call(method, params), mark: markOf(() => { throw latest; }) };
    }
    const ended = this.#endOfEpoch(method, params, latest);
    const isAnyHeight = DATED.has(method) || ended !== undefined;
    const asked = isAnyHeight ? params : { height: latest.height, ...params };
    let refusal;
    const value = await this.light.call(method, asked).catch((fault) => {
      if (!fault.code?.startsWith("unknown_")) throw fault;
      refusal = fault;
      return null;
    });
    const mark = markOf(async () => {
      const state = await this.#stateAt(asked.height ?? ended ?? heightOf(value, latest));
      return compare(value, await VIEWS[method](state, params), state.header.height);
    });
    if (refusal !== undefined && (await mark).state !== "wrong") {
      // That there was none is proven, or cannot be checked. But it may be newer than the last moment.
      if (isAgain) throw refusal;
      this.#moment = null;
      return this.#readState(method, params, true);
    }
    return { value, mark };
  }

  /** Committees of past epochs are read from the state at their end: the latest one may not have them. */
  #endOfEpoch(method, { epoch, height }, latest) {
    if (method !== "committee.get" || height !== undefined || epoch === undefined) return undefined;
    return epoch < this.light.epochOf(latest.height) ? (epoch + 1) * this.light.first.epoch_blocks : undefined;
  }

  async #stateAt(height) {
    if (this.#state?.header.height !== height) {
      this.#state = new ProvenState(this.light, await this.light.header(height));
    }
    return this.#state;
  }
}

/** The height that an answer tells. */
function heightOf({ height }, latest) {
  if (height >= latest.height) return height;
  throw new ProofFault("answer_stale", `the node answers for block ${height}, but ${latest.height} was final`);
}

/** The state after one block. Each record is proven when it is read for the first time. */
export class ProvenState {
  #records = new Map();

  constructor(light, header) {
    this.light = light;
    this.header = header;
    this.epoch = light.epochOf(header.height);
    this.tables = light.shapes.tables;
  }

  epochOf(height) {
    return this.light.epochOf(height);
  }

  get(kind, key = new Uint8Array()) {
    const name = kind + bytesToHex(key);
    if (!this.#records.has(name)) {
      if (this.#records.size >= RECORDS_MAX) throw new ProofFault("too_large", "the list is too long to check it here");
      this.#records.set(name, this.light.record(this.header, kind, key));
    }
    return this.#records.get(name);
  }
}
