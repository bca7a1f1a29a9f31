// Shows any answer of the node, whatever its shape: so a new chapter of the ledger needs no code here.

import { bytes, count, duration, words } from "./format.js";
import { detail, happening } from "./happenings.js";
import { Amount, Height, Id, Moment, Plain } from "./parts.js";
import { html } from "./view.js";

const ADDRESS = /^aios1[02-9ac-hj-np-z]+$/;
const UNITS = /^[0-9]{1,20}$/;
const OPAQUE = /^([0-9a-f]{40,}|b[a-z2-7]{50,})$/;
/** Pages of hashes, by the name of the field that holds them. */
const PAGES = {
  block: "block", parent: "block", hash: "block", transaction: "transaction",
  transaction_ids: "transaction", replaced_by: "transaction", task: "task", job: "job", deal: "file",
  dataset: "dataset", datasets: "dataset", sources: "dataset", previous: "dataset",
};
const HEIGHTS = new Set(["height", "deadline", "expires", "opened", "closed"]);
/** Words of the chain for a state or a kind. */
const WORDS = new Set(["state", "status", "phase", "kind", "verdict"]);
/** Texts that people chose: never read as an amount. */
const TEXTS = new Set(["network", "version", "code", "type", "kind", "chapter"]);
/** Longer texts without spaces are no ids, but whole documents. */
const ID_MAX = 256;
/** Rows of a long list that are drawn; the count says how many there are. */
const ROWS_MAX = 200;

export function Value({ value, name = "" }) {
  if (value === null) return "–";
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (typeof value === "number") return readNumber(value, name);
  if (typeof value === "string") return readText(value, name);
  if (Array.isArray(value)) return html`<${List} values=${value} name=${name} />`;
  return html`<${Fieldset} record=${value} />`;
}

const Fieldset = ({ record }) => html`
  <dl class="fields">
    ${Object.entries(record).filter(([key]) => key !== "type").map(([key, value]) => html`
      <div key=${key}><dt>${words(key)}</dt><dd><${Value} value=${value} name=${key} /></dd></div>
    `)}
  </dl>
`;

function List({ values, name }) {
  if (values.length === 0) return "None";
  const isFlat = values.every((each) => typeof each !== "object" || each === null);
  const shown = values.slice(0, ROWS_MAX);
  const rest = values.length - shown.length;
  return html`
    <ul class=${isFlat ? "flat" : "records"}>
      ${shown.map((each, index) => html`
        <li key=${index}>
          ${each?.type && html`<strong>${words(each.type)}</strong>`}
          <${Value} value=${each} name=${name} />
        </li>
      `)}
      ${rest > 0 && html`<li class="note">${count(rest)} more are not shown.</li>`}
    </ul>
  `;
}

function readNumber(value, name) {
  if (HEIGHTS.has(name)) return html`<${Height} height=${value} />`;
  if (name === "timestamp_ms") return html`<${Moment} ms=${value} />`;
  return name.endsWith("_ms") ? duration(value) : count(value);
}

function readText(value, name) {
  if (name === "name" || name === "detail") return value || "–";
  if (ADDRESS.test(value)) return html`<${Id} page="account" id=${value} />`;
  if (UNITS.test(value) && !TEXTS.has(name)) return html`<${Amount} units=${value} />`;
  if (!OPAQUE.test(value)) return value === "" ? "–" : WORDS.has(name) ? words(value) : value;
  if (value.length > ID_MAX) return `${bytes(value.length / 2)} of data`;
  const page = PAGES[name];
  return page && value.length === 64
    ? html`<${Id} page=${page} id=${value} />`
    : html`<${Plain} id=${value} />`;
}

/** What a block or a transaction did. */
export const Events = ({ events }) => (
  events.length === 0
    ? html`<p class="empty">Nothing else happened.</p>`
    : html`<ol class="events">
      ${events.map((event, index) => html`
        <li key=${index}><details open=${events.length < 4}>
          <summary>${happening(event.type)} <span class="note">${detail(event)}</span></summary>
          <${Value} value=${event} />
        </details></li>
      `)}
    </ol>`
);
