// Checks the receipt of an answer in the browser, and shows the way back from the answer to the data.

import { useChecking } from "../../frame/checking.js";
import { allMillionths, count, words } from "../../frame/format.js";
import { Amount, Card, Command, Fields, Height, Id, Page, Plain, Quote } from "../../frame/parts.js";
import { to } from "../../frame/router.js";
import { html, useEffect, useState } from "../../frame/view.js";
import { ModelName } from "../dao/channels.js";
import { DatasetName } from "../data/documents.js";
import { ModelFairness } from "../fairness/report.js";
import { AgentLink, AgentState, broughtName } from "./agents.js";

/** A file may have the proofs of the model, too. */
const FILE_BYTES_MAX = 64 << 20;
/** Of an embedding. */
const NUMBERS_SHOWN = 16;
const LABELS = new Set(["role", "class", "feature", "item"]);
const VERDICTS = {
  genuine: "The receipt is genuine",
  false: "The receipt is false",
  foreign: "The receipt is of another chain",
  malformed: "This is no receipt of an answer",
  unproven: "The receipt could not be checked",
};

export function ReceiptPage() {
  const [given, setGiven] = useState(null);
  const paste = (event) => {
    event.preventDefault();
    setGiven(new Blob([event.target.elements.receipt.value]));
  };
  const choose = ({ target }) => {
    if (target.files.length === 0) return;
    setGiven(target.files[0]);
    // Else the same file could not be chosen again after a change.
    target.form.reset();
  };
  return html`
    <${Page} title="Check a receipt" hasMarks=${false}>
      <${Card}>
        <form class="receipt" onSubmit=${paste}>
          <label>The receipt of an answer, as JSON
            <textarea name="receipt" rows="6" required autocomplete="off" spellcheck=${false} onInput=${() => setGiven(null)} />
          </label>
          <button>Check</button>
          <label>or choose a file <input type="file" accept=".json,application/json" onChange=${choose} /></label>
        </form>
        <p class="note">The question and the answer stay in your browser. The node learns only which agent, model and block you look up.</p>
      <//>
      <div aria-live="polite">${given && html`<${Check} given=${given} />`}</div>
    <//>
  `;
}

function Check({ given }) {
  const { phase, why, opened } = useChecking();
  const [found, setFound] = useState({});
  useEffect(() => {
    let isOver = false;
    if (opened !== null) check(opened.checker.light, given).then((result) => isOver || setFound({ given, ...result }));
    return () => {
      isOver = true;
    };
  }, [given, opened]);
  if (phase === "impossible") return html`<${Verdict} verdict="unproven" reasons=${[`There is no proof: ${why}.`]} />`;
  if (found.given !== given) return html`<p class="empty" role="status">Checking</p>`;
  return found.verdict === "genuine" ? html`<${Genuine} ...${found} />` : html`<${Verdict} ...${found} />`;
}

async function check(light, file) {
  if (file.size > FILE_BYTES_MAX) return { verdict: "malformed", reasons: ["It is too large."] };
  try {
    const { checkAnswer } = await import("../../proof/answers.js");
    return await checkAnswer(light, await file.text());
  } catch (fault) {
    return { verdict: "unproven", reasons: [fault.message] };
  }
}

const Verdict = ({ verdict, given, reasons }) => html`
  <section class=${`card verdict ${verdict}`}>
    <h2>${VERDICTS[verdict]}${given?.name && html`<span class="note">${given.name}</span>`}</h2>
    <ul class="sentences breaks">${reasons.map((reason) => html`<li key=${reason}>${reason}</li>`)}</ul>
  </section>
`;

