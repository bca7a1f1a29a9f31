// Jobs, and the workers that run them.

import { count, words } from "../../frame/format.js";
import { Amount, Answer, Card, Command, Id, Page, State, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";

export function WorkPage() {
  const workers = useRead("worker.list", {}, onBlock);
  const open = useRead("job.list", {}, onBlock);
  const closed = useRead("job.list", { closed: true }, onBlock);
  return html`
    <${Page} title="Jobs and workers">
      <${Card} title="Workers" note=${workers.value && count(workers.value.length)}>
        <${Answer} of=${workers}>${(rows) => html`
          <${Table} label="Workers" rows=${rows} columns=${WORKERS} keyOf=${(each) => each.address} />
        `}<//>
      <//>
      <${Jobs} title="Open jobs" found=${open} empty="No job waits or runs." />
      <${Jobs} title="Closed jobs" found=${closed} empty="No job is closed yet." />
      <div class="grid">
        <${Card} title="Submit a job" mark=${null}>
          <p>Pay workers to apply your model to each row of a table.</p>
          <${Command} text="aios job run predict new.csv --model model -o predictions.csv" />
        <//>
        <${Card} title="Become a worker" mark=${null}>
          <p>Train for others with your own data. You send updates, which can reveal rows unless they have an ε.</p>
          <${Command} text="aios worker join --address HOST:6379 --token-file ray.token --data mine.npz" />
        <//>
      </div>
    <//>
  `;
}

const Jobs = ({ title, found, empty }) => html`
  <${Card} title=${title}>
    <${Answer} of=${found}>${(rows) => html`
      <${Table} label=${title} rows=${rows} columns=${JOBS} keyOf=${(each) => each.id} empty=${empty} />
    `}<//>
  <//>
`;

const WORKERS = [
  ["Worker", ({ address }) => html`<${Id} page="account" id=${address} />`],
  ["Reached through", ({ home }) => html`<${Id} page="account" id=${home} />`],
  ["Jobs", ({ held, capacity }) => `${held} of ${capacity}`, "number"],
  ["Kinds", ({ kinds, is_retired: isRetired }) => (isRetired ? "Retired" : kinds.map(words).join(", "))],
  ["Bond", ({ bond }) => html`<${Amount} units=${bond} />`, "number"],
];

const JOBS = [
  ["Job", ({ id }) => html`<${Id} page="job" id=${id} />`],
  ["Kind", ({ specification }) => words(specification.kind)],
  ["Submitted by", ({ submitter }) => html`<${Id} page="account" id=${submitter} />`],
  ["Worker", ({ worker }) => html`<${Id} page="account" id=${worker} />`],
  ["Payment", ({ specification }) => html`<${Amount} units=${specification.payment} />`, "number"],
  ["State", ({ state, code }) => html`<${State} name=${code === "not_audited" ? code : state} />`],
];
