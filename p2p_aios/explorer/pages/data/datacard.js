// The data card of a dataset as bars: how complete it is, and how its classes and groups are balanced. It is
// a part of a document that anybody can write, so any field may be missing or of another kind.

import { Share } from "../../frame/charts.js";
import { count, percent, plural } from "../../frame/format.js";
import { Card, Table } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

const TABLES_MAX = 20;
const ROWS_MAX = 100;

const listOf = (value) => (Array.isArray(value) ? value.filter((each) => Object(each) === each) : []);
const numberOf = (value) => (typeof value === "number" ? Math.max(0, value) : 0);
const textOf = (value) => (typeof value === "string" ? value : "?");

/** A card for each table of the dataset. */
export function DataCards({ document, mark }) {
  const tables = listOf(document["aios:card"]);
  return html`
    ${tables.slice(0, TABLES_MAX).map((table, index) => html`<${DataCard} key=${index} table=${table} mark=${mark} />`)}
    ${tables.length > TABLES_MAX && html`<p class="note">${plural(tables.length - TABLES_MAX, "more table")} not shown.</p>`}
  `;
}

function DataCard({ table, mark }) {
  const rows = numberOf(table.rows);
  const columns = listOf(table.columns).map(({ name, present }) => ({ name: textOf(name), value: numberOf(present) }));
  const gaps = columns.filter(({ value }) => value < rows).sort((one, other) => one.value - other.value);
  return html`
    <${Card} title=${textOf(table.table)} note=${`${plural(rows, "row")}, as the owner says`} mark=${mark}>
      <p>${gaps.length === 0 ? "Every column is complete." : `Columns with gaps: ${gaps.length} of ${count(columns.length)}.`}</p>
      <div class="grid apart">
        ${gaps.length > 0 && html`<${Bars} title="Column" measure="Rows with a value" bars=${gaps} rows=${rows} />`}
        ${listOf(table.balances).map((balance, index) => html`
          <${Bars} key=${index} title=${textOf(balance.column)} measure="Rows" bars=${countsOf(balance)} rows=${rows} />
        `)}
      </div>
    <//>
  `;
}

/** Values, the most frequent first. Those of few rows are hidden, because people could be recognized. */
function countsOf({ counts, hidden }) {
  const shown = listOf(counts).map(({ value, rows }) => ({ name: textOf(value), value: numberOf(rows) }));
  const rest = numberOf(hidden);
  return rest === 0 ? shown : [...shown, { name: "rare or missing", value: rest }];
}

const Bars = ({ title, measure, bars, rows }) => html`
  <div>
    <${Table} isNarrow label=${title} rows=${bars.slice(0, ROWS_MAX)} keyOf=${({ name }) => name} columns=${[
      [title, ({ name }) => html`<span class="breaks">${name}</span>`],
      [measure, ({ value }) => html`<${Share} value=${rows === 0 ? 0 : value / rows} />`, "wide"],
      ["Share", ({ value }) => html`<span title=${`${count(value)} of ${plural(rows, "row")}`}>${percent(value, rows)}</span>`, "number"],
    ]} />
    ${bars.length > ROWS_MAX && html`<p class="note">${count(bars.length - ROWS_MAX)} more are not shown.</p>`}
  </div>
`;
