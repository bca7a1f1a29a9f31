// The address of the DAO, and how its figures are written: `cli/gov/words.py`.

import { amount, count } from "./format.js";

/** Nobody has a key for it: `types/proposals.py`. */
export const DAO_ADDRESS = "aios1vp6c33tcj208rnx737rv0z37lx29lvyemamljq";
/** All influence, as a voting power. */
export const ALL_POWER = 1e9;

/** Rounded down, so that votes never seem to have a quorum that they lack. */
export function powerText(power) {
  const hundredths = Math.floor(power / (ALL_POWER / 10_000));
  return hundredths > 0 || power === 0 ? `${hundredths / 100} %` : "under 0.01 %";
}

export function unitOf(parameter) {
  if (/^(share\..*|value\..*|quorum|threshold)$/.test(parameter)) return "fraction";
  return ["work_price", "worker_bond_min"].includes(parameter) ? "amount" : "count";
}

export function parameterText(name, value) {
  const unit = unitOf(name);
  if (unit === "amount") return `${amount(value)} AIOS`;
  return unit === "fraction" ? (value / 1e9).toLocaleString("en", { maximumFractionDigits: 9 }) : count(value);
}
