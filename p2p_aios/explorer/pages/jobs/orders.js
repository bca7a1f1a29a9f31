// Jobs as the state lists them, for a node without histories. Only a part's arguments name its batch.

import { connection } from "../../frame/connection.js";
import { plural, words } from "../../frame/format.js";
import { Amount, Answer, Card, Id, State, Table } from "../../frame/parts.js";
import { useModule } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { listWorkers, nameModel, titleOf } from "./courses.js";

const WORKERS_SHOWN = 2;
let loadedReader = null;

/** `found` is an answer of `job.list`. */
export const StateJobs = ({ title, found, empty, batch }) => html`
  <${Card} title=${title} note="among the first 100 jobs of the state">
    <${Answer} of=${found}>${(jobs) => html`<${StateTable} label=${title} jobs=${jobs} empty=${empty} batch=${batch} />`}<//>
  <//>
`;

/** A batch is one line. With `batch`, each of its parts is. */
export function StateTable({ label, jobs, empty, batch }) {
  const reader = useModule(loadReader);
  if (reader === null) return html`<${Answer} of=${{}} />`;
  const groups = group(jobs, reader);
  const lines = batch ? partsOf(batch, groups).map((job) => [job.id, [job]]) : [...groups];
  return html`<${Table} label=${label} rows=${lines} columns=${COLUMNS} keyOf=${([id]) => id} empty=${empty} />`;
}

/** Whether `StateJobs` shows a part of this batch. */
export async function isListed(batch) {
  const lists = await Promise.all([false, true].map((closed) => connection.call("job.list", { closed }).catch(() => [])));
  return group(lists.flat().filter(({ id }) => id !== batch), await loadReader()).has(batch);
}

/** The jobs of the state, by the id of their batch or else by their own. */
export function group(jobs, reader) {
  const groups = new Map();
  for (const job of jobs) {
    const part = job.specification.kind === "batch" ? reader.decode(job.specification.arguments) : null;
    const id = part?.batch ?? job.id;
    groups.set(id, [...groups.get(id) ?? [], { ...job, part }]);
  }
  return groups;
}

/** `id` names the batch, or one of its parts. */
const partsOf = (id, groups) => groups.get(id) ?? [...groups.values()].find((jobs) => jobs.some((job) => job.id === id)) ?? [];

const distinct = (jobs, valueOf) => [...new Set(jobs.map(valueOf))].filter(Boolean);

const COLUMNS = [
  ["Job", ([id, [first]]) => html`<${Id} page=${id === first.id ? "job" : "batch"} id=${id} />`],
  ["Kind", ([id, jobs]) => (id === jobs[0].id ? words(jobs[0].specification.kind.replace("batch", "part")) : `Batch, ${plural(jobs.length, "part")}`)],
  ["Model", ([, [{ part }]]) => (part ? nameModel(titleOf(part.spec.base), part.spec.engine) : "–")],
  ["Submitted by", ([, jobs]) => distinct(jobs, (job) => job.submitter).map((id) => html`<div><${Id} page="account" id=${id} /></div>`)],
  ["Worker", ([, jobs]) => {
    const workers = distinct(jobs, (job) => job.worker);
    return workers.length > WORKERS_SHOWN ? plural(workers.length, "worker") : listWorkers(workers) ?? "–";
  }],
  ["Payment", ([, jobs]) => html`<${Amount} units=${jobs.reduce((sum, job) => sum + BigInt(job.specification.payment), 0n)} />`, "number"],
  ["State", ([, jobs]) => distinct(jobs, ({ state, code }) => (["not_audited", "not_checked"].includes(code) ? code : state)).map((name) => html`<${State} name=${name} />`)],
];

/** Its `decode` reads the arguments of a part. */
export const loadReader = async () => (loadedReader ??= await makeReader());

async function makeReader() {
  const [{ Shapes }, { decode, hexToBytes }, described] = await Promise.all([
    import("../../proof/shapes.js"), import("../../proof/codec.js"), fetch("explorer/proof/shapes.json"),
  ]);
  const shapes = new Shapes(await described.json());
  return {
    decode(digits) {
      const data = hexToBytes(digits);
      const namesEngine = Array.isArray(decode(data)[0][0]);
      return namesEngine ? shapes.decode("EnginePart", data) : translate(shapes.decode("BatchArguments", data));
    },
  };
}

/** A part in the form of AIOS 0.13: `types/legacy_batches.py`. */
function translate({ model: { task, pretrained, trained, answers, arithmetic }, ...place }) {
  const engine = { name: `${task}/${trained ? "trained" : "transformers"}`, task_version: answers, format_version: arithmetic };
  return { ...place, spec: { engine, base: pretrained ?? trained.spec.recipe?.pretrained } };
}
