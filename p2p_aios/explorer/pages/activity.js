// What the network works on, for the first page: its workers, jobs and studies.
//
// The node only reports all this. Proofs would take a request for each record, again and again, so they are
// left to the pages that these cards link to.

import { Share } from "../frame/charts.js";
import { connection } from "../frame/connection.js";
import { count, plural } from "../frame/format.js";
import { Answer, Card, Command, Figure, Id, Table } from "../frame/parts.js";
import { every, useReport } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";
import { JOB, MODEL, ORDERED, WORK, isOpen, outcomeColumns, withBatches } from "./jobs/courses.js";
import { StateTable, group, loadReader } from "./jobs/orders.js";
import { Condition } from "./jobs/worker.js";
import { GLANCE_COLUMNS } from "./studies.js";

/** The rows of each table. */
const ROWS = 5;
/** How many of the newest jobs and studies are read. */
const NEWEST = 25;
/** So many workers are read, and a node lists no more open jobs at once. */
const PAGE_MAX = 100;
const REFRESH = every(3_000);

/** Three answers, for the figures and the cards. */
export const useActivity = () => ({
  workers: useReport("worker.list", readWorkers, REFRESH),
  jobs: useReport("job.history", readJobs, REFRESH),
  studies: useReport("study.list", readStudies, REFRESH),
});

export function ActivityFigures({ workers, jobs, studies }) {
  const ready = workers.value?.filter(isReady);
  const listed = studies.value?.studies;
  return html`
    <${Figure} name="Workers ready" mark=${workers.mark} value=${countOf(ready)}
      note=${ready && `Of ${workers.value.length === PAGE_MAX ? "the first " : ""}${count(workers.value.length)} registered`} />
    <${Figure} name="Workers busy" mark=${workers.mark} value=${countOf(ready?.filter(({ held }) => held > 0))}
      note=${ready && `${count(sumOf(ready, "held"))} of ${plural(sumOf(ready, "capacity"), "place")} taken`} />
    <${Figure} name="Jobs in progress" mark=${jobs.mark} value=${jobs.value ? count(jobs.value.number) : "–"}
      unit=${jobs.value?.hasMore && "or more"} note="A batch counts once" />
    <${Figure} name="Studies in progress" mark=${studies.mark} value=${countOf(listed?.filter(isRunning))}
      note=${listed?.length === NEWEST && `Among the newest ${NEWEST}`} />
  `;
}

export const ActivityCards = ({ workers, jobs, studies }) => html`
  <${Jobs} found=${jobs} />
  <div class="grid">
    <${Workers} found=${workers} />
    ${studies.value?.studies !== null && html`<${Studies} found=${studies} />`}
  </div>
  ${jobs.value?.finished.length > 0 && html`
    <${Card} title="Latest finished jobs" mark=${jobs.mark}>
      <${Table} label="Finished jobs" rows=${jobs.value.finished.slice(0, ROWS)} columns=${FINISHED_COLUMNS} keyOf=${({ id }) => id} />
    <//>
  `}
`;

const OPEN_COLUMNS = [
  JOB,
  ORDERED,
  WORK,
  MODEL,
  ["Workers", ({ batch, training, attempts }) => count(batch?.workers ?? (training?.workers ?? attempts).length), "number"],
];
const FINISHED_COLUMNS = [JOB, ORDERED, WORK, MODEL, ...outcomeColumns()];

const Jobs = ({ found }) => html`
  <${Card} title="Jobs in progress" note=${html`<a href=${to("work")}>All jobs</a>`}>
    <${Answer} of=${found}>${({ open, number, ofState = [] }) => (number > 0 ? html`
      ${open.length > 0 && html`
        <${Table} label="Jobs in progress" rows=${open.slice(0, ROWS)} columns=${OPEN_COLUMNS} keyOf=${({ id }) => id} />
      `}
      ${ofState.length > 0
        ? html`<${StateTable} label="Open jobs" jobs=${ofState} />`
        : html`<${More} number=${number - Math.min(ROWS, open.length)} />`}
    ` : html`
      <p class="empty">No job is in progress. To apply your model to each row of a table:</p>
      <${Command} text="aios job run predict new.csv --model model -o predictions.csv" />
    `)}<//>
  <//>
`;

const Load = ({ held, capacity }) => html`<span class="load"><${Share} value=${held / Math.max(1, capacity)} /> ${held} of ${capacity}</span>`;

const WORKER_COLUMNS = [
  ["Worker", ({ address }) => html`<${Id} page="worker" id=${address} />`],
  ["Places taken", (worker) => (worker.condition === "ready" ? Load(worker) : html`<${Condition} worker=${worker} />`), "number"],
];

