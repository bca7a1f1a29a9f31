// One storage provider: its terms, and what it stores.

import { count, leaves } from "../../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Id, Page, State, Table } from "../../frame/parts.js";
import { usePages } from "../../frame/paging.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { Misses } from "./storage.js";

const PAGES = { cursor: "after", placeOf: ({ slot }) => slot, rows: 25 };

export function ProviderPage({ path: [address = ""] }) {
  const found = useRead("storage.provider", { address }, onBlock);
  return html`<${Answer} of=${found}>${(provider) => html`<${Provider} provider=${provider} />`}<//>`;
}

const Provider = ({ provider: { address, owner, room, used, columns, price, income, bond, misses, is_leaving: isLeaving } }) => html`
  <${Page} kind=${html`<a href=${to("storage")}>Storage</a>`} title="Provider" id=${address}>
    <${Figures}>
      <${Figure} name="Room in use" value=${leaves(used)} note=${`Of ${leaves(room)}`} />
      <${Figure} name="Columns" value=${count(columns)} note="Parts of files" />
      <${Figure} name="Income" value=${html`<${Amount} units=${income} decimals=${5} />`} note="In one epoch" />
      <${Figure} name="Missed duties" value=${html`<${Misses} misses=${misses} />`} note="In a row" />
    <//>
    <${Card} title="Terms">
      <${Fields} rows=${[
        ["State", html`<${State} name=${isLeaving ? "leaves" : "takes files"} kind=${isLeaving ? "" : "good"} />`],
        ["Account", html`<${Id} page="account" id=${address} />`],
        ["Paid to", html`<${Id} page="account" id=${owner} />`],
        ["Price of a GiB in an epoch", html`<${Amount} units=${price} />`],
        ["Bond", html`<${Amount} units=${bond} />`],
      ]} />
    <//>
    <${Holdings} address=${address} />
  <//>
`;

function Holdings({ address }) {
  const { found, turns } = usePages("storage.holdings", { provider: address }, PAGES);
  return html`
    <${Card} title="What it stores">
      <${Answer} of=${found}>${(held) => html`
        <${Table} label="What it stores" rows=${held} columns=${HOLDINGS} keyOf=${(each) => each.slot} empty="It stores nothing." />
        ${turns(held)}
      `}<//>
    <//>
  `;
}

const HOLDINGS = [
  ["File", ({ deal }) => html`<${Id} page="file" id=${deal} />`],
  ["Column", ({ column }) => column + 1, "number"],
  ["Size", (each) => leaves(each.leaves), "number"],
  ["Kept until epoch", ({ end }) => count(end), "number"],
];
