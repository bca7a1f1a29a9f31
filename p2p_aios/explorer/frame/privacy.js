// Differential privacy in words, and which ε a cost means: `p2p_aios/types/privacy.py`.

import { plural } from "./format.js";

const COST_ONE = 1e12;
const UNBOUNDED = String(2n ** 63n - 1n);
const DEFAULT_DELTA = 1e-6;
const EPSILON_MAX = 1e9;
/** A larger ε protects nothing. */
const MEANINGFUL_MAX = 20;
const TERMS = 80;

const deltaOf = ({ delta }) => Number(delta) / 1e18;
const worthOf = (epsilon) => (epsilon > MEANINGFUL_MAX ? ", which is too large to mean anything" : "");

export const guaranteeText = (guarantee) => `ε = ${Number(guarantee.epsilon) / 1e9} (δ = ${deltaOf(guarantee)})`;

export function protectionText({ protection, guarantee, masking, parent }) {
  if (!protection) return "As each worker chooses";
  const [clip, noise] = [protection.clip / 1e9, protection.noise / 1e9];
  if (noise === 0) return clip === 0 ? "None" : `Clip ${clip}, without noise`;
  if (guarantee) {
    return `Clip ${clip}, noise ${noise}${masking ? " in each sum" : ""}: ${guaranteeText(guarantee)} in this task${worthOf(guarantee.epsilon / 1e9)}${parent ? "; it is no guarantee for what its parent had learned" : ""}`;
  }
  return `Clip ${clip}, noise ${noise}: no guarantee`;
}

export const maskingText = ({ masking }) => (masking
  ? `Masked in ${plural(masking.groups, "group")}. Only sums of at least ${masking.threshold} are public, `
    + `if a group has at most ${plural(masking.colluders, "colluder")}`
  : "Not masked, so each one is public");

/** What the updates of a worker have cost together, at the δ of its limit. */
export function spentText({ spent, limit }) {
  if (spent === UNBOUNDED) return "All: an update had no noise";
  const delta = limit ? deltaOf(limit) : DEFAULT_DELTA;
  return `ε = ${epsilonOf(Number(spent) / COST_ONE, delta).toFixed(2)} (δ = ${delta})`;
}

/** The least ε of Gaussian noise with the cost ρ (Balle and Wang, arXiv:1805.06530, theorem 8). */
export function epsilonOf(rho, delta) {
  if (rho === 0) return 0;
  const mu = Math.sqrt(2 * rho);
  let [low, high] = [0, EPSILON_MAX];
  for (let step = 0; step < TERMS; step += 1) {
    const middle = (low + high) / 2;
    const x = middle / mu - mu / 2;
    const density = Math.exp(-x * x / 2) / Math.sqrt(2 * Math.PI);
    const tail = density * millsRatio(Math.abs(x));
    if ((x >= 0 ? tail : 1 - tail) - density * millsRatio(x + mu) <= delta) high = middle;
    else low = middle;
  }
  return high;
}

/** (1 - Φ(x)) / φ(x), for x ≥ 0. Beyond 3, the series would lose too many digits. */
function millsRatio(x) {
  let [total, term] = [x, x];
  if (x < 3) {
    for (let n = 1; n < TERMS; n += 1) total += (term *= (x * x) / (2 * n + 1));
    return Math.sqrt(Math.PI / 2) * Math.exp(x * x / 2) - total;
  }
  for (let n = TERMS; n > 0; n -= 1) total = x + n / total;
  return 1 / total;
}
