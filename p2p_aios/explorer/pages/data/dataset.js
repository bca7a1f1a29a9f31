// One dataset: its terms, what is in it, and where it comes from.

import { plural, words } from "../../frame/format.js";
import { Answer, Card, Command, Fields, Height, Id, Moment, Page, Plain, Table } from "../../frame/parts.js";
import { onBlock, onRound, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { DataCards } from "./datacard.js";
import { DatasetName, nameIn, textIn, useDocument } from "./documents.js";
import { taskColumns } from "../learning/learning.js";
import { Lineage } from "./lineage.js";
import { Terms } from "./terms.js";

const LINEAGE_MAX = 50;
const FINDINGS = { right: "the card is right", wrong_card: "another data card", other_data: "other data than the registered one" };

export function DatasetPage({ path: [id = ""] }) {
  const found = useRead("data.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${(dataset) => html`<${Dataset} dataset=${dataset} />`}<//>`;
}

function Dataset({ dataset }) {
  const { document, mark, fault } = useDocument(dataset);
  if (document === undefined) return html`<${Answer} of=${{ fault }} />`;
  const name = nameIn(document);
  return html`
    <${Page} kind=${html`<a href=${to("data")}>Dataset</a>`} title=${name} id=${dataset.id}>
      ${dataset.next && html`<p>There is a <a href=${to("dataset", dataset.next)}>newer version</a>.</p>`}
      <${Description} text=${textIn(document, "description")} name=${name} />
      <div class="grid">
        <${Card} title="What others may do with it"><${Terms} terms=${dataset.terms} /><//>
        <${Card} title="Record"><${Record} dataset=${dataset} licence=${textIn(document, "license")} /><//>
      </div>
      <${DataCards} document=${document} mark=${mark} />
      <${Checkers} id=${dataset.id} />
      <${Origin} id=${dataset.id} />
      <${Uses} dataset=${dataset} />
      <${Trainings} id=${dataset.id} />
      <${Card} title="Check it yourself" mark=${null}>
        <p>Whoever has the data can check that it is the registered one.</p>
        <${Command} text=${`aios data verify ${dataset.id} FOLDER`} />
        <${Command} text=${`aios data show ${dataset.id} --croissant`} />
      <//>
    <//>
  `;
}

const Description = ({ text, name }) => text !== "" && text !== name && html`<p class="breaks">${text}</p>`;

const Record = ({ dataset, licence }) => html`
  <${Fields} rows=${[
    ["Owner", html`<${Id} page="account" id=${dataset.owner} />`],
    ["Registered", html`<${Moment} ms=${dataset.timestamp_ms} />`],
    ["Block", html`<${Height} height=${dataset.height} />`],
    ["Replaces", dataset.previous && html`<${DatasetName} id=${dataset.previous} />`],
    ["Made from", dataset.sources.length > 0 ? html`
      <ul class="flat">${dataset.sources.map((id) => html`<li key=${id}><${DatasetName} id=${id} /></li>`)}</ul>
    ` : null],
    ["Licence", licence === "" ? "None is given" : html`<span class="breaks">${licence}</span>`],
    ["Commitment", html`<${Plain} id=${dataset.content} />`],
    ["Transaction", html`<${Id} page="transaction" id=${dataset.transaction} />`],
  ]} />
`;

function Checkers({ id }) {
  const found = useRead("data.checkers", { id }, onBlock);
  return html`
    <${Card} title="Who has checked the data card">
      <${Answer} of=${found}>${(checkers) => html`
        <${Table} label="Validators" rows=${checkers} keyOf=${(each) => each.validator} columns=${[
          ["Validator", ({ validator }) => html`<${Id} page="account" id=${validator} />`],
          ["It has found", ({ finding }) => FINDINGS[finding] ?? "nothing yet"],
        ]} empty="No validator has checked it. It is what the owner says." />
      `}<//>
    <//>
  `;
}

function Origin({ id }) {
  const found = useRead("data.lineage", { id, limit: LINEAGE_MAX });
  return html`
    <${Card} title="Where it comes from" note=${found.value?.length === LINEAGE_MAX && `the nearest ${LINEAGE_MAX} records`}>
      <${Answer} of=${found}>${(records) => (
        records.length === 1
          ? html`<p class="empty">It was made from no other registered data.</p>`
          : html`<${Lineage} records=${records} />`
      )}<//>
    <//>
  `;
}

/** The chain counts all uses, and lists the running and latest tasks. */
function Uses({ dataset: { id, uses } }) {
  const found = useRead("learn.list", {}, onRound);
  return html`
    <${Card} title="Learning tasks that use it" note=${plural(uses, "task")}>
      <${Answer} of=${found}>${(tasks) => html`
        <${Table} label="Learning tasks that use it" columns=${taskColumns} keyOf=${(each) => each.id}
          rows=${tasks.filter(({ specification: { data } }) => data?.datasets.includes(id))}
          empty=${uses === 0 ? "No task has named it yet." : "None of them is running or recent."} />
      `}<//>
    <//>
  `;
}

const TRAINING_COLUMNS = [
  ["Training", ({ training }) => html`<${Id} page="training" id=${training.id} />`],
  ["State", ({ training }) => words(training.status)],
  ["Published model", ({ model }) => (model ? html`<a href=${to("model", model.number)}>${model.name}@${model.version}</a>` : "–")],
];

function Trainings({ id }) {
  const found = useRead("data.trainings", { id });
  return html`
    <${Card} title="Training jobs that name it" note="the newest ones, as their submitters state">
      <${Answer} of=${found}>${(entries) => html`
        <${Table} label="Training jobs that name it" columns=${TRAINING_COLUMNS} rows=${entries}
          keyOf=${({ training }) => training.id} empty="No training has named it yet." />
      `}<//>
    <//>
  `;
}
