// One job: what was asked, who ran it, and its receipt.

import { connection } from "../../frame/connection.js";
import { count, words } from "../../frame/format.js";
import { Answer, Card, Fields, Page, Plain, Quote } from "../../frame/parts.js";
import { onBlock, useModule, useRead } from "../../frame/reading.js";
import { goInstead, to } from "../../frame/router.js";
import { Value } from "../../frame/values.js";
import { html, useEffect } from "../../frame/view.js";
import { FormerWorkers, engineTitle } from "./offers.js";

export function JobPage({ path: [id = ""] }) {
  const found = useRead("job.get", { id }, onBlock);
  // Events and actions, such as a cancellation, call a training a job.
  useEffect(() => {
    if (found.fault) connection.call("training.get", { id }).then(() => goInstead("training", id), () => {});
  }, [Boolean(found.fault)]);
  return html`<${Answer} of=${found}>${({ specification, receipt, declined, missed, struck, id: _, ...rest }) => html`
    <${Page} kind="Job" title=${words(specification.kind)} id=${id}>
      ${specification.kind === "batch" && html`<${BatchPart} order=${specification} id=${id} job=${rest} />`}
      <${FormerWorkers} declined=${declined} missed=${missed} struck=${struck} />
      <div class="grid">
        <${Card} title="State"><${Value} value=${rest} /><//>
        <${Card} title="Order"><${Value} value=${specification} /><//>
      </div>
      ${receipt && html`<${Card} title="Receipt"><${Value} value=${receipt} /><//>`}
    <//>
  `}<//>`;
}

const AUDITS = { delivered: "Validators repeat a sample of its rows", settled: "Passed on a sample of its rows" };

function BatchPart({ order: { arguments: encoded, inputs: [, ...blobs] }, id, job }) {
  const reader = useModule(loadReader);
  if (reader === null) return null;
  const { spec: { engine, base }, rows, batch, part } = reader.decode(encoded);
  return html`<${Card} title="Part of a batch"><${Fields} rows=${[
    ["Engine", engineTitle(engine)],
    ["Pretrained model", base && (base.name ? html`<${Quote} text=${base.name} />` : html`<${Plain} id=${base.id} />`)],
    ["Files of the model", blobs.length > 0 ? html`<${Value} value=${blobs} />` : null],
    ["Batch", html`<a href=${to("batch", id)}>All its parts, with times</a>`],
    ["Name of the batch", html`<${Plain} id=${batch} />`],
    ["Part", count(part)],
    ["Rows", count(rows)],
    ["Audit", job.code === "not_audited" ? "No verdict: it was paid unchecked" : AUDITS[job.state]],
  ]} /><//>`;
}

async function loadReader() {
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
