// Asks the node, and has its answers checked. The checks are in `proof/`, which is loaded after the page
// has shown something: until then, and where they cannot begin, all is what the node reports.

import { chain } from "./chain.js";
import { connection, Refusal } from "./connection.js";
import { roundDigits } from "./digits.js";
import { useEffect, useWatch } from "./view.js";

const BLOCKS_MS = 3_000;
const RETRY_MS = 5_000;
const NOT_YET = { state: "reported", why: "This page has not checked it yet." };

class Checking {
  /** "loading", "ready" or "impossible", and then why. */
  phase = "loading";
  why = null;
  /** What `proof/open.js` opened. */
  opened = null;
  /** Of the latest blocks. */
  blocksMark = NOT_YET;
  /** By reader: {method, mark} of what is on the page. */
  #marks = new Map();
  #watchers = new Set();
  /** Called whenever checks begin. */
  #starters = new Set();

  constructor() {
    const begin = () => setTimeout(() => this.#open(), 0);
    if (document.readyState === "complete") begin();
    else addEventListener("load", begin, { once: true });
    connection.watch(() => this.#notice());
  }

  /** {value, mark} of a read; `mark` is a promise. Throws a Refusal. */
  async read(method, params) {
    if (this.opened === null) return { value: await connection.call(method, params), mark: this.#unchecked };
    const { value, mark } = await this.opened.checker.read(method, params);
    return { value: roundDigits(value), mark };
  }

  /** Be told when checks begin: what is shown must be read again. */
  onStart(starter) {
    this.#starters.add(starter);
    return () => this.#starters.delete(starter);
  }

  /** Be told when a mark changes. */
  watch(watcher) {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  /** {method, mark} of all that is on the page. */
  get marks() {
    return [...this.#marks.values()];
  }

  /** A reader shows the answer of a method with this mark; without a mark, it shows nothing any more. */
  note(reader, method, mark) {
    if (mark === undefined) this.#marks.delete(reader);
    else this.#marks.set(reader, { method, mark });
    this.#tell();
  }

  /** Check the latest blocks while somebody looks at them. */
  async checkBlocks() {
    if (document.hidden || chain.last === undefined) return;
    this.blocksMark = this.opened === null ? this.#unchecked : await this.opened.checker.markBlocks(chain.blocks);
  }

  get #unchecked() {
    return this.phase === "loading" ? NOT_YET : { state: "reported", why: `There is no proof: ${this.why}.` };
  }

  async #open() {
    try {
      const { openChecker } = await import("../proof/open.js");
      this.opened = await openChecker((method, params) => connection.call(method, params, { isExact: true }));
      this.phase = "ready";
      for (const starter of [...this.#starters]) starter();
    } catch (fault) {
      if (fault instanceof Refusal) setTimeout(() => this.#open(), RETRY_MS);
      this.phase = "impossible";
      this.why = fault.message;
    }
    this.#tell();
  }

  /** A test network may come back as another chain, while the page stays open. */
  async #notice() {
    if (!connection.isOpen || this.opened === null || this.opened.served.local) return;
    const { chain_id: id } = await connection.call("node.status").catch(() => ({}));
    if (id !== undefined && id !== this.opened.checker.light.first.chain_id) this.#open();
  }

  #tell() {
    for (const watcher of [...this.#watchers]) watcher();
  }
}

export const checking = new Checking();

/** The component is drawn anew when something was checked. */
export function useChecking() {
  useWatch((draw) => checking.watch(draw));
  return checking;
}

/** The mark of the latest blocks: `chain.blocks`. One component of a page asks for it. */
export function useBlocksMark() {
  const { phase, blocksMark } = useChecking();
  useEffect(() => {
    const reader = {};
    let isOver = false;
    const check = async () => {
      await checking.checkBlocks();
      if (!isOver) checking.note(reader, "block.range", checking.blocksMark);
    };
    check();
    const timer = setInterval(check, BLOCKS_MS);
    return () => {
      isOver = true;
      clearInterval(timer);
      checking.note(reader);
    };
  }, [phase]);
  return blocksMark;
}
