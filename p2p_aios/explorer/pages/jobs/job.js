// One job: what was asked, who ran it, and its receipt.

import { connection } from "../../frame/connection.js";
import { count, words } from "../../frame/format.js";
import { Answer, Card, Fields, Page, Plain } from "../../frame/parts.js";
import { onBlock, useModule, useRead } from "../../frame/reading.js";
import { goInstead, to } from "../../frame/router.js";
import { Value } from "../../frame/values.js";
import { html, useEffect } from "../../frame/view.js";

export function JobPage({ path: [id = ""] }) {
  const found = useRead("job.get", { id }, onBlock);
  // Events and actions, such as a cancellation, call a training a job.
  useEffect(() => {
    if (found.fault) connection.call("training.get", { id }).then(() => goInstead("training", id), () => {});
  }, [Boolean(found.fault)]);
  return html`<${Answer} of=${found}>${({ specification, receipt, id: _, ...rest }) => html`
    <${Page} kind="Job" title=${words(specification.kind)} id=${id}>
      ${specification.kind === "batch" && html`<${BatchPart} encoded=${specification.arguments} id=${id} job=${rest} />`}
      <div class="grid">
        <${Card} title="State"><${Value} value=${rest} /><//>
        <${Card} title="Order"><${Value} value=${specification} /><//>
      </div>
      ${receipt && html`<${Card} title="Receipt"><${Value} value=${receipt} /><//>`}
    <//>
  `}<//>`;
}

const AUDITS = { delivered: "Validators repeat a sample of its rows", settled: "Passed on a sample of its rows" };

function BatchPart({ encoded, id, job }) {
  const reader = useModule(loadReader);
  if (reader === null) return null;
  const { model, rows, batch, part } = reader.decode(encoded);
  const base = model.pretrained ?? model.trained.spec.recipe?.pretrained;
  return html`<${Card} title="Part of a batch"><${Fields} rows=${[
    ["Task", words(model.task)],
    ["Pretrained model", base && (base.name ? html`<span class="breaks">${base.name}</span>` : html`<${Plain} id=${base.id} />`)],
    ["Trained weights", model.trained && html`<${Plain} id=${model.trained.weights} />`],
    ["Batch", html`<a href=${to("batch", id)}>All its parts, with times</a>`],
    ["Name of the batch", html`<${Plain} id=${batch} />`],
    ["Part", count(part)],
    ["Rows", count(rows)],
    ["Audit", job.code === "not_audited" ? "No verdict: it was paid unchecked" : AUDITS[job.state]],
  ]} /><//>`;
}

async function loadReader() {
  const [{ Shapes }, { hexToBytes }, described] = await Promise.all([
    import("../../proof/shapes.js"), import("../../proof/codec.js"), fetch("explorer/proof/shapes.json"),
  ]);
  const shapes = new Shapes(await described.json());
  return { decode: (digits) => shapes.decode("BatchArguments", hexToBytes(digits)) };
}
