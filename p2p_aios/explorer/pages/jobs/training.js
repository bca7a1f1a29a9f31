// One trial of a training job: how far it is, what it waits for, who calculates it, and its latest passed parts.

import { useBlocks } from "../../frame/chain.js";
import { amount, count, when, words } from "../../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Height, Id, Page, Plain, Quote, State, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { listWorkers } from "./courses.js";
import { FormerWorkers } from "./offers.js";
import { Condition } from "./worker.js";

const PARTS_SHOWN = 100;
const REPLACED = "A worker that is late or still off loses its seat.";
/** [what it waits for, what follows the deadline] */
const WAITS = {
  workers: ["A fitting worker for each of its two seats", "The training ends, and its escrow is refunded."],
  room: ["A worker that is busy with other work", REPLACED],
  seals: ["Its workers to calculate the part and seal it", REPLACED],
  reveal: ["A worker to upload and reveal the sealed state", "Validators calculate the part themselves."],
  audit: ["The reports of validators", "Validators try again, or the training ends."],
};

export function TrainingPage({ path: [id = ""] }) {
  const found = useRead("training.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${(training) => html`<${Training} ...${training} />`}<//>`;
}

function Training({ id, submitter, submitted, order, status, code, part, paid, escrow, seats, missed, struck }) {
  const first = Math.max(0, part - PARTS_SHOWN);
  const passed = useRead("training.parts", { id, first }, onBlock);
  const progress = useRead("training.progress", { id }, onBlock);
  const { base, recipe, parts } = order.work;
  return html`
    <${Page} kind="Job" title="Training" id=${id}>
      <${Figures}>
        <${Figure} name="State" value=${words(status)} note=${code && words(code)} />
        <${Figure} name="Parts passed" value=${count(part)} unit=${`of at most ${count(parts)}`} />
        <${Figure} name="Pay" value=${amount(paid, 4)} unit="AIOS" note=${`and ${amount(escrow, 4)} in escrow`} />
      <//>
      ${progress.value?.waits_for && html`<${Progress} ...${progress.value} struck=${struck} mark=${progress.mark} />`}
      <${FormerWorkers} declined=${progress.value?.declined} missed=${missed} mark=${progress.value?.declined.length ? progress.mark : undefined}
        struck=${struck.filter((id) => seats.every(({ worker }) => worker !== id))} />
      <${Card} title="Order"><${Fields} rows=${[
        ["Submitted by", html`<${Id} page="account" id=${submitter} />`],
        ["In block", html`<${Height} height=${submitted} />`],
        ["Pretrained model", base && (base.name ? html`<${Quote} text=${base.name} />` : html`<${Plain} id=${base.id} />`)],
        ["Dataset", order.data?.datasets.map((dataset) => html`<${Id} page="dataset" id=${dataset} />`)],
        ["Recipe", html`<${Plain} id=${recipe} />`],
        ["For a part, to each worker", html`<${Amount} units=${order.payment} />`],
        // A chain with older rules tells no progress.
        ["Workers now", progress.fault && listWorkers(seats.map(({ worker }) => worker))],
      ]} /><//>
      <${Card} title="Passed parts" note=${first > 0 && `the latest ${PARTS_SHOWN}`}>
        <${Answer} of=${passed}>${(rows) => html`
          <${Table} label="Passed parts" rows=${rows.map((row, index) => ({ ...row, number: first + index + 1 }))}
            columns=${PARTS} keyOf=${({ number }) => number} empty="No part has passed yet." />
        `}<//>
      <//>
    <//>
  `;
}

const Progress = ({ part, waits_for: wait, until, seats, struck, mark }) => html`
  <${Card} title=${`Part ${count(part + 1)}`} mark=${mark}>
    <${Fields} rows=${[
      ["Waits for", WAITS[wait][0]],
      ["Deadline", until && html`<${Deadline} height=${until} />`],
      ["After that", until && WAITS[wait][1]],
    ]} />
  <//>
  <${Card} title="Seats" mark=${mark}>
    <${Table} label="Seats" rows=${seats} columns=${seatColumns(struck)} keyOf=${({ worker }) => worker} empty="No worker has a seat." />
  <//>
`;

function Deadline({ height }) {
  const last = useBlocks().at(-1)?.header.height;
  const interval = useRead("chain.genesis").value?.params.block_interval_ms;
  return `Block ${height}${last && interval ? `, ${when((height - last) * interval).toLowerCase()}` : ""}`;
}

const seatColumns = (struck) => [
  ["Worker", ({ worker }) => html`<${Id} page="worker" id=${worker} />`],
  ["Condition", (seat) => (struck.includes(seat.worker) ? html`<${State} name="lost_its_bond" kind="bad" />` : html`
    <span><${Condition} worker=${seat} />${seat.absent_since && html`${" since block "}<${Height} height=${seat.absent_since} />`}</span>
  `)],
  ["Seal", (seat) => (seat.has_sealed ? "Sealed" : seat.deadline ? "Not yet" : "Not begun")],
  ["Seal is due", ({ has_sealed: isSealed, deadline }) => (deadline && !isSealed ? html`<${Deadline} height=${deadline} />` : "–")],
];

const PARTS = [
  ["Part", ({ number }) => count(number)],
  ["State after it", ({ state }) => html`<${Plain} id=${state} />`],
  ["Paid workers", (part) => listWorkers(part.workers)],
  ["Repeated by validators", (part) => (part.is_repeated ? "Yes" : "No")],
];
