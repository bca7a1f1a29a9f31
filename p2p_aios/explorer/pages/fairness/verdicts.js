// What an audit has found for a model under a standard, and the verdicts on the page of a model.

import { allMillionths, count, millionths, plural } from "../../frame/format.js";
import { Answer, Card, Command, Fields, Height, Id, Page, State, Table } from "../../frame/parts.js";
import { Mark } from "../../frame/provenance.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { LIMITS, Report } from "./report.js";
import { CAUTION, STANDARD_COLUMNS } from "./standards.js";

/** The chain has no list of the audits of a model, so its page asks for each of the newest standards. */
const STANDARDS_ASKED = 10;
/** [colour, meaning] */
const STATUSES = {
  open: ["", "The validators are at work."],
  passed: ["good", "The model is within every limit of this standard."],
  refused: ["bad", "The model does not meet this standard."],
  unfit: ["bad", "The validators cannot apply the model to the audit rows."],
  expired: ["", "The validators have not agreed in time. Perhaps no node has the rows or the weights."],
};

const Status = ({ status }) => html`<${State} name=${status} kind=${STATUSES[status]?.[0]} />`;

export function VerdictPage({ path: [model = "", standard = ""] }) {
  const found = useRead("fairness.verdict", { model: Number(model), standard: Number(standard) }, onBlock);
  const published = useRead("fairness.standard", { number: Number(standard) });
  const { value: record } = useRead("model.get", { number: Number(model) });
  return html`<${Answer} of=${published}>${(terms) => html`
    <${Answer} of=${found}>${(verdict) => html`<${Verdict} verdict=${verdict} standard=${terms} record=${record} />`}<//>
  `}<//>`;
}

const Verdict = ({ verdict, standard, record }) => html`
  <${Page} kind="Fairness audit" title=${`Model ${verdict.model} under standard ${verdict.standard}`}>
    <${Card} title="Verdict">
      <${Fields} rows=${[
        ["Status", html`<${Status} status=${verdict.status} /> ${STATUSES[verdict.status]?.[1]} ${verdict.finding?.unfit && html`<code>${verdict.finding.unfit}</code>`}`],
        ["Model", html`<a href=${to("model", verdict.model)}>${record && `${record.name}@${record.version}, `}number ${verdict.model}</a>`],
        ...STANDARD_COLUMNS.map(([title, cell]) => [title, cell(standard)]),
        ["Ordered by transaction", html`<${Id} page="transaction" id=${verdict.audit} />`],
        ["Ordered in block", html`<${Height} height=${verdict.ordered} />`],
      ]} />
      <p class="note">${CAUTION}</p>
    <//>
    ${verdict.objections.length > 0 && html`
      <${Card} title="Objections">
        <ul class="sentences breaks">${verdict.objections.map((objection, place) => html`<li key=${place}>${describe(objection)}</li>`)}</ul>
      <//>
    `}
    ${verdict.report && html`<${Report} report=${verdict.report} note="on the audit rows" limits=${standard.spec.limits} />`}
    ${verdict.finding && record && html`
      <${Card} title="Count it yourself" mark=${null}>
        <${Command} text=${`aios verify fairness ${record.number} --standard ${standard.number}`} />
      <//>
    `}
  <//>
`;

function describe({ fault, column, group, found, limit }) {
  if (fault === "group_missing") return `${column}: no audit row is of the group ${group}.`;
  if (fault === "group_too_small") return `${column}: ${group} has ${plural(found, "row")}, but ${count(limit)} are needed.`;
  const title = LIMITS.find(([field]) => field === fault)?.[1] ?? fault;
  const subject = column === "" ? title : `${column}: the ${title.toLowerCase()}`;
  if (found === null) return `${subject} is unknown on the audit rows.`;
  const write = millionths(found) === millionths(limit) ? allMillionths : millionths;
  return `${subject} may be as large as ${write(found)}, but at most ${allMillionths(limit)} is allowed.`;
}

export function ModelVerdicts({ record }) {
  const { value: newest = [], mark } = useRead("fairness.standards", { limit: STANDARDS_ASKED });
  const standards = newest.filter(({ spec }) => spec.objective === record.model.objective);
  // The key: there is one hook for each standard.
  return standards.length > 0 && html`<${Verdicts} key=${standards.length} record=${record} standards=${standards} mark=${mark} />`;
}

function Verdicts({ record, standards, mark }) {
  const audited = standards
    .map((standard) => ({ ...standard, found: useRead("fairness.verdict", { model: record.number, standard: standard.number }) }))
    .filter(({ found }) => found.value);
  const columns = [...STANDARD_COLUMNS, ["Verdict", ({ number, found }) => html`
    <a href=${to("verdict", record.number, number)}><${Status} status=${found.value.status} /><${Mark} mark=${found.mark} /></a>
  `]];
  return audited.length > 0 && html`
    <${Card} title="Audits" note=${`under the ${STANDARDS_ASKED} newest standards`} mark=${mark}>
      <${Table} label="Audits" rows=${audited} columns=${columns} keyOf=${({ number }) => number} />
      <p class="note">${CAUTION}</p>
    <//>
  `;
}