const Workers = ({ found }) => html`
  <${Card} title="Workers" note=${html`<a href=${to("work")}>All workers</a>`}>
    <${Answer} of=${found}>${(workers) => (workers.length > 0 ? html`
      <${Table} isNarrow label="Workers" rows=${workers.toSorted(busiestFirst).slice(0, ROWS)} columns=${WORKER_COLUMNS}
        keyOf=${({ address }) => address} />
      <${More} number=${workers.length - ROWS} />
      <p class="note">A place holds one job or part, also of the chain's own standing work.</p>
    ` : html`
      <p class="empty">No worker has joined yet. To offer a machine, with an invitation to this network:</p>
      <${Command} text="aios worker join --invite box.invite" />
    `)}<//>
  <//>
`;

const Studies = ({ found }) => html`
  <${Card} title="Studies" note=${html`<a href=${to("studies")}>All studies</a>`}>
    <${Answer} of=${found}>${({ studies }) => (studies.length > 0 ? html`
      <${Table} isNarrow label="Studies" rows=${studies.toSorted(runningFirst).slice(0, ROWS)} columns=${GLANCE_COLUMNS} keyOf=${({ id }) => id} />
    ` : html`
      <p class="empty">There is no study yet. In a study, sites calculate one result without copying their tables. <code>aios study --help</code> lists the kinds.</p>
    `)}<//>
  <//>
`;

const More = ({ number }) => number > 0 && html`<p class="note">And ${count(number)} more.</p>`;

const isReady = ({ condition, is_retired: isRetired }) => condition === "ready" && !isRetired;
const isRunning = ({ ended }) => ended === null;
const busiestFirst = (one, other) => isReady(other) - isReady(one) || other.held - one.held;
const runningFirst = (one, other) => isRunning(other) - isRunning(one);
const countOf = (list) => (list ? count(list.length) : "–");
const sumOf = (workers, field) => workers.reduce((sum, worker) => sum + worker[field], 0);

const readWorkers = () => connection.call("worker.list", { limit: PAGE_MAX });

/** `studies` is null if the rules of the chain have no studies. */
async function readStudies() {
  try {
    const listed = await connection.call("study.list", { limit: NEWEST });
    return { studies: listed.map(({ record }) => record) };
  } catch (fault) {
    if (fault.code === "chapter_inactive") return { studies: null };
    throw fault;
  }
}

/** A chain with older rules has no trainings. */
const readTrainings = () => connection.call("training.list").catch(() => []);

/**
 * {open, finished, number, hasMore}, with one entry for each batch. `number` counts the open ones. A node without
 * histories lists only the parts that its state has open: they are in `ofState`.
 */
async function readJobs() {
  const history = await connection.call("job.history", { by_batch: true, limit: NEWEST }).catch(() => null);
  const newest = history === null ? [] : withBatches(history.jobs, history.batches);
  const [open, finished] = [newest.filter(isOpen), newest.filter((job) => !isOpen(job))];
  if (history !== null && newest.length < NEWEST) return { open, finished, number: open.length };

  // Long work stays in sight while many short jobs follow it, because the state lists all that is open.
  const [jobs, trainings, reader] = await Promise.all([connection.call("job.list"), readTrainings(), loadReader()]);
  const hasMore = jobs.length === PAGE_MAX || trainings.length === PAGE_MAX;
  const ordered = jobs.filter(({ specification }) => specification.kind !== "standing");
  const shown = new Set([...newest.map(({ id }) => id), ...open.map(({ batch }) => batch?.totals.batch)]);
  const older = [...group(ordered, reader)].filter(([id]) => !shown.has(id));
  open.push(...trainings.filter(({ id }) => !shown.has(id)).map(listTraining));
  const number = open.length + older.length;
  if (history === null) return { open, finished, number, hasMore, ofState: ordered };
  const batches = await readBatches(older.map(([, [job]]) => job).filter(({ part }) => part).slice(0, ROWS));
  return { open: [...open, ...batches.filter(({ id }) => !shown.has(id))], finished, number, hasMore };
}

/** The node has no sums of a batch that was ordered before its history begins. */
async function readBatches(parts) {
  const batches = await Promise.all(parts.map(({ id }) => connection.call("batch.get", { id }).catch(() => null)));
  return batches.filter(Boolean).map(listBatch);
}

/** These two give a batch and a training the form that they have in the history. */
const listBatch = ({ totals, workers }) => ({ id: totals.id, ordered_ms: totals.begun_ms, batch: { totals, workers: workers.length } });
const listTraining = ({ id, order, part, seats }) => ({ id, training: { passed: part, parts: order.work.parts, workers: seats } });
