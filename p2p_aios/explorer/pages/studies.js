// Studies: the list, and the progress of one. The chain has neither their totals nor their results.

import { count, plural, words } from "../frame/format.js";
import { usePages } from "../frame/paging.js";
import { Amount, Answer, Card, Command, Fields, Figure, Figures, Height, Id, Page, Plain, Quote, State, Table } from "../frame/parts.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";
import { readCohort } from "./derived.js";
import { ModelLineage } from "./learning/models.js";

const PAGES = { cursor: "before", placeOf: ({ number }) => number, rows: 25 };
/** Half of what `study.steps` answers with. The table of a long study moves on by so many. */
const STEPS_STRIDE = 128;
/** By status: [its colour, its meaning, what a site has done that is not awaited]. */
const STATUSES = {
  joining: ["", "All sites must agree first", "agreed"],
  running: ["", "The sites send masked sums", "answered"],
  signing: ["", "The sites sign the result", "signed"],
  done: ["good", "All sites have signed the result", "signed"],
  stopped: ["bad", "A site has ended it"],
  disagreed: ["bad", "The sites differed. This does not show who was wrong"],
  cancelled: ["", "Its submitter has ended it, or a member that it needs was removed"],
  expired: ["bad", "It had no result at its deadline"],
};
const STOP_CAUSES = {
  declined: "Its owner does not allow this study.",
  refused: "The data, a disclosure rule or a limit allows no result.",
  failed: "It has lost its state or its rows, or cannot use a message.",
};

const Status = ({ status }) => html`<${State} name=${status} kind=${STATUSES[status][0]} />`;
const Name = ({ name }) => html`<bdi class="breaks">${name}</bdi>`;

/** The fields of a JSON object in a line. The chain accepts any other text, too. */
function readable(text) {
  try {
    const fields = text.startsWith("{") ? Object.entries(JSON.parse(text)) : [];
    return fields.map(([name, value]) => `${name}: ${JSON.stringify(value)}`).join(", ") || text;
  } catch {
    return text;
  }
}

const COLUMNS = [
  ["Study", ({ id }) => html`<${Id} page="study" id=${id} />`],
  ["Kind", ({ kind }) => Name(kind)],
  ["Status", Status],
  ["Submitter", ({ submitter }) => html`<${Id} page="account" id=${submitter} />`],
  ["Sites", ({ sites }) => count(sites.length), "number"],
  ["Steps", ({ step }) => count(step), "number"],
  ["Block", ({ submitted }) => html`<${Height} height=${submitted} />`, "number minor"],
];

/** For the first page, which has less room. */
export const GLANCE_COLUMNS = [
  ["Study", ({ id, kind }) => html`<${Id} page="study" id=${id} /><div class="note">${Name(kind)}</div>`],
  ["Status", (study) => html`${Status(study)}${study.step > 0 && html`<div class="note">${plural(study.step, "step")} done</div>`}`, "number"],
];

export function StudiesPage() {
  const { value: rules } = useRead("chapter.list", {}, onBlock);
  const isAbsent = rules?.active.every(({ edition }) => edition.chapter !== "studies");
  return html`
    <${Page} title="Studies">
      ${isAbsent
        ? html`<p>This chain has no studies. Its <a class="in-text" href=${to("rules")}>rules in force</a> do not include the chapter <code>studies</code>.</p>`
        : html`<${Studies} />`}
    <//>
  `;
}

function Studies() {
  const { found, isFirst, turns } = usePages("study.list", {}, PAGES);
  return html`
    <${Card} title="All studies" note="the newest first">
      <${Answer} of=${found}>${(studies) => html`
        <${Table} label="Studies" rows=${studies.map(({ record }) => record)} columns=${COLUMNS} keyOf=${({ id }) => id}
          empty=${isFirst ? "Nobody has submitted a study yet." : "There is nothing older."} />
        ${turns(studies)}
      `}<//>
      <p class="note">In a study, named sites calculate one result from masked sums. No table is copied.
        But without an ε, the sites and a researcher who chooses the cohort can learn single values.</p>
    <//>
  `;
}

