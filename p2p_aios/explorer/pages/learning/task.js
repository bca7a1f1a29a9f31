// One learning task: how its model improves, and its rounds.

import { Outcomes } from "../../frame/charts.js";
import { amount, count, loss, plural, words } from "../../frame/format.js";
import { Amount, Answer, Card, Command, Fields, Figure, Figures, Height, Id, Page, Plain, State, Table } from "../../frame/parts.js";
import { maskingText, protectionText } from "../../frame/privacy.js";
import { onRound, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { DatasetName } from "../data/documents.js";
import { GapsByRound, mitigationOf, selectionOf } from "../fairness/report.js";
import { Groups } from "../fairness/standards.js";
import { nameOf, Phases, roundsDone, scoredOf, shapeOf } from "./learning.js";
import { figureOf, headlineOf, Metrics, Progress, titleOf } from "./metrics.js";
import { ModelLineage } from "./models.js";
import { outcomeOf, Refusal } from "./reasons.js";
import { sumsOf, total } from "./round.js";

/** Rounds that are read: the last ones of a long task. */
const ROUNDS_SHOWN = 100;
/** Workers that are shown of a crowd: those who earned most, and those whose updates were worst. */
const BEST_SHOWN = 40;
const WORST_SHOWN = 10;

export function TaskPage({ path: [id = ""] }) {
  const found = useRead("learn.get", { id }, onRound);
  return html`<${Answer} of=${found}>${(task) => html`<${Task} task=${task} />`}<//>`;
}

function Task({ task }) {
  const { specification: asked, score } = task;
  const first = Math.max(0, task.round - ROUNDS_SHOWN + 1);
  const found = useRead("learn.rounds", { task: task.id, first }, onRound);
  return html`
    <${Page} kind="Learning task" title=${nameOf(asked)} id=${task.id}>
      <${Figures}>
        ${score && html`<${Metrics} scored=${scoredOf(task)} terms=${asked} note=${task.best_metrics?.length > 0 && `Best round ${task.best_round}`} />`}
        <${Figure} name="Loss" value=${score ? loss(score).toFixed(3) : "–"} note="Mean of a test row, latest round" />
        <${Figure} name="Rounds done" value=${roundsDone(task)} unit=${`of ${asked.rounds}`}
          note=${stateOf(task)} />
        <${Figure} name="Budget left" value=${html`<${Amount} units=${task.remaining} decimals=${2} />`}
          note=${html`Of <${Amount} units=${asked.budget} decimals=${2} />`} />
      <//>
      <${Answer} of=${found}>${(rounds) => html`
        <${Card} title="Progress"><${Progress} model=${asked.model} rounds=${rounds} /><//>
        ${asked.fairness && html`<${GapsByRound} asked=${asked} rounds=${rounds} />`}
        <${Refusals} rounds=${rounds} />
        <${Card} title="Workers" note=${first > 0 ? `in the last ${ROUNDS_SHOWN} rounds` : "in all rounds"}>
          <${Table} label="Workers" rows=${ends(incomesOf(rounds))} columns=${workerColumns(rounds)} keyOf=${(each) => each.worker} />
          <p class="note">A bar above the line shows a payment, from 0 to ${amount(bestPay(rounds), 4)} AIOS. One below it shows an update that was refused, harmful or copied.${asked.masking && " With masks, harm and copies are those of its whole group."}</p>
        <//>
        <${Card} title="Rounds" note=${first > 0 && `the last ${ROUNDS_SHOWN}`}>
          <${Table} isNarrow label="Rounds" rows=${[...rounds].reverse()} columns=${columnsFor(headlineOf(asked.model), asked.masking)} keyOf=${(each) => each.round} />
        <//>
      `}<//>
      ${score && html`
        <${Card} title="Use the model" mark=${null}>
          ${task.record && html`<p>It has left the model <${ModelLineage} number=${task.record} depth=${1} />.</p>`}
          <p>This saves the best and the last weights in a folder that works without a node.</p>
          <${Command} text=${`aios model export ${task.id} -o model`} />
        <//>
      `}
      <${Card} title="Terms">
        <${Terms} task=${task} />
        ${asked.protection?.noise > 0 && html`<p class="note">An ε covers only this task, not what its start had learned from a parent model or public rows, or what refusals reveal. It holds for one row, not for a person.</p>`}
      <//>
    <//>
  `;
}

const ENDINGS = new Map([
  ["stopped_early", "Stopped early: the model no longer improved"],
  ["task_cancelled", "Cancelled by its submitter or by the DAO"],
  ["too_few_workers", "Ended: too few workers took part"],
]);

const stateOf = ({ ending, is_finished: isFinished, phase }) => (
  ending ? ENDINGS.get(ending) ?? `Ended: ${words(ending).toLowerCase()}` : isFinished ? "Finished" : html`<${Phases} phase=${phase} />`
);

function Refusals({ rounds }) {
  const refused = rounds.flatMap(({ round, seats }) => seats.filter(({ refusal }) => refusal).map((seat) => ({ round, ...seat })));
  return refused.length > 0 && html`
    <${Card} title="Workers that did not train" note="in their own words">
      <${Table} label="Refusals" rows=${refused.slice(-BEST_SHOWN).reverse()} keyOf=${({ round, worker }) => `${round} ${worker}`} columns=${[
        ["Round", ({ round }) => round],
        ["Worker", ({ worker }) => html`<${Id} page="account" id=${worker} />`],
        ["Cause", ({ refusal }) => html`<${Refusal} refusal=${refusal} />`],
      ]} />
    <//>
  `;
}

const Terms = ({ task: { specification: asked, submitter, model } }) => html`
  <${Fields} rows=${[
    ["Submitted by", html`<${Id} page="account" id=${submitter} />`],
    ["Model", `${shapeOf(asked.model)}, for ${asked.model.objective ?? "classification"}`],
    ["Starts from", asked.parent && html`<${ModelLineage} number=${asked.parent} />`],
    ["Features", asked.features && html`<${Plain} id=${asked.features} />`],
    ["Groups", asked.fairness && html`<${Groups} terms=${asked.fairness} />`],
    ["Counts as selected", asked.fairness && selectionOf(asked.model, asked.fairness.positive)],
    ["Mitigation", asked.fairness && mitigationOf(asked.plan)],
    ["Protection", protectionText(asked)],
    ["Updates", maskingText(asked)],
    ["Named workers", asked.contributors?.length > 0 ? html`
      <ul class="flat">${asked.contributors.map(({ address, rows }) => html`
        <li key=${address}><${Id} page="account" id=${address} />${rows > 0 && ` with ${plural(rows, "row")}`}</li>
      `)}</ul>
    ` : null],
    ["Stops early", asked.patience > 0 ? `After ${plural(asked.patience, "round")} without a better model` : null],
    ["Latest model", html`<${Plain} id=${model} />`],
    ["First model", html`<${Plain} id=${asked.base} />`],
    ["Test rows", asked.test_shard === null
      ? `Secret, from ${plural(asked.examiners.length, "examiner")}`
      : "Public, so workers can train on them"],
    ["Test data", asked.test_shard && html`<${Plain} id=${asked.test_shard} />`],
    ["Scores", asked.model.kind === "torch" || asked.model.recipe?.is_exact === false ? "Not replayable: a PyTorch module has no exact scores" : null],
    ["Workers in a round", `${asked.updates_min} to ${asked.seats}`],
    ["Data", asked.data && html`
      <ul class="flat">${asked.data.datasets.map((id) => html`<li key=${id}><${DatasetName} id=${id} /></li>`)}</ul>
    `],
    ["Purpose", asked.data && words(asked.data.purpose)],
    ["Policies", asked.policies && html`
      <ul class="flat">${asked.policies.contracts.map((id) => html`<li><${Id} page="contract" id=${id} /></li>`)}</ul>
    `],
    ["Aggregation", described(asked.aggregation, asked.masking ? "group" : "worker")],
    ["Training in a round", asked.masking && asked.guarantee ? "One step on all rows" : `${asked.plan.epochs === 1 ? "1 pass" : `${asked.plan.epochs} passes`}, batches of ${asked.plan.batch}${asked.momentum ? `, momentum ${asked.momentum / 1e9}` : ""}`],
    ["Bond of each worker", html`<${Amount} units=${asked.bond} />`],
  ]} />
`;

/** A rule, with what happens to the updates before, and what it withstands. */
const described = ({ rule, preparations, hostile }, sender) => [
  words(rule),
  preparations.length ? ` after ${preparations.map(words).join(" and ").toLowerCase()}` : "",
  hostile > 0 ? `, against ${plural(hostile, `hostile ${sender}`)}` : "",
].join("");

/** For each worker: what it earned in all, and its seat in each round. The best come first. */
function incomesOf(rounds) {
  const workers = new Map();
  rounds.forEach((round, index) => round.seats.forEach((seat) => {
    const found = workers.get(seat.worker) ?? { worker: seat.worker, paid: 0n, seats: rounds.map(() => null) };
    found.paid += BigInt(seat.paid);
    found.seats[index] = { ...seat, round: round.round };
    workers.set(seat.worker, found);
  }));
  const most = Number(bestPay(rounds));
  return [...workers.values()]
    .map((each) => ({ ...each, marks: each.seats.map((seat) => seat && markOf(seat, most)) }))
    .sort((one, other) => Number(other.paid - one.paid) || bad(one) - bad(other));
}

const bestPay = (rounds) => rounds.flatMap(({ seats }) => seats).reduce((best, { paid }) => (BigInt(paid) > best ? BigInt(paid) : best), 1n);

const ends = (incomes) => (
  incomes.length <= BEST_SHOWN + WORST_SHOWN
    ? incomes
    : [...incomes.slice(0, BEST_SHOWN), ...incomes.slice(-WORST_SHOWN)]
);

const markOf = (seat, most) => ({
  outcome: outcomeOf(seat),
  size: Number(seat.paid) / most,
  title: `Round ${seat.round}: ${amount(seat.paid, 4)} AIOS, ${words(seat.reason ?? "open")}`,
});

const bad = ({ marks }) => marks.filter((mark) => mark?.outcome === "bad").length;

/** Honest workers have a bad round now and then. */
const isMostlyBad = (income) => 2 * bad(income) > income.marks.filter(Boolean).length;

const workerColumns = (rounds) => [
  ["Worker", ({ worker }) => html`<${Id} page="account" id=${worker} />`],
  [rounds.length > 1 ? `Rounds ${rounds[0].round} to ${rounds.at(-1).round}` : "By round", (income) => html`<${Outcomes} marks=${income.marks} label=${`Bad updates: ${bad(income)}`} />`],
  ["Bad updates", (income) => (bad(income) === 0 ? "–" : html`<${State} name=${count(bad(income))} kind=${isMostlyBad(income) ? "bad" : ""} />`)],
  ["Paid", ({ paid }) => html`<${Amount} units=${paid} decimals=${4} />`, "number"],
];

const accepted = ({ seats }) => seats.filter((each) => each.verdict === "accepted").length;

const columnsFor = (metric, masking) => [
  ["Round", ({ task, round }) => html`<a class="number" href=${to("round", task, round)}>${round}</a>`],
  ["State", ({ phase, code }) => html`<${State} name=${phase} /> ${code && html`<code>${code}</code>`}`],
  [titleOf(metric), (round) => figureOf(round, metric), "number"],
  ["Accepted", (round) => `${accepted(round)} of ${round.seats.length}`, "number"],
  ...(masking ? [["Sums seen", sumsOf, "number minor"]] : []),
  ["Paid", (round) => html`<${Amount} units=${total(round)} decimals=${4} />`, "number minor"],
  ["Closed", ({ closed }) => html`<${Height} height=${closed} />`, "number minor"],
];
