// Where every coin is, and how the supply develops.

import { useBlocks } from "../frame/chain.js";
import { amount, moment, percent } from "../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Height, Page, State, Table } from "../frame/parts.js";
import { every, onBlock, useModule, useRead } from "../frame/reading.js";
import { html } from "../frame/view.js";
import { expectSupply } from "./projection.js";

/** The history gets a new step once in a year or so. On a testnet, it is sooner. */
const onceInAWhile = every(10_000);

export function SupplyPage() {
  const found = useRead("supply.get", {}, onBlock);
  return html`
    <${Page} title="Supply"><${Answer} of=${found}>${(supply) => html`<${Supply} supply=${supply} />`}<//><//>
  `;
}

const MILLION = "1,000,000";
const large = new Intl.NumberFormat("en", { notation: "compact", compactDisplay: "long", maximumFractionDigits: 2 });

const coins = (units) => html`<${Amount} units=${units} decimals=${2} />`;

/** Value and unit of a large figure: a phone has room for few digits. The cards below have them all. */
function rounded(units) {
  const whole = amount(units, 0);
  if (whole.length < MILLION.length) return { value: whole, unit: "AIOS" };
  const [value, magnitude] = large.format(BigInt(units) / 10n ** 8n).split(" ");
  return { value, unit: `${magnitude} AIOS` };
}

const Supply = ({ supply }) => html`
  <${Figures}>
    <${Figure} name="Circulating" ...${rounded(supply.circulating)} note=${`${share(supply.circulating, supply.target)} of the target`} />
    <${Figure} name="Reserve" ...${rounded(supply.reserve)} note="Not issued yet" />
    <${Figure} name="Block reward" value=${amount(supply.block_reward, 2)} unit="AIOS" note="Newly issued with each block" />
  <//>
  <div class="grid">
    <${Card} title="Circulating">
      <${Fields} rows=${[
        ["On accounts", coins(onAccounts(supply))],
        ["Held by tasks, jobs and bonds", coins(supply.escrowed)],
        ["Rewards and fees of this epoch", coins(supply.pool)],
        ["Treasury", coins(supply.treasury)],
        ["Together", coins(supply.circulating)],
      ]} />
    <//>
    <${Card} title="Balance" note=${html`block <${Height} height=${supply.height} />`}>
      <${Fields} rows=${[
        ["Circulating", coins(supply.circulating)],
        ["Reserve", html`+ ${coins(supply.reserve)}`],
        ["To be burned", html`− ${coins(supply.burn_debt)}`],
        ["Target", html`= ${coins(supply.target)}`],
        ["Adds up", html`<${State} name=${supply.is_balanced ? "yes" : "no"} kind=${supply.is_balanced ? "good" : "bad"} />`],
      ]} />
    <//>
  </div>
  <${Development} supply=${supply} />
`;

/** The past from the chain's own records, and the future as this page calculates it. */
function Development({ supply }) {
  const history = useRead("supply.history", {}, onceInAWhile);
  const params = useRead("chain.genesis").value?.params;
  const now = useBlocks().at(-1)?.header.timestamp_ms;
  const Curve = useModule(() => import("../frame/supply_curve.js"))?.SupplyCurve;
  if (Curve === undefined || params === undefined || now === undefined) return null;
  const coming = expectSupply(supply, now, params);
  return html`
    <div class="grid">
      <${Card} title="Until now">
        <${Answer} of=${history}>${(steps) => html`
          <${Curve} points=${[...steps.flatMap(corners), { ms: now, ...supply }]} most=${top(steps, supply)}
            label="Circulating coins and reserve, from the first block until now" />
        `}<//>
      <//>
      <${Card} title="Expected" note="if dormant bitcoin stays the same" mark=${null}>
        ${history.value && html`
          <${Curve} points=${coming} most=${top(history.value, supply)} label="Circulating coins and reserve in the next years" />
        `}
      <//>
    </div>
    <${Card} title="Changes" note="when coins were minted or burned, or the block reward changed">
      <${Answer} of=${history}>${(steps) => html`
        <${Table} label="Changes" rows=${[...steps].reverse()} columns=${CHANGES} keyOf=${(each) => `${each.height} ${each.block_reward}`} />
      `}<//>
    <//>
  `;
}

/** A mint or a burn makes a vertical line. */
function corners({ timestamp_ms: ms, circulating, reserve, minted, burned }) {
  const before = BigInt(reserve) - BigInt(minted) + BigInt(burned);
  return [{ ms, circulating, reserve: before }, { ms, circulating, reserve }];
}

/** Both curves have the same scale: all coins that there ever were. */
const top = (steps, { target }) => (
  1.05 * Math.max(Number(target), ...steps.map((each) => Number(each.circulating) + Number(each.reserve)))
);

const CHANGES = [
  ["Block", ({ height }) => html`<${Height} height=${height} />`],
  ["Time", ({ timestamp_ms: ms }) => moment(ms), "minor"],
  ["Change", ({ height, minted, burned }) => {
    if (minted !== "0") return html`<span>minted ${coins(minted)}</span>`;
    if (burned !== "0") return html`<span>burned ${coins(burned)}</span>`;
    return height === 1 ? "first block" : "new reward";
  }],
  ["Dormant bitcoin", ({ dormant_sat: satoshis }) => `${amount(satoshis, 2)} BTC`, "number"],
  ["Block reward", ({ block_reward: reward }) => coins(reward), "number"],
];

const onAccounts = ({ circulating, escrowed, pool, treasury }) => (
  BigInt(circulating) - BigInt(escrowed) - BigInt(pool) - BigInt(treasury)
);

const share = (part, of) => percent(Number(part), Number(of), 4);
