// Models that tasks and studies have left or accounts have imported: the list, and one model with its download.

import { usePages } from "../../frame/paging.js";
import { Answer, Card, Command, Fields, Figures, Height, Id, Page, Plain, State, Table } from "../../frame/parts.js";
import { guaranteeText, maskingText, protectionText } from "../../frame/privacy.js";
import { useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html, useState } from "../../frame/view.js";
import { Promotions } from "../dao/channels.js";
import { ModelFairness } from "../fairness/report.js";
import { ModelVerdicts } from "../fairness/verdicts.js";
import { shapeOf } from "./learning.js";
import { Metrics, Progress, figureOf, resultOf, titleOf } from "./metrics.js";

const ROWS = 25;
const ROUNDS_SHOWN = 100;
const ANCESTORS_MAX = 16;
const BUILT_IN = new Set(["linear", "logistic", "mlp"]);

const labelOf = ({ name, version }) => `${name}@${version}`;
const Link = ({ record }) => html`<a class="breaks in-text" href=${to("model", record.number)}>${labelOf(record)}</a>`;

const COLUMNS = [
  ["Name", (record) => html`<${Link} record=${record} />`],
  ["Owner", ({ owner }) => html`<${Id} page="account" id=${owner} />`],
  ["Model", ({ model }) => shapeOf(model)],
  ["Result", (record) => (record.task === null ? html`<${State} name=${record.stated ? "stated_by_the_sites" : "unchecked"} />` : resultOf(record.model, record)), "number"],
  ["Guarantee", ({ guarantee }) => (guarantee ? guaranteeText(guarantee) : "–"), "minor"],
  ["Block", ({ height }) => html`<${Height} height=${height} />`, "number minor"],
];

export function ModelsPage() {
  const { found, turns } = usePages("model.list", {}, { cursor: "before", placeOf: ({ number }) => number, rows: ROWS });
  return html`
    <${Page} title="Models">
      <${Card} title="Recorded models" note="the newest first">
        <${Answer} of=${found}>${(records) => html`
          <${Table} label="Models" rows=${records} columns=${COLUMNS} keyOf=${({ number }) => number} empty="No task has left a model yet." />
          ${turns(records)}
        `}<//>
      <//>
    <//>
  `;
}

export function ModelPage({ path: [number = ""] }) {
  const found = useRead("model.get", { number: Number(number) });
  return html`<${Answer} of=${found}>${(record) => html`<${Model} record=${record} isWrong=${found.mark?.state === "wrong"} />`}<//>`;
}

const Model = ({ record, isWrong }) => html`
  <${Page} kind=${`Model number ${record.number}`} title=${labelOf(record)}>
    <${Promotions} number=${record.number} />
    ${record.task === null
      ? record.stated ? html`<${Stated} ...${record.stated} />` : html`<${Card} title="Not scored"><p>This model was imported. No task has scored or checked it.</p><//>`
      : html`
        <${Figures}><${Metrics} scored=${record} terms=${record} note=${`Round ${record.round}`} /><//>
        <${Card} title="Learning curve" note=${`the best weights are from round ${record.round}`}><${Curve} record=${record} /><//>
      `}
    ${record.task && html`<${Privacy} task=${record.task} />`}
    ${record.fairness && html`<${ModelFairness} record=${record} />`}
    ${record.features && html`<${ModelVerdicts} record=${record} />`}
    ${!isWrong && html`<${Card} title="Download" mark=${null}><${Download} record=${record} /><//>`}
    <${Card} title="Where it comes from">
      <${Fields} rows=${[
        ["Owner", html`<${Id} page="account" id=${record.owner} />`],
        ["Model", `${shapeOf(record.model)}, for ${record.model.objective ?? "classification"}`],
        ["Task", record.task && html`<${Id} page="task" id=${record.task} />`],
        ["Study", record.stated && html`<${Id} page="study" id=${record.stated.study} />`],
        ["Started from", record.parent && html`<${ModelLineage} number=${record.parent} />`],
        ["Recorded in block", html`<${Height} height=${record.height} />`],
        ["Best weights", html`<${Plain} id=${record.best} />`],
        ["Last weights", record.task && html`<${Plain} id=${record.last} />`],
        ["Features", record.features ? html`<${Plain} id=${record.features} />` : "Numbered columns"],
        ["Recipe", record.model.recipe && html`<${Plain} id=${record.model.recipe.document} />`],
      ]} />
    <//>
  <//>
`;

const Stated = ({ metrics, guarantee }) => html`
  <${Card} title="Stated by the sites" note="not checked by validators">
    <${Fields} rows=${[
      ...metrics.map(({ name }) => [titleOf(name), figureOf({ metrics }, name)]),
      ["Differential privacy", guarantee ? guaranteeText(guarantee) : "None"],
    ]} />
    <p class="note">All sites that stayed in its study to the end have signed these figures together with these weights. That does not show that they are true, so policies treat the model as imported.</p>
  <//>
`;

function Curve({ record: { task, round, model } }) {
  const found = useRead("learn.rounds", { task, first: Math.max(0, round - ROUNDS_SHOWN / 2) });
  return html`<${Answer} of=${found}>${(rounds) => html`<${Progress} model=${model} rounds=${rounds} />`}<//>`;
}

function Privacy({ task }) {
  const found = useRead("learn.get", { id: task });
  return html`
    <${Card} title="Protection of the training rows">
      <${Answer} of=${found}>${({ specification: asked }) => html`
        <${Fields} rows=${[["Protection", protectionText(asked)], ["Updates", maskingText(asked)]]} />
        <p class="note">An ε covers only this task, not what its start had learned from a parent model or public rows, or what refusals reveal. It holds for one row, not for a person. The chain cannot see whether a worker has added its noise.</p>
      `}<//>
    <//>
  `;
}

/** A model by its name, and then the models from which it started. */
export function ModelLineage({ number, depth = ANCESTORS_MAX }) {
  const { value: record } = useRead("model.get", { number });
  if (!record) return `number ${number}`;
  const parent = depth > 1 && record.parent !== null;
  return html`<${Link} record=${record} />${parent && html`, which started from <${ModelLineage} number=${record.parent} depth=${depth - 1} />`}`;
}

function Download({ record: { number, model, best, features } }) {
  const [state, setState] = useState({});
  const save = async (name, make) => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    try {
      const href = URL.createObjectURL(new Blob([await make(await import("../../proof/model_files.js"))]));
      Object.assign(document.createElement("a"), { href, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
      setState({});
    } catch (fault) {
      setState({ fault });
    }
  };
  const files = [
    BUILT_IN.has(model.kind) && ["model.safetensors", (maker) => maker.makeWeights(best, model.layers)],
    features !== null && ["features.json", (maker) => maker.makeFeatures(features)],
  ].filter(Boolean);
  return html`
    ${files.length > 0 && html`
      <p>Your browser fetches the blobs, checks them against their CIDs, and makes the files.</p>
      <p class="turns">${files.map(([name, make]) => html`
        <button key=${name} aria-disabled=${state.isBusy === true} onClick=${() => save(name, make)}>${name}</button>
      `)}</p>
    `}
    ${state.fault && html`<p class="fault" role="alert">${state.fault.message} <code>${state.fault.code}</code></p>`}
    <p>This saves the whole folder, with the model card and the proofs:</p>
    <${Command} text=${`aios model export ${number} -o model`} />
  `;
}
