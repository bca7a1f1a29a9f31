// A whole batch: its totals, its workers, and when each part waited, ran and was audited.

import { useBlocks } from "../../frame/chain.js";
import { Scale } from "../../frame/charts.js";
import { amount, count, duration, plural, short } from "../../frame/format.js";
import { declineText } from "../../frame/happenings.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Id, Moment, Page, Quote, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { PUBLIC_READERS, Readers, isTraining, numberCopies } from "./confidential.js";
import { Counted, Outcome, PAYMENT, WORKER, isConfidential, isLost, openParts, taskOf, useCourses } from "./courses.js";
import { engineTitle } from "./offers.js";
import { StateJobs } from "./orders.js";

const PARTS_SHOWN = 100;
/** With more lanes, they are thin and have no numbers. */
const NUMBERED_MAX = 24;
const STAGES = { waiting: "Waits for a worker", running: "At its worker", audit: "In audit", lost: "Missed or taken back", declined: "Handed back" };
const CONFIDENTIAL_STAGES = { ...STAGES, audit: "Buyer's check or dispute", lost: "Missed or refunded" };

export function BatchPage({ path: [id = ""] }) {
  const found = useRead("batch.get", { id }, onBlock);
  if (found.fault?.code === "history_off") return html`<${PartsOfState} id=${id} why=${found.fault.message} />`;
  return html`<${Answer} of=${found}>${(batch) => html`<${Batch} ...${batch} />`}<//>`;
}

function PartsOfState({ id, why }) {
  const open = useRead("job.list", {}, onBlock);
  const closed = useRead("job.list", { closed: true }, onBlock);
  return html`
    <${Page} title="Batch" id=${id}>
      <p class="note">There are no times and sums: ${why}.</p>
      <${StateJobs} title="Open parts" found=${open} batch=${id} />
      <${StateJobs} title="Closed parts" found=${closed} batch=${id} />
    <//>
  `;
}

