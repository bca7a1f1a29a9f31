// Stored files in tables and pictures: how many of their columns are where they should be.

import { leaves, plural } from "../../frame/format.js";
import { Id, State } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

/** What a person sees of a column: stored, on its way to a provider, or nowhere. */
const stateOf = ({ holder, heir }) => (holder !== null ? "stored" : heir !== null ? "fetching" : "missing");

/** How many columns can be lost before the file is. Negative: so many are missing to read it. */
export const spareOf = ({ stored, needed }) => stored - needed;

/** A square for each column. */
export const Columns = ({ deal }) => html`
  <span class="columns" role="img" aria-label=${`${deal.stored} of ${plural(deal.columns.length, "column")} stored`}>
    ${deal.columns.map((column, index) => html`<i key=${index} class=${stateOf(column)}></i>`)}
  </span>
`;

export function Health({ deal }) {
  const spare = spareOf(deal);
  if (spare > 0) return html`<${State} name=${`${spare} can be lost`} kind="good" />`;
  if (spare === 0) return html`<${State} name="None can be lost" kind="bad" />`;
  // A new file looks the same as one that providers restore.
  const isMoving = deal.columns.some((each) => stateOf(each) === "fetching");
  return html`<${State} name=${`${-spare} more needed`} kind=${isMoving ? "" : "bad"} />`;
}

/** The encrypted file without its additional columns. */
export const sizeOf = ({ leaves: column, needed }) => leaves(column * needed);

export const fileColumns = [
  ["File", ({ id }) => html`<${Id} page="file" id=${id} />`],
  ["Owner", ({ owner }) => html`<${Id} page="account" id=${owner} />`],
  ["Size", sizeOf, "number"],
  ["Columns", (deal) => html`<${Columns} deal=${deal} />`],
  ["Health", (deal) => html`<${Health} deal=${deal} />`],
  ["Kept until epoch", ({ end }) => end, "number minor"],
];
