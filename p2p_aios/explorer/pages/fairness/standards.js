// Fairness standards: the list, and one standard. Anybody can publish one under any name, so a name never
// stands without its number and its publisher.

import { allMillionths, bytes, plural, words } from "../../frame/format.js";
import { usePages } from "../../frame/paging.js";
import { Answer, Card, Command, Fields, Height, Id, Page, Plain, Table } from "../../frame/parts.js";
import { useModule, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { LIMITS, selectionOf } from "./report.js";

const ROWS = 25;
export const CAUTION = "Anybody can publish a standard, under any name. A verdict means only as much as your trust in its publisher.";

export const STANDARD_COLUMNS = [
  ["Standard", ({ number, spec }) => html`<a class="breaks" href=${to("standard", number)}>${spec.name}, number ${number}</a>`],
  ["Published by", ({ owner }) => html`<${Id} page="account" id=${owner} />`],
];

const COLUMNS = [
  ...STANDARD_COLUMNS,
  ["Groups by", ({ spec }) => html`<span class="breaks">${spec.terms.columns.map(({ name }) => name).join(", ")}</span>`],
  ["Limits", ({ spec: { limits } }) => html`
    <ul>${LIMITS.map(([field, title]) => limits[field] !== null && html`<li key=${field}>${title} ≤ ${allMillionths(limits[field])}</li>`)}</ul>
  `],
  ["Block", ({ height }) => html`<${Height} height=${height} />`, "number minor"],
];

export function StandardsPage() {
  const { found, turns } = usePages("fairness.standards", {}, { cursor: "before", placeOf: ({ number }) => number, rows: ROWS });
  return html`
    <${Page} title="Fairness standards">
      <p>${CAUTION}</p>
      <${Card} title="Published standards" note="the newest first">
        <${Answer} of=${found}>${(standards) => html`
          <${Table} label="Standards" rows=${standards} columns=${COLUMNS} keyOf=${({ number }) => number} empty="Nobody has published a standard yet." />
          ${turns(standards)}
        `}<//>
      <//>
      <${Card} title="Publish a standard" mark=${null}>
        <p>A standard has audit rows, groups, ideal decisions and limits. Every cell of its table becomes public.</p>
        <${Command} text="aios fairness publish audit.csv --name census --label income --group sex --dry-run" />
      <//>
    <//>
  `;
}

export function StandardPage({ path: [number = ""] }) {
  const found = useRead("fairness.standard", { number: Number(number) });
  return html`<${Answer} of=${found}>${(standard) => html`<${Standard} ...${standard} />`}<//>`;
}

const Standard = ({ number, owner, height, spec }) => html`
  <${Page} kind=${`Fairness standard number ${number}`} title=${spec.name}>
    <p>${CAUTION}</p>
    <${Card} title="Terms">
      <${Fields} rows=${[
        ["Published by", html`<${Id} page="account" id=${owner} />`],
        ["Recorded in block", html`<${Height} height=${height} />`],
        ["For", words(spec.objective)],
        ["Audit rows", html`${plural(spec.row_count, "row")} in ${bytes(spec.size)}, <${Plain} id=${spec.rows} />`],
        ["Counts as selected", selectionOf(spec, spec.terms.positive)],
        ["Groups", html`<${Groups} terms=${spec.terms} />`],
        ["Each group needs", plural(spec.group_rows_min, "row")],
      ]} />
    <//>
    <${Card} title="Limits" note="for the upper end of each 95 % confidence interval">
      <${Fields} rows=${LIMITS.map(([field, title, meaning]) => (
        [title, html`${spec.limits[field] === null ? "No limit" : allMillionths(spec.limits[field])} <div class="note">${meaning}</div>`]
      ))} />
      ${spec.limits.f_normalised === null && html`<p>F has no limit here, so even a model that selects nobody can pass.</p>`}
    <//>
    <${Card} title="Hold a model to it" mark=${null}>
      <p>The first audit of a model has a price. Its verdict stays on the chain.</p>
      <${Command} text=${`aios fairness audit MODEL --standard ${number}`} />
    <//>
  <//>
`;

/** The groups that are compared, a line for each sensitive column. */
export function Groups({ terms }) {
  const titlesOf = useModule(() => import("../../proof/fairness.js"))?.titlesOf;
  return html`<ul>${terms.columns.map((column, place) => html`
    <li key=${place}><strong>${column.name}:</strong> ${titlesOf?.(column).slice(0, -1).join(", ")}</li>
  `)}</ul>`;
}
