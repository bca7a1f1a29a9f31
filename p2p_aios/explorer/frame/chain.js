// The latest blocks, live and without a gap. Old ones are dropped, so that a page can stay open.

import { connection } from "./connection.js";
import { useWatch } from "./view.js";

const BLOCKS_KEPT = 120;
const PAGE_BLOCKS = 100;
/** Blocks arrive faster than people read: a view is drawn anew at most this often. */
const DRAW_MS = 250;

class Chain {
  /** Ascending by height. Each is a BlockSummary with `seen_ms`: when it reached this page. */
  blocks = [];
  #watchers = new Set();
  #isFilling = false;
  #drawing = null;
  /** The node has no blocks before this one. */
  #first = 1;

  constructor() {
    connection.follow("blocks", (summary) => this.#receive(summary), () => this.#fill());
  }

  get last() {
    return this.blocks.at(-1);
  }

  /** Be told of new blocks, at most four times a second. */
  watch(watcher) {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  #receive(summary) {
    this.#add([{ ...summary, seen_ms: Date.now() }]);
    if (this.#firstMissing(this.last.header.height) < this.last.header.height) this.#fill();
  }

  /** Read what is missing among the blocks that are kept, and up to the latest one. */
  async #fill() {
    if (this.#isFilling) return;
    this.#isFilling = true;
    try {
      const { height, chain_id: id } = await connection.call("node.status");
      if (this.last !== undefined && this.last.header.chain_id !== id) [this.blocks, this.#first] = [[], 1];
      for (;;) {
        // More blocks arrive in the meantime.
        const last = Math.max(height, this.last?.header.height ?? 0);
        const first = this.#firstMissing(last);
        if (first > last) break;
        const read = await connection.call("block.range", { first, count: PAGE_BLOCKS });
        if (read[0]?.header.height !== first) break;
        this.#add(read);
      }
    } catch (fault) {
      // The next connection, or the next block, tries again.
      this.#first = fault.data?.first_height ?? this.#first;
    } finally {
      this.#isFilling = false;
    }
  }

  /** The lowest height that is kept and not known; one more than `last` where there is none. */
  #firstMissing(last) {
    const known = new Set(this.blocks.map((each) => each.header.height));
    let next = Math.max(this.#first, last - BLOCKS_KEPT + 1);
    while (known.has(next)) next += 1;
    return next;
  }

  #add(summaries) {
    const chain = summaries.at(-1).header.chain_id;
    const byHeight = new Map();
    // What is known already stays: it says when it was seen.
    for (const each of [...summaries, ...this.blocks]) {
      if (each.header.chain_id === chain) byHeight.set(each.header.height, each);
    }
    // Nobody should wait for the first blocks.
    const pause = this.blocks.length === 0 ? 0 : DRAW_MS;
    const heights = [...byHeight.keys()].sort((a, b) => a - b).slice(-BLOCKS_KEPT);
    this.blocks = heights.map((height) => byHeight.get(height));
    this.#drawing ??= setTimeout(() => {
      this.#drawing = null;
      for (const watcher of [...this.#watchers]) watcher();
    }, pause);
  }
}

export const chain = new Chain();

/** The latest blocks, ascending; the component is drawn anew when there are more. */
export function useBlocks() {
  useWatch((draw) => chain.watch(draw));
  return chain.blocks;
}
