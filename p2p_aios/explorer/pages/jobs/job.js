// One job: what was asked, who ran it, and its receipt.

import { count, words } from "../../frame/format.js";
import { Answer, Card, Fields, Id, Page, Plain, Quote } from "../../frame/parts.js";
import { onBlock, useModule, useRead } from "../../frame/reading.js";
import { goInstead, to } from "../../frame/router.js";
import { Value } from "../../frame/values.js";
import { html, useEffect } from "../../frame/view.js";
import { PUBLIC_READERS, Readers, describeCheck, isTraining } from "./confidential.js";
import { FormerWorkers, engineTitle } from "./offers.js";
import { loadReader } from "./orders.js";

export function JobPage({ path: [id = ""] }) {
  const found = useRead("job.get", { id }, onBlock);
  if (found.fault && !found.value) return html`<${OtherWork} id=${id} found=${found} />`;
  return html`<${Answer} of=${found}>${({ specification, receipt, declined, missed, struck, check, id: _, ...rest }) => html`
    <${Page} kind="Job" title=${words(specification.kind)} id=${id}>
      ${specification.kind === "batch" && html`<${BatchPart} order=${specification} id=${id} job=${{ ...rest, check }} />`}
      <${FormerWorkers} declined=${declined} missed=${missed} struck=${struck} />
      <div class="grid">
        <${Card} title="State"><${Value} value=${rest} /><//>
        <${Card} title="Order"><${Value} value=${specification} /><//>
      </div>
      ${receipt && html`<${Card} title="Receipt"><${Value} value=${receipt} /><//>`}
    <//>
  `}<//>`;
}

/** People also call a training or a batch a job, and `job.run` has ids of its own. */
function OtherWork({ id, found }) {
  const { value: place, fault, mark } = useRead("job.locate", { id }, onBlock);
  const batch = useRead("batch.get", { id: place?.batch ?? id }, onBlock).value?.totals.id;
  const training = place?.trainings.length === 1 ? place.trainings[0] : id;
  const isTraining = Boolean(useRead("training.get", { id: training }, onBlock).value);
  useEffect(() => {
    if (batch) goInstead("batch", batch);
    else if (isTraining) goInstead("training", training);
  }, [batch, isTraining]);
  if (!place) return html`<${Answer} of=${fault ? found : {}} />`;
  return html`
    <${Page} kind="Job" title="A job of job.run" id=${id}>
      <${Card} title="On the chain" mark=${mark}>
        <${Fields} rows=${[
          ["A part of its batch", place.batch && html`<${Id} page="job" id=${place.batch} />`],
          ...place.trainings.map((trial, index) => [`Trial ${index + 1}`, html`<${Id} page="training" id=${trial} />`]),
        ]} />
        ${!place.batch && place.trainings.length === 0 && html`<p>It has ordered nothing so far.</p>`}
        <p class="note">With the node's token, <code>aios job show</code> tells its state.</p>
      <//>
    <//>
  `;
}

const AUDITS = { delivered: "Validators repeat a sample of its rows", settled: "Passed on a sample of its rows" };

function BatchPart({ order: { arguments: encoded, inputs: [, ...blobs] }, id, job }) {
  const reader = useModule(loadReader);
  if (reader === null) return null;
  const { spec: { engine, base }, rows, batch, part, envelope } = reader.decode(encoded);
  const checks = envelope ? [
    ["Encrypted for", html`<${Id} page="worker" id=${envelope.worker} />`],
    ["Check", describeCheck(job)],
  ] : [
    ["Readers of its rows", PUBLIC_READERS],
    ["Audit", job.code === "not_audited" ? "No verdict: it was paid unchecked" : AUDITS[job.state]],
  ];
  return html`<${Card} title=${envelope ? `Part of a confidential ${isTraining(engine) ? "training" : "batch"}` : "Part of a batch"}><${Fields} rows=${[
    ["Engine", engineTitle(engine)],
    ["Pretrained model", base && (base.name ? html`<${Quote} text=${base.name} />` : html`<${Plain} id=${base.id} />`)],
    [envelope ? "Encrypted model" : "Files of the model", blobs.length > 0 ? html`<${Value} value=${blobs} />` : null],
    ["Batch", html`<a href=${to("batch", id)}>All its parts, with times</a>`],
    ["Id of the batch", html`<${Id} page="batch" id=${batch} />`],
    ["Part", count(part)],
    ["Rows", isTraining(engine) ? null : count(rows)],
    ...checks,
  ]} />
    ${envelope && html`<p class="note">The inputs and the output below are encrypted. Nodes hold them only while they are needed.</p>`}
  <//>
  ${envelope && html`<${Readers} shown=${envelope.group_rows} engine=${engine} />`}`;
}
