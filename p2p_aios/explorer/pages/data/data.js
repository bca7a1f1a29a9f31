// All datasets, the newest first.

import { ago, moment, plural } from "../../frame/format.js";
import { Answer, Card, Command, Id, Page, State, Table } from "../../frame/parts.js";
import { usePages } from "../../frame/paging.js";
import { useNow } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { DatasetLink } from "./documents.js";
import { briefTerms } from "./terms.js";

const PAGES = { cursor: "after", placeOf: ({ id }) => id, rows: 20 };

export function DataPage() {
  const { found, turns } = usePages("data.list", {}, PAGES);
  const now = useNow();
  return html`
    <${Page} title="Data">
      <${Card} title="Datasets" note="the newest first">
        <${Answer} of=${found}>${(datasets) => html`
          <${Table} label="Datasets" rows=${datasets} columns=${columnsAt(now)} keyOf=${(each) => each.id} empty="No dataset is registered yet." />
          ${turns(datasets)}
        `}<//>
      <//>
      <${Card} title="Register a dataset" mark=${null}>
        <p>Its description and its data card become public. The table is not copied.</p>
        <${Command} text="aios pump in patients.db patients/" />
        <${Command} text="aios data register patients/ --label diagnosis --use health-research" />
      <//>
    <//>
  `;
}

const columnsAt = (now) => [
  ["Dataset", (dataset) => html`<${DatasetLink} dataset=${dataset} /> ${dataset.next && html`<${State} name="replaced" />`}`],
  ["Owner", ({ owner }) => html`<${Id} page="account" id=${owner} />`],
  ["May be used for", ({ terms }) => briefTerms(terms)],
  ["Used by", ({ uses }) => (uses === 0 ? "–" : plural(uses, "task")), "number"],
  ["Registered", ({ timestamp_ms: ms }) => html`<time class="muted" title=${moment(ms)}>${ago(ms, now)}</time>`, "number"],
];
