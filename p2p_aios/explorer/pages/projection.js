// How the supply will develop if dormant bitcoin stays the same: `p2p_aios/ledger/money/projection.py`.

const YEAR_MS = 31_557_600_000;
const POINTS = 20;
/** Points in an era that is shorter than a year. */
const SHORT_ERA_PARTS = 4;

const least = (one, other) => (one < other ? one : other);

/**
 * The supply after each of the next `count` steps of `step` blocks. `now` has the fields of `supply.get`;
 * amounts are BigInt in the answer. `eraBlocks`: length of an era.
 */
export function projectSupply(now, eraBlocks, step, count) {
  let { height } = now;
  let [circulating, reserve, debt, reward] = [now.circulating, now.reserve, now.burn_debt, now.block_reward].map(BigInt);
  return Array.from({ length: count }, () => {
    const goal = height + step;
    while (height < goal) {
      const left = eraBlocks - (height % eraBlocks);
      if (left === eraBlocks) reward = reserve / BigInt(2 * eraBlocks);
      const passed = Math.min(left, goal - height);
      const paid = BigInt(passed) * reward;
      const burned = least(debt, BigInt(passed) * (reward / 2n));
      [height, circulating, reserve, debt] = [height + passed, circulating + paid - burned, reserve - paid, debt - burned];
    }
    return { height, circulating, reserve, burn_debt: debt, block_reward: reward };
  });
}

/** Points for a curve: the next 20 years, or five eras if these are shorter. `ms`: the time of `now`. */
export function expectSupply(now, ms, { era_epochs: epochs, epoch_blocks: blocks, block_interval_ms: interval }) {
  const eraMs = epochs * blocks * interval;
  const stepMs = eraMs > YEAR_MS ? YEAR_MS : Math.floor(eraMs / SHORT_ERA_PARTS);
  const coming = projectSupply(now, epochs * blocks, Math.floor(stepMs / interval), POINTS);
  return [{ ms, ...now }, ...coming.map((each, index) => ({ ms: ms + (index + 1) * stepMs, ...each }))];
}
