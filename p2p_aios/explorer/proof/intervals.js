// Confidence intervals of 95 %, bit for bit as in `p2p_aios/ledger/fairness/intervals.py`, which explains
// them. Every number is a BigInt, and every figure is in millionths.

export const ONE = 1_000_000n;
const QUANTILES = [
  1_959_964n, 2_241_403n, 2_497_706n, 2_734_369n, 2_955_167n, 3_162_818n, 3_359_354n, 3_546_338n,
  3_725_004n, 3_896_343n, 4_061_167n, 4_220_150n, 4_373_858n, 4_522_772n, 4_667_306n, 4_807_817n,
  4_944_617n,
];
export const Z = QUANTILES[0];

export function estimateShare(hits, rows, z) {
  if (rows === 0n) return null;
  const square = ONE * ONE;
  const [center, whole] = [2n * hits * square + z * z, 2n * (rows * square + z * z)];
  const spread = rootUp(z * z * (divideUp(4n * hits * (rows - hits) * square, rows) + z * z));
  return {
    value: (2n * hits * ONE + rows) / (2n * rows),
    low: most([((center - spread) * ONE) / whole]),
    high: least(ONE, divideUp((center + spread) * ONE, whole)),
  };
}

export function estimateMean(total, squares, rows, z) {
  if (rows < 2n) return null;
  const scatter = most([rows * squares - total * total]);
  const spread = rootUp(divideUp(z * z * scatter, ONE * ONE * rows * rows * (rows - 1n)));
  const value = (2n * total + rows) / (2n * rows);
  return { value, low: most([value - spread]), high: value + spread };
}

/** Each figure has an estimator of every group: a function from z to an interval or null. */
export function estimateGap(...figures) {
  const pairs = figures.reduce((total, { length }) => total + (length * (length - 1)) / 2, 0);
  const bits = 32 - Math.clz32(Math.max(0, pairs - 1));
  const [usual, wide] = [pairsOf(figures, Z), pairsOf(figures, QUANTILES[bits])];
  if (usual.length === 0) return null;
  return {
    value: most(usual.map(([a, b]) => a.value - b.value)),
    low: most(wide.map(([a, b]) => a.value - b.value - hypot(a.value - a.low, b.high - b.value))),
    high: most(usual.map(([a, b]) => a.value - b.value + hypot(a.high - a.value, b.value - b.low))),
  };
}

const pairsOf = (figures, z) => figures.flatMap((groups) => {
  const known = groups.map((group) => group(z)).filter(Boolean);
  return known.flatMap((a) => known.filter((b) => b !== a).map((b) => [a, b]));
});

/** At least 0. */
const most = (numbers) => numbers.reduce((a, b) => (a > b ? a : b), 0n);

export const least = (a, b) => (a < b ? a : b);

const divideUp = (number, divisor) => (number + divisor - 1n) / divisor;

const hypot = (a, b) => rootUp(a * a + b * b);

/** Newton's method. Its first step leads from any guess to the root or above, and the others down. */
function rootUp(number) {
  if (number === 0n) return 0n;
  const step = (guess) => (guess + number / guess) / 2n;
  let root = step(BigInt(Math.ceil(Math.sqrt(Number(number)))));
  while (root * root > number) root = step(root);
  return root * root === number ? root : root + 1n;
}