const Genuine = ({ given, receipt: { claim, input, output }, signer, agent, record, task, notes, mark }) => html`
  <${Verdict} verdict="genuine" given=${given} reasons=${[
    `${agent ? `Agent ${claim.agent}` : "Its signer"} has signed this question and this answer, and that an AI made the answer. ${claim.base ? "It has registered" : "The chain has"} the model that it names.`,
    !agent && "The signer is no registered agent. Anybody can sign such a receipt, and has no bond to lose.",
    agent?.status === "slashed" && "This agent has lost its bond for a false answer.",
  ].filter(Boolean)} />
  <${Card} title="Not checked" mark=${null}>
    <ul class="sentences breaks">
      ${notes.map((note) => html`<li key=${note}>${note}</li>`)}
      <li>Whether the model really gives this answer. This page does not calculate it again, but this command does:</li>
    </ul>
    <${Command} text="aios verify answer answer.json --recompute" />
  <//>
  <div class="grid signed">
    <${Card} title="Question" mark=${null}><${Signed} value=${withoutPixels(input)} /><//>
    <${Card} title="Answer" mark=${null}><${Signed} value=${output} /><//>
  </div>
  <div class="grid">
    <${Card} title="Who has answered" mark=${mark}>
      <${Fields} rows=${[
        ["Agent", agent ? html`<${AgentLink} ...${agent} />` : html`<${Quote} text=${claim.name} />, not registered`],
        ["Its status now", agent && html`<${AgentState} ...${agent} />`],
        ["Its bond now", agent && html`<${Amount} units=${agent.record.bond} />`],
        ["Signer", html`<${Id} page="account" id=${signer} />`],
        ["Skill", words(claim.skill)],
        ["Seed", claim.skill === "chat" ? String(claim.seed) : null],
        ["Abstains below", claim.threshold > 0 ? allMillionths(claim.threshold) : null],
        ["Last block that it saw", html`<${Height} height=${claim.height} />`],
      ]} />
    <//>
    <${Card} title="The way back" mark=${mark}>${claim.base
      ? html`<${Fields} rows=${[["Model", broughtName(agent.record.spec.brought)], ["Model id", html`<${Plain} id=${claim.base.id} />`], ["Trained", "Outside the chain"]]} />`
      : html`<${WayBack} record=${record} task=${task} weights=${claim.weights} />`}<//>
  </div>
  ${record?.fairness && html`<${ModelFairness} record=${record} />`}
`;

function WayBack({ record, task, weights }) {
  const datasets = task?.spec.data?.datasets ?? [];
  const report = record ? to("model", record.number) : to("task", task.id);
  return html`
    <${Fields} rows=${[
      ["Model", record ? html`<${ModelName} number=${record.number} />` : "That of a round, without a record"],
      ["Weights", html`<${Plain} id=${weights} />`],
      record?.stated ? ["Trained in study", html`<${Id} page="study" id=${record.stated.study} />, as stated by the sites`] :
      ["Trained in task", task ? html`<${Id} page="task" id=${task.id} />` : "None: the model was imported"],
      ["On the datasets", task && (datasets.length === 0
        ? "The task names none"
        : html`<ul class="flat">${datasets.map((id) => html`<li key=${id}><${DatasetName} id=${id} /></li>`)}</ul>`)],
      ["Fairness", task?.spec.fairness ? html`<a href=${report}>The report</a>` : "No task has measured it"],
    ]} />
  `;
}

/** In base64, a pixel has four characters. */
const withoutPixels = (input) => (
  Object.keys(input).join() === "pixels" && input.pixels?.length > 1000 ? { pixels: `an image of ${count(input.pixels.length >> 2)} pixels` } : input
);

/** An input or an output. Its names and texts are a stranger's: unlike `Value`, this reads no meaning into them. */
const Signed = ({ value }) => html`
  <${Fields} rows=${Object.entries(value).map(([name, each]) => [name.replaceAll("_", "_\u200b"), html`<${Part} value=${each} />`])} />
`;

function Part({ value }) {
  if (!Array.isArray(value) || value.length === 0) return html`<bdi>${write(value)}</bdi>`;
  if (value.length > NUMBERS_SHOWN && value.every(Number.isFinite)) return `${value.slice(0, NUMBERS_SHOWN).join(", ")}, … (${count(value.length)} numbers)`;
  return html`<ul>${value.map((each, place) => html`<li key=${place}><bdi>${writeEntry(each)}</bdi></li>`)}</ul>`;
}

/** The order of fields is not signed, so the one that names the entry is moved to the front. */
function writeEntry(entry) {
  if (!(entry instanceof Object)) return write(entry);
  const fields = Object.entries(entry).sort(([one], [other]) => LABELS.has(other) - LABELS.has(one));
  return fields.map(([, value]) => write(value)).join(": ");
}

function write(value) {
  if (value === null || value.length === 0) return "–";
  return typeof value === "string" ? value : JSON.stringify(value);
}