function Batch({ totals, workers, blocks }) {
  const { found, isFirst, turns } = useCourses({ batch: totals.id }, PARTS_SHOWN);
  const open = openParts(totals);
  const now = Math.max(totals.changed_ms, useBlocks().at(-1)?.header.timestamp_ms ?? 0);
  const ms = (open > 0 ? now : totals.changed_ms) - totals.begun_ms;
  const isSecret = isConfidential(totals);
  const checked = isSecret ? `${count(totals.accepted)} by the buyer, ${count(totals.disputed)} disputed` : `${count(totals.audited)} audited`;
  return html`
    <${Page} kind=${isSecret ? `Confidential ${isTraining(totals.engine) ? "training" : "batch"}` : "Batch"} title=${taskOf(totals)} id=${totals.batch ?? totals.id}>
      <${Figures}>
        <${Figure} name="Parts paid" value=${count(totals.paid)} unit=${`of ${count(totals.ordered)} ordered`}
          note=${`${checked}, ${count(open)} open, ${count(totals.refunded)} refunded`} />
        ${!isTraining(totals.engine) && html`
          <${Figure} name="Rows" value=${count(totals.rows)} note=${ms > 0 && `${(1_000 * totals.rows / ms).toFixed(1)} a second`} />`}
        <${Figure} name=${open > 0 ? "Time so far" : "Time"} value=${duration(ms)} />
        <${Figure} name="Pay" value=${amount(totals.pay, 4)} unit="AIOS" note=${`and ${amount(totals.fees, 4)} in the buyer's fees`} />
      <//>
      <${Counted} blocks=${blocks} />
      <div class="grid">
        <${Card} title="Order">
          <${Fields} rows=${[
            ["Submitted by", html`<${Id} page="account" id=${totals.submitter} />`],
            ["Engine", totals.engine && engineTitle(totals.engine)],
            ["Model", totals.model ? html`<${Quote} text=${totals.model} />` : "No published one. If the buyer has sent a model, whoever can read the rows can read it too."],
            ["Begun", html`<${Moment} ms=${totals.begun_ms} />`],
            ["Copies", totals.copies > 0 && !isTraining(totals.engine) ? `${count(totals.copies)} of the paid parts. Their rows count once.` : null],
            ["Readers of its rows", isSecret ? null : `${PUBLIC_READERS}${totals.confidential > 0 ? `, except for ${plural(totals.confidential, "confidential part")}` : ""}`],
          ]} />
          <p class="note">The chain does not know whether more parts will follow.</p>
        <//>
        <${Card} title="Workers">
          <${Table} isNarrow label="Workers" rows=${workers} columns=${fitting(SHARES, totals)} keyOf=${({ worker }) => worker} empty="No worker has got a part." />
        <//>
      </div>
      ${isSecret && html`<${Readers} engine=${totals.engine} />`}
      <${Card} title="Parts" note=${isFirst && totals.ordered > PARTS_SHOWN ? `the latest ${PARTS_SHOWN}` : "times since the first order"}>
        <${Answer} of=${found}>${({ jobs }) => html`
          <${Timeline} jobs=${jobs.toReversed()} begun=${totals.begun_ms} now=${now} stages=${isSecret ? CONFIDENTIAL_STAGES : STAGES} />
          <${Table} label="Parts" rows=${jobs.toReversed()} columns=${fitting(partColumns(totals, numberCopies(jobs.toReversed())), totals)} keyOf=${({ id }) => id} />
          ${turns(jobs)}
        `}<//>
      <//>
    <//>
  `;
}

const SHARES = [
  ["Worker", ({ worker }) => html`<${Id} page="worker" id=${worker} />`],
  ["Rows", ({ rows }) => count(rows), "number"],
  ["Missed", ({ missed }) => count(missed), "number"],
  ["Pay", ({ pay }) => html`<${Amount} units=${pay} decimals=${4} />`, "number"],
];

/** The chain does not know how many rows a training has. */
const fitting = (columns, { engine }) => columns.filter(([name]) => name !== "Rows" || !isTraining(engine));

/** As on a stopwatch: 2:05.5. */
function elapsed(ms) {
  const tenths = Math.round(ms / 100);
  return `${Math.floor(tenths / 600)}:${((tenths % 600) / 10).toFixed(1).padStart(4, "0")}`;
}

function partColumns(totals, copies) {
  const since = (ms) => (ms ? elapsed(ms - totals.begun_ms) : "–");
  return [
    ["Part", ({ id, part }) => html`<a class="unbroken" href=${to("job", id)}>Part ${part.number}${copies.get(id) && `, copy ${copies.get(id)}`}</a>`],
    ["Rows", ({ part }) => count(part.rows), "number minor"],
    WORKER,
    ["Ordered", (job) => since(job.ordered_ms), "number"],
    ["Delivered", (job) => since(job.attempts.at(-1)?.delivered_ms), "number"],
    isConfidential(totals) ? ["Closed", (job) => since(job.closed_ms), "number"] : ["Audited", (job) => since(job.audited_ms), "number"],
    PAYMENT,
    ["State", (job) => html`<${Outcome} job=${job} />`],
  ];
}

/** Each is [stage, from, until, worker, reason]. Later ones are drawn over the first. */
function spansOf(job, now) {
  const spans = [["waiting", job.ordered_ms ?? job.attempts[0].assigned_ms, job.closed_ms ?? now]];
  for (const { state, worker, reason, assigned_ms: assigned, delivered_ms: delivered, ended_ms: ended } of job.attempts) {
    if (isLost(state)) {
      spans.push([reason ? "declined" : "lost", assigned, ended, worker, reason]);
    } else {
      spans.push(["running", assigned, delivered ?? now, worker]);
      if (delivered) spans.push(["audit", delivered, ended ?? now, worker]);
    }
  }
  // The answer can be newer than the last block that this page has seen.
  return spans.filter(([, from, until]) => from <= until);
}

function Timeline({ jobs, begun, now, stages }) {
  const lanes = jobs.map((job) => spansOf(job, now));
  const times = lanes.flat().flatMap(([, from, until]) => [from, until]);
  if (times.length === 0) return null;
  const first = Math.min(...times);
  const width = Math.max(1, Math.max(...times) - first);
  const share = (ms) => `${(100 * ms) / width}%`;
  return html`
    <div class=${jobs.length > NUMBERED_MAX ? "lanes thin" : "lanes"} role="img"
      aria-label=${`Timeline of ${plural(jobs.length, "part")}. The table below has the times.`}>
      ${jobs.map(({ part }, index) => html`
        <span>${part.number}</span>
        <svg>${lanes[index].map(([stage, from, until, worker, reason]) => html`
          <rect class=${stage} x=${share(from - first)} width=${share(until - from)} height="100%">
            <title>Part ${part.number}: ${stages[stage]}${worker && `, ${duration(until - from)}, ${short(worker)}`}${reason && `: ${declineText(reason)}`}</title>
          </rect>
        `)}</svg>
      `)}
      <${Scale} marks=${[0, 0.5, 1].map((at) => elapsed(first - begun + at * width) + (at === 1 ? " (min:s)" : ""))} />
    </div>
    <ul class="flat lane-key note">
      ${Object.entries(stages).map(([stage, text]) => html`<li><i class=${stage} /> ${text}</li>`)}
    </ul>
  `;
}
