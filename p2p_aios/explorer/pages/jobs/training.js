// One trial of a training job: how far it is, who calculates it, and its latest passed parts.

import { amount, count, words } from "../../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Height, Id, Page, Plain, Quote, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { listWorkers } from "./courses.js";

const PARTS_SHOWN = 100;

export function TrainingPage({ path: [id = ""] }) {
  const found = useRead("training.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${(training) => html`<${Training} ...${training} />`}<//>`;
}

function Training({ id, submitter, submitted, order, status, code, part, paid, escrow, seats, missed, struck }) {
  const first = Math.max(0, part - PARTS_SHOWN);
  const passed = useRead("training.parts", { id, first }, onBlock);
  const { base, recipe, parts } = order.work;
  return html`
    <${Page} kind="Job" title="Training" id=${id}>
      <${Figures}>
        <${Figure} name="State" value=${words(status)} note=${code && words(code)} />
        <${Figure} name="Parts passed" value=${count(part)} unit=${`of at most ${count(parts)}`} />
        <${Figure} name="Pay" value=${amount(paid, 4)} unit="AIOS" note=${`and ${amount(escrow, 4)} in escrow`} />
      <//>
      <${Card} title="Order"><${Fields} rows=${[
        ["Submitted by", html`<${Id} page="account" id=${submitter} />`],
        ["In block", html`<${Height} height=${submitted} />`],
        ["Pretrained model", base && (base.name ? html`<${Quote} text=${base.name} />` : html`<${Plain} id=${base.id} />`)],
        ["Dataset", order.data?.datasets.map((dataset) => html`<${Id} page="dataset" id=${dataset} />`)],
        ["Recipe", html`<${Plain} id=${recipe} />`],
        ["For a part, to each worker", html`<${Amount} units=${order.payment} />`],
        ["Workers now", listWorkers(seats.map(({ worker }) => worker))],
        ["Late or gone", listWorkers(missed)],
        ["Lost their bonds", listWorkers(struck)],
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

const PARTS = [
  ["Part", ({ number }) => count(number)],
  ["State after it", ({ state }) => html`<${Plain} id=${state} />`],
  ["Paid workers", (part) => listWorkers(part.workers)],
  ["Repeated by validators", (part) => (part.is_repeated ? "Yes" : "No")],
];
