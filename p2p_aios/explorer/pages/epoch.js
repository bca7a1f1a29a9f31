// One epoch: its blocks, who voted in it, and who was paid what when it ended.

import { useBlocks } from "../frame/chain.js";
import { amount, count, percent, plural } from "../frame/format.js";
import { Answer, Card, Fields, Figure, Figures, Height, Id, Page, Table } from "../frame/parts.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";

/** `#/epoch` shows the current epoch, `#/epoch/12` another one. */
export function EpochPage({ path: [name] }) {
  const tip = useBlocks().at(-1)?.header;
  const length = useRead("chain.genesis").value?.params.epoch_blocks;
  if (tip === undefined || length === undefined) return html`<p class="empty" role="status">Loading</p>`;
  const number = name === undefined ? tip.epoch : Number(name);
  if (!Number.isSafeInteger(number) || number < 0 || number > tip.epoch) {
    return html`<${Page} title="There is no such epoch yet"><p><a href=${to("epoch")}>Go to the current epoch</a></p><//>`;
  }
  const last = (number + 1) * length;
  const blocks = { first: number * length + 1, last, done: Math.min(tip.height, last) - number * length, length };
  return html`
    <${Page} kind="Epoch" title=${count(number)}>
      <nav class="steps" aria-label="Neighbours">
        ${number > 0 && html`<a href=${to("epoch", number - 1)}>Previous</a>`}
        ${number < tip.epoch && html`<a href=${to("epoch", number + 1)}>Next</a>`}
      </nav>
      ${tip.height < last ? html`<${Running} blocks=${blocks} />` : html`<${Settled} blocks=${blocks} isPaid=${tip.height > last} />`}
      <${Committee} epoch=${number} />
    <//>
  `;
}

/** An epoch that has not ended. */
function Running({ blocks: { first, last, done, length } }) {
  const { value: supply, mark } = useRead("supply.get", {}, onBlock);
  return html`
    <${Figures}>
      <${Figure} name="Blocks" value=${count(done)} unit=${`of ${count(length)}`}
        note=${html`<progress max=${length} value=${done} aria-label="Progress of the epoch"></progress>`} />
      <${Figure} name="Pool so far" mark=${mark} value=${supply === undefined ? "–" : amount(supply.pool, 2)} unit="AIOS"
        note="Block rewards and fees" />
    <//>
    <${Card} title="Payouts" note="in the last block">
      <${Fields} rows=${[["First block", html`<${Height} height=${first} />`], ["Last block", count(last)]]} />
    <//>
  `;
}

/** An epoch that has ended. Its last block fixes the rewards, and the next ones pay them. */
function Settled({ blocks: { first, last }, isPaid }) {
  const found = useRead("block.get", { height: last, outcome: true });
  return html`
    <${Answer} of=${found}>${({ outcome: { events } }) => {
      const closed = events.find((each) => each.type === "EpochClosed");
      return html`
        <${Figures}>
          <${Figure} name="Pool" value=${amount(closed.pool, 2)} unit="AIOS" note="Block rewards and fees" />
          <${Figure} name="Treasury" value=${amount(closed.treasury, 2)} unit="AIOS"
            note=${`${percent(Number(closed.treasury), Number(closed.pool))} of the pool`} />
        <//>
        <div class="grid">
          ${isPaid
            ? html`<${Payouts} epoch=${closed.epoch} height=${last + 1} />`
            : html`<${Card} title="Paid to contributors"><p class="empty">The next block pays them.</p><//>`}
          <${Card} title="Contributions" note=${html`fixed in block <${Height} height=${last} />`}>
            <${Table} label="Contributions" rows=${closed.kinds.map((each, place) => ({ ...each, name: KINDS[place] }))}
              columns=${KIND_COLUMNS} keyOf=${(each) => each.name} />
            <${Fields} rows=${[["First block", html`<${Height} height=${first} />`], ["Last block", html`<${Height} height=${last} />`]]} />
          <//>
        </div>
      `;
    }}<//>
  `;
}

/** In the order of `types.contribution.Kind`. */
const KINDS = ["Blocks", "Decisions of panels", "Compute jobs", "Model updates", "Data", "Storage"];

const KIND_COLUMNS = [
  ["Kind", ({ name }) => name],
  ["Pash", ({ pash }) => amount(pash, 4), "number"],
  ["At most, AIOS", (each) => amount(each.amount, 2), "number"],
];

/** Who was paid in the first block after the epoch. */
function Payouts({ epoch, height }) {
  const found = useRead("block.get", { height, outcome: true });
  return html`
    <${Card} title="Paid to contributors" note=${html`from block <${Height} height=${height} /> on`}>
      <${Answer} of=${found}>${({ outcome: { events } }) => html`
        <${Table} label="Payouts" rows=${events.filter((each) => each.type === "RewardPaid" && each.epoch === epoch)}
          columns=${PAYOUT_COLUMNS} keyOf=${(each) => each.contributor} empty="Nobody was paid." />
      `}<//>
    <//>
  `;
}

const PAYOUT_COLUMNS = [
  ["Contributor", ({ contributor }) => html`<${Id} page="account" id=${contributor} />`],
  ["Paid to", ({ recipient }) => html`<${Id} page="account" id=${recipient} />`],
  ["AIOS", (each) => amount(each.amount), "number"],
];

function Committee({ epoch }) {
  const found = useRead("committee.get", { epoch });
  return html`
    <${Card} title="Committee" note=${found.value && plural(found.value.members.length, "seat")} mark=${found.mark}>
      <${Answer} of=${found}>${({ members }) => html`
        <${Table} label="Committee" rows=${members.map((each, seat) => ({ ...each, seat }))} columns=${seatColumns(members)}
          keyOf=${(each) => each.address} />
      `}<//>
    <//>
  `;
}

function seatColumns(members) {
  const total = members.reduce((sum, each) => sum + each.weight, 0);
  return [
    ["Seat", ({ seat }) => seat],
    ["Validator", ({ address }) => html`<${Id} page="account" id=${address} />`],
    ["Voting weight", ({ weight }) => percent(weight, total), "number"],
  ];
}
