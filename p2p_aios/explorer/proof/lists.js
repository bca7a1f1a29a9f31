// Pages of numbered records: `p2p_aios/ledger/query.py`.

import { eightBytes } from "./codec.js";

export const PAGE_MAX = 100;

/** The whole numbers from `first` up to, but not including, `end`. */
export const count = (first, end) => Array.from({ length: Math.max(0, end - first) }, (_, index) => first + index);

/** One page of the numbers from 1 to `last`, the newest first. */
export function newestFirst(last, { before = null, limit = PAGE_MAX }) {
  const end = Math.min((last ?? 0) + 1, before ?? Infinity);
  return count(Math.max(1, end - limit), end).reverse();
}

export const getNewest = (state, kind, last, asked) => Promise.all(newestFirst(last, asked).map((number) => state.get(kind, eightBytes(number))));
