// Lists of jobs with their times, from the node's index of work.

import { ago, count, moment, plural, short, words } from "../../frame/format.js";
import { declineText } from "../../frame/happenings.js";
import { usePages } from "../../frame/paging.js";
import { Amount, Answer, Card, Height, Id, State, Table } from "../../frame/parts.js";
import { useNow, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { isTraining, showCheck } from "./confidential.js";

export const useCourses = (params, rows = 25) => (
  usePages("job.history", params, { cursor: "before", placeOf: ({ id }) => id, rows })
);

/** With one entry for each batch. */
export const useWholeJobs = (params) => useCourses({ ...params, by_batch: true });

export function Ago({ ms }) {
  const now = useNow();
  return ms ? html`<time title=${moment(ms)}>${ago(ms, now)}</time>` : "–";
}

/** Says so if the node has not counted the whole chain. */
export const Counted = ({ blocks: { first, last, latest } }) => html`
  ${first > 1 && html`<p class="note">This node's history begins with block <${Height} height=${first} />. Earlier work is not counted.</p>`}
  ${last < latest && html`<p class="note">The node has counted up to block ${last} of ${latest}.</p>`}
`;

const COLOURS = { paid: "good", missed: "bad", taken_back: "bad" };

/** Whether an attempt in this state has ended without a result. */
export const isLost = (state) => ["missed", "taken_back", "declined"].includes(state);

const Declined = ({ name, reason }) => html`<div><${State} name=${name} /><div class="note">${words(declineText(reason))}</div></div>`;

/** With `worker`: how the job went for this worker. */
export function Outcome({ job, worker }) {
  const check = job.confidential && showCheck(job);
  if (check) return check;
  const { attempts, refund, part, training, audited_ms: audited, closed_ms: closed } = job;
  const attempt = attempts.findLast((each) => !worker || each.worker === worker);
  const state = attempt?.state;
  const reason = attempt?.reason ?? training?.declined?.findLast(([who]) => !worker || who === worker)?.[1];
  if (reason && (worker || refund === "job_declined")) return html`<${Declined} name=${worker ? "handed_back" : "refunded"} reason=${reason} />`;
  if (refund && (training || !worker)) return html`<${State} name=${refund === "job_cancelled" ? "cancelled" : "refunded"} />`;
  if (training) return closed ? html`<${State} name="passed" kind="good" />` : html`<${State} name="open" />`;
  if (state === "paid" && part && !audited) return html`<${State} name="paid_unchecked" />`;
  if (!worker && (!state || isLost(state))) return html`<${State} name="waiting" />`;
  return html`<${State} name=${state ?? "taken_back"} kind=${COLOURS[state]} />`;
}

export const listWorkers = (addresses) => (
  addresses.length > 0 ? html`<div class="workers">${addresses.map((id) => html`<div><${Id} page="worker" id=${id} /></div>`)}</div>` : null
);

export const WORKER = ["Worker", ({ attempts, training, confidential }) => listWorkers(training?.workers ?? [confidential?.worker ?? attempts.at(-1)?.worker])];
export const PAYMENT = ["Payment", ({ payment }) => html`<${Amount} units=${payment} decimals=${4} />`, "number"];

export const taskOf = (totals) => words(totals.engine?.name.split("/")[0] ?? totals.task);
export const openParts = ({ ordered, paid, refunded }) => ordered - paid - refunded;
export const isConfidential = ({ ordered, confidential }) => confidential === ordered;

export const isOpen = ({ batch, closed_ms: closed }) => (batch ? openParts(batch.totals) > 0 : closed === null);

/** It counts the parts of the whole batch. In the list of a worker, a note says which were its own. */
function describeKind({ kind, training, batch }) {
  if (training) return `Training, ${training.passed} of ${plural(training.parts, "part")}`;
  if (!batch) return words(kind);
  const { totals, share } = batch;
  const { rows } = share ?? totals; // Only those of paid parts count.
  const notes = [
    share && `${count(share.parts)} by this worker`,
    isTraining(totals.engine) ? "a training" : rows > 0 && plural(rows, "row"),
    isConfidential(totals) && "confidential",
    !share && totals.copies > 0 && "with copies",
    share?.missed > 0 && `${plural(share.missed, "part")} missed`,
  ];
  return html`<div>
    ${taskOf(totals)}, ${count(totals.paid)} of ${plural(totals.ordered, "part")} paid
    <div class="note">${notes.filter(Boolean).join(", ")}</div>
  </div>`;
}

/** By the format in the name of the engine. */
const UNNAMED = new Map([["onnx", "Unnamed ONNX model"], ["trained", "Unnamed AIOS model"]]);

/** The chain has the names of pretrained models. Of any other model, it knows only the format. */
export function nameModel(title, engine) {
  if (title) return html`<bdi class="breaks">${title}</bdi>`;
  return html`<span class="muted">${UNNAMED.get(engine?.name.split("/")[1]) ?? "Unnamed model"}</span>`;
}

export const titleOf = (base) => base?.name.split("@")[0];

/** The history does not have the order of a training. An order never changes, so it is read once. */
function TrainedModel({ id }) {
  const work = useRead("training.get", { id }).value?.order.work;
  return work ? nameModel(titleOf(work.base)) : "–";
}

function describeModel({ id, training, batch }) {
  if (training) return html`<${TrainedModel} id=${id} />`;
  return batch ? nameModel(batch.totals.model, batch.totals.engine) : "–";
}

function linkTo({ id, training, batch }) {
  if (!batch) return html`<${Id} page=${training ? "training" : "job"} id=${id} />`;
  // Its first job tells it from other runs of the same rows.
  return html`<a class="id" href=${to("batch", id)} title=${batch.totals.batch}>${short(batch.totals.batch)}</a>`;
}

function BatchState({ totals }) {
  if (openParts(totals) > 0) return html`<${State} name="open" />`;
  if (totals.refunded > 0) return html`<${State} name=${totals.paid > 0 ? "partly_refunded" : "refunded"} />`;
  return totals.audited + (totals.accepted ?? 0) < totals.paid ? html`<${State} name="partly_unchecked" />` : html`<${State} name="paid" kind="good" />`;
}

const hasManyParts = ({ batch }) => batch?.totals.ordered > 1;

/** Columns of whole jobs: a batch is its first job, with `batch`. */
export const JOB = ["Job", linkTo];
export const ORDERED = ["Ordered", ({ ordered_ms: ms }) => html`<${Ago} ms=${ms} />`];
export const WORK = ["Work", describeKind];
export const MODEL = ["Model", describeModel];

/** For a worker, the pay for a batch is its own. */
export const outcomeColumns = (worker) => [
  ["Payment", ({ batch, payment }) => html`<${Amount} units=${(batch?.share ?? batch?.totals)?.pay ?? payment} decimals=${4} />`, "number"],
  ["State", (job) => (hasManyParts(job) ? html`<${BatchState} ...${job.batch} />` : html`<${Outcome} job=${job} worker=${worker} />`)],
];

const columnsFor = (worker) => [
  JOB,
  ORDERED,
  ["Work and model", (job) => html`<div>${describeKind(job)}${(job.batch || job.training) && html`<div class="note">${describeModel(job)}</div>`}</div>`],
  ["Submitted by", ({ submitter }) => html`<${Id} page="account" id=${submitter} />`, "minor"],
  ...(worker ? [] : [["Worker", (job) => (hasManyParts(job) ? plural(job.batch.workers, "worker") : WORKER[1](job))]]),
  ...outcomeColumns(worker),
];

export const withBatches = (jobs, batches) => jobs.map((job) => ({ ...job, batch: batches.find(({ totals }) => totals.id === job.id) }));

/** `pages` comes from `useWholeJobs`. */
export const Courses = ({ pages: { found, isFirst, turns }, worker }) => html`
  <${Card} title="Jobs" note="newest first, without the chain's standing work">
    <${Answer} of=${found}>${({ jobs, batches = [] }) => html`
      <${Table} label="Jobs" rows=${withBatches(jobs, batches)} columns=${columnsFor(worker)} keyOf=${({ id }) => id}
        empty=${isFirst ? "There is no job yet." : "There is nothing older."} />
      ${turns(jobs)}
    `}<//>
  <//>
`;
