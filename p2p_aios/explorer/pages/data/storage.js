// The storage network: who stores files for others, and how the files are.

import { Share } from "../../frame/charts.js";
import { amount, count, leaves } from "../../frame/format.js";
import { Amount, Answer, Card, Command, Figure, Figures, Id, Page, State, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { fileColumns, spareOf } from "./files.js";

const PROVIDERS_MAX = 100;
const SEARCHING_MAX = 25;

export function StoragePage() {
  const found = useRead("storage.providers", { limit: PROVIDERS_MAX }, onBlock);
  return html`
    <${Page} title="Storage">
      <${Answer} of=${found}>${(providers) => html`<${Sums} providers=${providers} />`}<//>
      <${Files} />
      <${Card} title="Providers" note=${found.value?.length === PROVIDERS_MAX && `the first ${PROVIDERS_MAX}`}>
        <${Answer} of=${found}>${(providers) => html`
          <${Table} label="Providers" rows=${providers} columns=${PROVIDERS} keyOf=${(each) => each.address}
            empty="No node offers storage yet." />
        `}<//>
      <//>
      <${Card} title="Store a file" mark=${null}>
        <p>It is encrypted on your machine. Providers keep it for as long as you pay.</p>
        <${Command} text="aios storage put report.pdf --days 30" />
      <//>
    <//>
  `;
}

function Sums({ providers }) {
  const sum = (valueOf) => providers.reduce((total, each) => total + valueOf(each), 0);
  const [room, used] = [sum((each) => each.room), sum((each) => each.used)];
  const leaving = sum((each) => each.is_leaving);
  const income = providers.reduce((total, each) => total + BigInt(each.income), 0n);
  return html`
    <${Figures}>
      <${Figure} name="Providers" value=${count(providers.length)} note=${leaving === 0 ? "All take new files" : `${count(leaving)} of them leave`} />
      <${Figure} name="Room in use" value=${leaves(used)} note=${`Of ${leaves(room)}`} />
      <${Figure} name="Columns" value=${count(sum((each) => each.columns))} note="Parts of files" />
      <${Figure} name="Income" value=${amount(income, 5)} unit="AIOS" note="Of all providers in one epoch" />
    <//>
  `;
}

/** First those that are not as safe as they should be, the most endangered at the top, then the latest ones. */
function Files() {
  const { value: searching = [] } = useRead("storage.searching", { limit: SEARCHING_MAX }, onBlock);
  const recent = useRead("storage.recent", {}, onBlock);
  const endangered = [...searching].sort((one, other) => spareOf(one) - spareOf(other));
  const known = new Set(endangered.map(({ id }) => id));
  return html`
    <${Card} title="Files" note=${known.size > 0 ? "first those that look for providers, then the latest" : "the latest"}>
      <${Answer} of=${recent}>${(deals) => html`
        <${Table} label="Files" rows=${[...endangered, ...deals.filter(({ id }) => !known.has(id))]}
          columns=${fileColumns} keyOf=${(each) => each.id} empty="No file is stored yet." />
      `}<//>
    <//>
  `;
}

/** Missed duties in a row: after three, a provider loses all columns. */
export const Misses = ({ misses }) => (misses === 0 ? "–" : html`<${State} name=${count(misses)} kind="bad" />`);

const PROVIDERS = [
  ["Provider", ({ address }) => html`<${Id} page="provider" id=${address} />`],
  ["Room", ({ used, room }) => html`
    <span class="measured"><${Share} value=${used / room} /> ${leaves(used)} of ${leaves(room)}</span>
  `],
  ["Columns", ({ columns }) => count(columns), "number"],
  ["Price of a GiB", ({ price }) => html`<${Amount} units=${price} />`, "number minor"],
  ["Income in an epoch", ({ income }) => html`<${Amount} units=${income} />`, "number"],
  ["Missed duties", (each) => html`<${Misses} ...${each} /> ${each.is_leaving && html`<${State} name="leaves" />`}`],
];
