// The answer of `supply.get`, calculated from proven records: see `views.js`.

export async function viewSupply(state) {
  const supply = await state.get("Supply");
  const { height } = await state.get("ChainState");
  const sum = (...values) => values.reduce((total, each) => total + BigInt(each), 0n);
  const held = sum(...supply.held.map((each) => each.amount));
  const balances = sum(...supply.held.filter(({ table }) => table === state.tables.Account).map((each) => each.amount));
  const circulating = sum(held, supply.accrued, supply.fees, supply.treasury);
  const target = 1000n * BigInt(supply.dormant_sat);
  return {
    height,
    dormant_sat: supply.dormant_sat,
    target: String(target),
    circulating: String(circulating),
    reserve: supply.reserve,
    burn_debt: supply.burn_debt,
    treasury: supply.treasury,
    escrowed: String(held - balances),
    block_reward: supply.reward,
    pool: String(sum(supply.accrued, supply.fees)),
    is_balanced: sum(circulating, supply.reserve) - BigInt(supply.burn_debt) === target,
  };
}
