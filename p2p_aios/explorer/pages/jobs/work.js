// Jobs, and the workers that run them.

import { count } from "../../frame/format.js";
import { Answer, Card, Command, Figure, Figures, Id, Page, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html, useMemo } from "../../frame/view.js";
import { Ago, Counted, Courses, useWholeJobs } from "./courses.js";
import { StateJobs } from "./orders.js";
import { Condition, Earned, claimed } from "./worker.js";

const PAGE_MAX = 100;

export function WorkPage() {
  const workers = useRead("worker.list", {}, onBlock);
  const counted = useRead("worker.totals", {}, onBlock);
  const open = useRead("job.list", {}, onBlock);
  const trainings = useRead("training.list", {}, onBlock);
  const pages = useWholeJobs({});
  const mark = useMemo(() => workers.mark && { ...workers.mark, except: ["deliveries", "misses", "earnings"] }, [workers.mark]);
  const totals = new Map(counted.value?.workers.map((each) => [each.address, each]));
  return html`
    <${Page} title="Jobs and workers">
      <${Figures}>
        <${Figure} name="Workers ready" mark=${workers.mark} value=${workers.value?.filter(({ condition }) => condition === "ready").length ?? "–"} />
        <${Figure} name="Open jobs and parts" note="with standing work" mark=${open.mark} value=${open.value?.length ?? "–"} unit=${open.value?.length === PAGE_MAX && "or more"} />
        <${Figure} name="Open trainings" note="public ones" mark=${trainings.mark} value=${trainings.value?.length ?? "–"} unit=${trainings.value?.length === PAGE_MAX && "or more"} />
      <//>
      ${counted.value && html`<${Counted} blocks=${counted.value.blocks} />`}
      <${Card} title="Workers" note=${workers.value && count(workers.value.length)}>
        <${Answer} of=${{ ...workers, mark }}>${(rows) => html`
          <${Table} label="Workers" rows=${rows} columns=${workerColumns(totals)} keyOf=${(each) => each.address} />
          ${rows.length > 0 && html`<p class="note">Machines and cores are each worker's own claim. The last four columns are counted by this node, and not proven.</p>`}
        `}<//>
      <//>
      ${pages.found.fault && !pages.found.value ? html`<${JobsOfState} open=${open} why=${pages.found.fault.message} />` : html`<${Courses} pages=${pages} />`}
      <div class="grid">
        <${Card} title="Submit a job" mark=${null}>
          <p>Pay workers to apply your model to each row of a table.</p>
          <${Command} text="aios job run predict new.csv --model model -o predictions.csv" />
        <//>
        <${Card} title="Become a worker" mark=${null}>
          <p>Offer the cores of a machine, with an invitation to this network.</p>
          <${Command} text="aios worker join --invite box.invite" />
        <//>
      </div>
    <//>
  `;
}

/** For a node without histories. */
function JobsOfState({ open, why }) {
  const closed = useRead("job.list", { closed: true }, onBlock);
  return html`
    <p class="note">There are no times and sums: ${why}.</p>
    <${StateJobs} title="Open jobs" found=${open} empty="No job waits or runs." />
    <${StateJobs} title="Closed jobs" found=${closed} empty="No job is closed yet." />
  `;
}

function workerColumns(totals) {
  const counted = (cell) => ({ address }) => (totals.has(address) ? cell(totals.get(address)) : "–");
  return [
    ["Worker", ({ address }) => html`<${Id} page="worker" id=${address} />`],
    ["Condition", (worker) => html`<${Condition} worker=${worker} />`],
    ["Claims to have", claimed],
    ["Jobs", ({ held, capacity }) => `${held} of ${capacity}`, "number unbroken"],
    ["Delivered", counted(({ delivered }) => count(delivered)), "number"],
    ["Missed", counted(({ missed }) => count(missed)), "number"],
    ["Last delivered", counted(({ last_delivered_ms: ms }) => html`<${Ago} ms=${ms} />`)],
    ["Earned less fees", counted((own) => html`<${Earned} totals=${own} decimals=${4} />`), "number"],
  ];
}