export function StudyPage({ path: [id = ""] }) {
  const found = useRead("study.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${(study) => html`<${Study} ...${study} />`}<//>`;
}

function Study({ record, record: { id, status, ended }, agreement: { spec, joins }, awaited, model }) {
  const fate = ended === null ? "locked" : status === "done" ? "paid to the sites in equal shares" : "returned";
  const signers = record.sites.length - record.absent.length;
  const isPartial = status === "done" && record.absent.length > 0;
  const meaning = isPartial ? `${signers} of ${record.sites.length} sites have signed the result` : STATUSES[status][1];
  const { condition, lines, accepted } = readCohort(spec.cohort);
  return html`
    <${Page} kind="Study" title=${Name(spec.kind)} id=${id}>
      <${Figures}>
        <${Figure} name="Status" value=${Status(record)} note=${meaning} />
        <${Figure} name="Complete steps" value=${count(record.step)} note=${`At most ${count(spec.steps_max)}`} />
        <${Figure} name=${ended === null ? "Deadline" : "End"} value=${`Block ${count(ended ?? record.deadline)}`} />
      <//>
      ${status === "done" && record.statement && html`
        <${Card} title="Model">
          <p>${model ? html`Published as <${ModelLineage} number=${model} />, with scores as stated by the sites.` : `${isPartial ? "The sites that signed" : "All sites"} have agreed that the submitter may publish it.`}</p>
        <//>
      `}
      <${Sites} record=${record} sites=${spec.sites} joins=${joins} awaited=${awaited} />
      <${Card} title="Request">
        <${Fields} rows=${[
          ["Submitter", html`<${Id} page="account" id=${record.submitter} />`],
          ["Submitted in block", html`<${Height} height=${record.submitted} />`],
          ["Purpose", spec.purpose ? html`<${Quote} text=${spec.purpose} />` : null],
          ["Table", spec.table || null],
          ["Version of the algorithm", spec.kind.version],
          ["Quorum", spec.rounds?.quorum ? `${plural(spec.rounds.quorum, "site")}, which wait ${plural(spec.rounds.patience, "block")} for the others` : null],
          ["Settings", html`<${Quote} text=${readable(spec.settings)} />`],
          ["Derived columns", lines.length ? lines.map((line) => html`<div><${Quote} text=${line} /></div>`) : null],
          ["Cohort", condition ? html`<${Quote} text=${condition} />` : "All rows"],
          ["Waived checks", accepted ? html`<${Quote} text=${accepted} />` : null],
          ["Encrypted attachment", spec.attachment && html`<${Plain} id=${spec.attachment} />`],
          ["Budget", Number(spec.budget) === 0 ? null : html`<${Amount} units=${spec.budget} />, ${fate}`],
        ]} />
      <//>
      <${Steps} id=${id} sites=${spec.sites} complete=${record.step} hasQuorum=${Boolean(spec.rounds?.quorum)} />
      <${Card} title="Result" mark=${null}>
        <p>The result, or the reason of a site that stops, is encrypted to the submitter, who gets it with:</p>
        <${Command} text=${`aios study follow ${id.slice(0, 16)} -o result`} />
      <//>
    <//>
  `;
}

function Sites({ record: { status, stop, stopped_by: stopper, messages, absent }, sites, joins, awaited }) {
  const stateAt = (place) => {
    if (awaited.includes(sites[place].address)) return "awaited";
    if (sites[place].address === stopper) return stop ? "stopped" : "removed";
    if (absent.includes(place) && messages[place] === null) return "absent";
    if (status === "expired" && joins.every(Boolean) && messages[place] === null) return "no_answer";
    return STATUSES[status][2] ?? (joins[place] ? "agreed" : "not_agreed");
  };
  const colours = { awaited: "", not_agreed: "", absent: "", stopped: "bad", removed: "bad", no_answer: "bad" };
  const columns = [
    ["Site", (place) => Name(sites[place])],
    ["Account", (place) => html`<${Id} page="account" id=${sites[place].address} />`],
    ["State", (place) => html`<${State} name=${stateAt(place)} kind=${colours[stateAt(place)] ?? "good"} />`],
    ["Disclosure rules", (place) => (joins[place] ? html`<${Quote} text=${readable(joins[place].rules)} />` : "–")],
  ];
  return html`
    <${Card} title="Sites" note=${awaited.length ? `waiting for ${plural(awaited.length, "site")}` : undefined}>
      <${Table} label="Sites" rows=${[...sites.keys()]} columns=${columns} keyOf=${String} />
      ${stop && html`<p>${words(stop.cause)} by <${Id} page="account" id=${stopper} />. ${STOP_CAUSES[stop.cause]}</p>`}
      <p class="note">The submitter has chosen the names. The sites apply the strictest of their rules.</p>
    <//>
  `;
}

const STEP_COLUMNS = [
  ["Step", ([number]) => number],
  ["Commitment", ([, { commitment }]) => html`<${Plain} id=${commitment} />`],
  ["Block", ([, { height }]) => html`<${Height} height=${height} />`, "number"],
];

function Steps({ id, sites, complete, hasQuorum }) {
  const first = Math.max(0, Math.ceil(complete / STEPS_STRIDE) - 2) * STEPS_STRIDE;
  const nameAbsent = ([, { absent }]) => Name({ name: absent.map((place) => sites[place].name).join(", ") || "–" });
  const columns = hasQuorum ? [...STEP_COLUMNS, ["Absent", nameAbsent]] : STEP_COLUMNS;
  return html`
    <${Card} title="Steps" note=${first ? `from step ${count(first)} on, the newest first` : "the newest first"}>
      <${Answer} of=${useRead("study.steps", first ? { id, first } : { id }, onBlock)}>${(steps) => html`
        <${Table} label="Steps" isNarrow rows=${steps.map((step, index) => [first + index, step]).reverse()} columns=${columns}
          keyOf=${([number]) => number} empty="No step is complete." />
      `}<//>
    <//>
  `;
}
