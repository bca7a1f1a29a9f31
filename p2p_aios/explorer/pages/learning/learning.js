// Learning tasks: models that the network trains.

import { Spark } from "../../frame/charts.js";
import { plural, words } from "../../frame/format.js";
import { Amount, Answer, Card, Command, Id, Page, State, Table } from "../../frame/parts.js";
import { onRound, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { figureOf, headlineOf, isRegression, metricOf, resultOf } from "./metrics.js";

/** Phases of a round, in order. */
const PHASES = ["commit", "reveal", "inspect", "seal", "attest", "settled"];
const SPARK_ROUNDS = 100;

export function shapeOf({ kind, layers, recipe }) {
  if (recipe?.pretrained) return `Fine-tuned ${recipe.pretrained.name.split("@")[0] || "transformer"}`;
  return `${kind.toUpperCase()} ${layers?.join("–") ?? ""}`;
}

export const nameOf = ({ name, model }) => name || shapeOf(model);

/** The best metrics of a task. One of version 1 has only its latest score. */
export const scoredOf = ({ score, best_metrics: metrics }) => ({ score, metrics });

/** Rounds have the numbers of the chain and the commands, from 0. This counts them. */
export const roundsDone = ({ round, phase }) => round + (phase === "settled" || phase === "voided" ? 1 : 0);

export const taskColumns = [
  ["Task", ({ id }) => html`<${Id} page="task" id=${id} />`],
  ["Model", ({ specification }) => nameOf(specification)],
  ["Rounds done", (task) => `${roundsDone(task)} of ${task.specification.rounds}`, "number"],
  ["Result", (task) => resultOf(task.specification.model, scoredOf(task)), "number"],
  ["Budget left", ({ remaining }) => html`<${Amount} units=${remaining} decimals=${2} />`, "number"],
  ["State", (task) => html`<${State} name=${task.is_finished ? "finished" : task.phase} />`],
];

export function LearningPage() {
  const found = useRead("learn.list", {}, onRound);
  return html`
    <${Page} title="Learning">
      <${Answer} of=${found}>${(tasks) => html`
        <${Card} title="Running"><${Running} tasks=${tasks.filter((each) => !each.is_finished)} /><//>
        <${Card} title="Finished" note="the latest">
          <${Table} label="Finished tasks" rows=${tasks.filter((each) => each.is_finished)} columns=${taskColumns} keyOf=${(each) => each.id} />
        <//>
      `}<//>
      <${Card} title="Submit a task" mark=${null}>
        <p>Describe your model, your budget and the protection of the rows in a file. The network trains it.</p>
        <${Command} text="aios learn example > task.toml" />
        <${Command} text="aios learn submit task.toml --follow" />
      <//>
    <//>
  `;
}

const Running = ({ tasks }) => (
  tasks.length === 0
    ? html`<p class="empty">No model is in training.</p>`
    : html`<div class="tasks">${tasks.map((task) => html`<${TaskCard} key=${task.id} task=${task} />`)}</div>`
);

/** A running task at a glance. */
export function TaskCard({ task }) {
  const { rounds: all, model } = task.specification;
  const first = Math.max(0, task.round - SPARK_ROUNDS + 1);
  const rounds = useRead("learn.rounds", { task: task.id, first }, onRound).value ?? [];
  const scores = rounds.filter((each) => each.score?.rows)
    .map((each) => ({ round: each.round, value: Math.max(0, metricOf(each, isRegression(model) ? "r2" : "accuracy")) }));
  const seats = rounds.at(-1)?.seats ?? [];
  const committed = seats.filter((each) => each.has_committed).length;
  return html`
    <a class="task" href=${to("task", task.id)}>
      <span class="task-name">${nameOf(task.specification)}</span>
      <span class="task-score">${figureOf(scoredOf(task), headlineOf(model))}<small>${isRegression(model) ? "RMSE" : "accuracy"}</small></span>
      <${Spark} points=${scores} first=${first} last=${Math.min(all, first + SPARK_ROUNDS) - 1}
        up=${isRegression(model) ? ["R² 0", "R² 1"] : ["0 %", "100 %"]} label=${`${isRegression(model) ? "R²" : "Accuracy"} by round`} />
      <${Phases} phase=${task.phase} />
      <span class="note">${roundsDone(task)} of ${plural(all, "round")} done, ${committed} of ${plural(seats.length, "worker")} committed</span>
    </a>
  `;
}

/** The last phase is no step that anybody waits for. */
const stepOf = (index, now) => (
  index < now || now === PHASES.length - 1 ? "past" : index === now ? "now" : ""
);

export const Phases = ({ phase }) => html`
  <ol class="phases" aria-label=${`Phase: ${words(phase)}`}>
    ${PHASES.map((each, index) => html`
      <li key=${each} class=${stepOf(index, PHASES.indexOf(phase))}>${words(each)}</li>
    `)}
  </ol>
`;
