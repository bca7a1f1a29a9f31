// Shows any answer of the node, whatever its shape: so a new chapter of the ledger needs no code here.

import { CallData } from "./call_data.js";
import { parameterText, powerText } from "./dao.js";
import { allMillionths, bytes, count, duration, plural, textOfHex, words } from "./format.js";
import { CAUSES, detail, happening } from "./happenings.js";
import { Amount, Height, Id, Moment, Plain, Quote } from "./parts.js";
import { guaranteeText, spentText } from "./privacy.js";
import { to } from "./router.js";
import { html } from "./view.js";

const ADDRESS = /^aios1[02-9ac-hj-np-z]+$/;
const UNITS = /^[0-9]{1,20}$/;
const OPAQUE = /^([0-9a-f]{40,}|b[a-z2-7]{50,})$/;
/** Pages of hashes, by the name of the field that holds them. */
const PAGES = {
  block: "block", parent: "block", hash: "block", transaction: "transaction",
  transaction_ids: "transaction", replaced_by: "transaction", task: "task", job: "job", jobs: "job", deal: "file",
  dataset: "dataset", datasets: "dataset", sources: "dataset", previous: "dataset", audit: "transaction",
  dispute: "dispute", lost: "dispute", study: "study", training: "training",
};
/** Fields with the number of something that has a page of that name. */
const NUMBERED = new Set(["model", "standard", "proposal", "agent"]);
const MILLIONTHS = new Set(["parity_difference", "equalized_odds_difference", "error_difference", "f_normalised", "deviation", "norm"]);
const HEIGHTS = new Set(["height", "deadline", "expires", "opened", "closed", "executed", "ready_from", "ready_until"]);
const POWERS = new Set(["power", "own", "received", "yes", "no", "abstain", "quorum"]);
/** Words of the chain for a state or a kind. */
const WORDS = new Set(["state", "status", "phase", "kind", "verdict", "objective", "fault", "support", "skill", "step", "stage"]);
/** Texts that people chose: never read as an amount. */
const TEXTS = new Set(["network", "version", "code", "type", "kind", "chapter"]);
/** Free texts, such as the names of columns, groups and classes: shown as they are, whatever they look like. */
const VERBATIM = new Set(["name", "detail", "column", "group", "values", "positive", "method", "channel", "endpoint"]);
/** What a proposer, a submitter or a site has written. */
const QUOTED = new Set(["title", "description", "settings", "cohort", "rules"]);
/** Fields with bytes that only a contract understands. They can look like an amount. */
const CALL_DATA = new Set(["arguments", "output", "data"]);
const HEX = /^[0-9a-f]*$/;
const CONTRACTS = new Set(["contract", "contracts", "policies"]);
const CHANGED = new Set(["before", "after", "value", "coming"]);
const PARAMETERS = new Set(["SetParameter", "ParameterChanged"]);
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
    ${Object.entries(record).filter(([key]) => key !== "type").map(([key]) => html`
      <div key=${key}><dt>${words(key)}</dt><dd>${readField(record, key)}</dd></div>
    `)}
    ${record.type === "StandardPublished" && html`
      <div><dt>Terms</dt><dd><a href=${to("standard", record.number)}>Of this standard</a></dd></div>
    `}
    ${record.model > 0 && record.standard > 0 && html`
      <div><dt>Verdict</dt><dd><a href=${to("verdict", record.model, record.standard)}>Of the latest audit</a></dd></div>
    `}
  </dl>
`;

function readField(record, key) {
  const value = record[key];
  // A dispute makes its question public, as JSON. Claims, findings and disputes have only the hash of an output.
  if (key === "input" && record.claim) return html`<${Quote} text=${textOfHex(value)} />`;
  if (key === "output" && value && (record.skill || record.jury || Object.keys(record).length === 1)) return html`<${Plain} id=${value} />`;
  if (key === "threshold" && record.skill) return allMillionths(value);
  if (value?.epsilon && value.delta) return guaranteeText(value);
  if (key === "spent" && "limit" in record) return spentText(record);
  if (key === "shares" && record.task) return `${bytes(value.length / 2)} for the masks of its group`;
  if (key === "reason" && record.study) return `${bytes(value.length / 2)}, encrypted to the submitter`;
  if (key === "accusation" && value === null) return "None: it only demands the encrypted output, and shows no row";
  if (key === "keys" && "panel" in record) return `Those of this row, encrypted for ${plural(value.length, "validator")}`;
  if (key === "noise" || key === "clip") return String(value / 1e9);
  // What a contract has stored is a record with only a `value`.
  const isCallData = CALL_DATA.has(key) || Object.keys(record).join() === "value";
  if (isCallData && typeof value === "string" && HEX.test(value)) return html`<${CallData} record=${{ ...record, ...record.call }} part=${key} />`;
  if (key === "message" && record.cause && value) return html`<${Quote} text=${value} /> <span class="note">in the contract's own words</span>`;
  if ((QUOTED.has(key) || (key === "reason" && record.support)) && value && typeof value === "string") return html`<${Quote} text=${value} />`;
  // What the DAO changes is a model of a channel, or the value of a parameter.
  if (typeof value === "number" && CHANGED.has(key)) {
    if (record.channel) return readNumber(value, "model");
    if (record.unit || PARAMETERS.has(record.type)) return parameterText(record.name, value);
  }
  return html`<${Value} value=${value} name=${key} />`;
}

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
  if (NUMBERED.has(name)) return html`<a class="number" href=${to(name, value)}>${value}</a>`;
  if (MILLIONTHS.has(name)) return allMillionths(value);
  if (POWERS.has(name)) return powerText(value);
  if (name === "timestamp_ms") return html`<${Moment} ms=${value} />`;
  return name.endsWith("_ms") ? duration(value) : count(value);
}

function readText(value, name) {
  if (VERBATIM.has(name)) return value || "–";
  if (name === "cause" && CAUSES.has(value)) return CAUSES.get(value);
  if (ADDRESS.test(value)) return html`<${Id} page=${CONTRACTS.has(name) ? "contract" : "account"} id=${value} />`;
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
          <summary>${happening(event.type)} <span class="note breaks">${detail(event)}</span></summary>
          <${Value} value=${event} />
        </details></li>
      `)}
    </ol>`
);
