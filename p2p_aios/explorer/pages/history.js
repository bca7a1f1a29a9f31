// What happened to an account: its transactions and payments, newest first, page by page.

import { ago, amount, moment, words } from "../frame/format.js";
import { happening } from "../frame/happenings.js";
import { Answer, Card, Height, Id, Table } from "../frame/parts.js";
import { usePages } from "../frame/paging.js";
import { REPORTED } from "../frame/provenance.js";
import { useNow } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";

const PAGES = { cursor: "before", placeOf: ({ place }) => place, rows: 25 };
/** Blocks that the index may be behind the chain before the page says so. */
const BEHIND_MAX = 20;

/** `height` is that of the last block. */
export function History({ address, height }) {
  const { found, isFirst, turns } = usePages("account.history", { address }, PAGES);
  return html`
    <${Card} title="History" note=${found.value && coverage(found.value, height)} mark=${found.mark ?? REPORTED}>
      <${Answer} of=${found}>${({ entries }) => html`
        <${Entries} entries=${entries} empty=${isFirst ? "Nothing has happened to this account yet." : "There is nothing older."} />
        ${turns(entries)}
      `}<//>
    <//>
  `;
}

const Entries = ({ entries, empty }) => html`
  <${Table} label="History" rows=${entries} columns=${columnsAt(useNow())} keyOf=${keyOf} empty=${empty} />
`;

function coverage({ first, last }, height) {
  if (last + BEHIND_MAX < height) return html`the node has read it up to block <${Height} height=${last} />`;
  return first > 1 ? html`from block <${Height} height=${first} /> on` : undefined;
}

const keyOf = ({ place }) => `${place.height}-${place.index}`;

const columnsAt = (now) => [
  ["What", (entry) => html`<${What} entry=${entry} />`],
  ["When", ({ place, timestamp_ms: ms }) => html`
    <time class="muted" title=${`${moment(ms)}, block ${place.height}`}>${ago(ms, now)}</time>
  `],
  ["Other account", ({ other }) => html`<${Id} page="account" id=${other} />`],
  ["Fee", ({ fee }) => (fee === "0" ? "–" : amount(fee)), "number minor"],
  ["AIOS", (entry) => html`<${Change} entry=${entry} />`, "number"],
];

const What = ({ entry: { what, code, transaction, place } }) => html`
  <a href=${transaction === null ? to("block", place.height) : to("transaction", transaction)}>${happening(what)}</a>
  ${code !== "ok" && html`<span class="state bad">${words(code)}</span>`}
`;

function Change({ entry: { received, spent } }) {
  if (received !== "0") return html`<span class="change gain">+${amount(received)}</span>`;
  return spent === "0" ? "–" : html`<span class="change">−${amount(spent)}</span>`;
}
