// What workers and validators say they run, and why workers have handed work back.

import { short } from "../../frame/format.js";
import { declineText } from "../../frame/happenings.js";
import { Card, Id, Table } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

export const engineTitle = ({ name, task_version: task, format_version: format }) => `${name} ${task}.${format}`;

const lines = (texts) => html`<div class="breaks">${texts.map((text) => html`<div><bdi>${text}</bdi></div>`)}</div>`;

export const listEngines = (engines) => (engines.length > 0 ? lines(engines.map(engineTitle)) : "None listed");

/** `named` has the names of some of the `accepted` ids. */
export function listModels(accepted, named = []) {
  const nameOf = (id) => named.find((each) => each.id === id)?.name.split("@")[0] || short(id);
  return lines(["tables", ...(accepted?.owners ?? []).map((owner) => `${owner}/*`), ...(accepted?.ids ?? []).map(nameOf)]);
}

/** Those that have had a job or a training, and why they no longer have it. */
export function FormerWorkers({ declined = [], missed = [], struck = [], mark }) {
  const rows = [
    ...declined.map(({ worker, reason }) => [worker, `Handed it back: ${declineText(reason)}`]),
    ...missed.map((worker) => [worker, "Did not deliver in time, was off, or has left"]),
    ...struck.map((worker) => [worker, "Lost its bond"]),
  ];
  const columns = [["Worker", ([id]) => html`<${Id} page="worker" id=${id} />`], ["Why", ([, why]) => why]];
  return rows.length > 0 && html`
    <${Card} title="Former workers" mark=${mark}>
      <${Table} label="Former workers" rows=${rows} columns=${columns} keyOf=${(row) => rows.indexOf(row)} />
      ${declined.length > 0 && html`<p class="note">Handing work back is no miss. The reason is the worker's own word.</p>`}
    <//>
  `;
}
