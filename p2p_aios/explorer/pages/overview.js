// The network at a glance, live: first its work, and then its chain.

import { useBlocks } from "../frame/chain.js";
import { useBlocksMark } from "../frame/checking.js";
import { Bars } from "../frame/charts.js";
import { ago, count, duration, plural } from "../frame/format.js";
import { Answer, Card, Figure, Figures, Id, Page, Table } from "../frame/parts.js";
import { REPORTED } from "../frame/provenance.js";
import { onBlock, onRound, useNow, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";
import { ActivityCards, ActivityFigures, useActivity } from "./activity.js";
import { blockColumns } from "./blocks.js";
import { TaskCard } from "./learning/learning.js";

const BARS = 60;
const ROWS = 8;
const TASKS = 3;
/** Longer than that, and the clocks of node and browser differ: then nothing is shown. */
const FINAL_MS_MAX = 60_000;

export function OverviewPage() {
  const activity = useActivity();
  return html`
    <${Page} title="Overview">
      <${Figures}><${ActivityFigures} ...${activity} /><//>
      <${ActivityCards} ...${activity} />
      <${LearningNow} />
      <${ChainNow} />
    <//>
  `;
}

function ChainNow() {
  const blocks = useBlocks();
  const mark = useBlocksMark();
  const { value: status } = useRead("node.status", {}, onBlock);
  const intervals = intervalsOf(blocks).slice(-BARS);
  const finals = finalsOf(blocks).slice(-BARS);
  const recent = blocks.slice(-BARS - 1);
  return html`
    <section aria-label="The chain">
      <h2 class="section">The chain</h2>
      <${Figures}>
        <${Latest} block=${blocks.at(-1)} mark=${mark} />
        <${Figure} name="Block interval" mark=${mark} ...${split(mean(intervals))} note=${`Mean of ${intervals.length} blocks`} />
        <${Figure} name="Time to final" ...${split(mean(finals))} note="From proposal to this page" />
        <${Figure} name="Transactions" mark=${REPORTED} ...${rateOf(recent)} note=${`In the last ${plural(recent.length, "block")}`} />
        <${Figure} name="Waiting" mark=${REPORTED} value=${status ? count(status.waiting) : "–"} note="In the mempool of this node" />
      <//>
      <div class="grid">
        <${Card} title="Block interval" mark=${{ ...mark, except: [] }} note=${`last ${BARS}`}>
          <${Bars} points=${intervals} room=${BARS} label=${`Intervals of the last blocks; mean ${shown(mean(intervals))}`} />
        <//>
        <${Card} title="Time to final" note="while this page is open">
          <${Bars} points=${finals} room=${BARS} label=${`Time until blocks were final; mean ${shown(mean(finals))}`} />
        <//>
      </div>
      <div class="grid uneven">
        <${Card} title="Latest blocks" mark=${mark} note=${html`<a href=${to("blocks")}>All blocks</a>`}>
          <${Table} isNarrow label="Latest blocks" rows=${blocks.slice(-ROWS).reverse()} columns=${blockColumns(useNow())}
            keyOf=${(each) => each.hash} empty="No block has reached this page yet." />
        <//>
        <${CommitteeNow} blocks=${recent} />
      </div>
    </section>
  `;
}

function Latest({ block, mark }) {
  const now = useNow();
  return html`<${Figure} name="Latest block" mark=${mark} value=${block ? count(block.header.height) : "–"}
    note=${block && `Epoch ${block.header.epoch}, ${ago(block.header.timestamp_ms, now)}`} />`;
}

function LearningNow() {
  const tasks = useRead("learn.list", {}, onRound);
  const running = (tasks.value ?? []).filter((each) => !each.is_finished);
  return running.length > 0 && html`
    <${Card} title="Learning now" mark=${tasks.mark} note=${html`<a href=${to("learning")}>All tasks</a>`}>
      <div class="tasks">${running.slice(0, TASKS).map((task) => html`<${TaskCard} key=${task.id} task=${task} />`)}</div>
    <//>
  `;
}

function CommitteeNow({ blocks }) {
  const epoch = blocks.at(-1)?.header.epoch;
  // Another epoch is another question, so that the committee is read once in each.
  const committee = useRead("committee.get", epoch === undefined ? {} : { epoch });
  const proposed = (address) => blocks.filter((each) => each.header.proposer === address).length;
  const last = blocks.at(-1)?.header.proposer;
  return html`
    <${Card} title="Committee" note=${epoch !== undefined && `epoch ${epoch}`}>
      <${Answer} of=${committee}>${({ members }) => html`
        <ul class="seats">
          ${members.map(({ address }, seat) => html`
            <li key=${address} class=${address === last ? "leads" : ""}>
              <span class="seat-number">${seat}</span>
              <${Id} page="account" id=${address} />
              <span class="note">${plural(proposed(address), "block")}</span>
            </li>
          `)}
        </ul>
      `}<//>
    <//>
  `;
}

function intervalsOf(blocks) {
  return blocks.slice(1).map((block, index) => {
    const value = block.header.timestamp_ms - blocks[index].header.timestamp_ms;
    return { height: block.header.height, value };
  });
}

function finalsOf(blocks) {
  const seen = blocks.filter((each) => each.seen_ms !== undefined);
  return seen.map(({ header, seen_ms: seen }) => ({ height: header.height, value: seen - header.timestamp_ms }))
    .filter(({ value }) => value >= 0 && value < FINAL_MS_MAX);
}

const mean = (points) => (
  points.length === 0 ? null : points.reduce((sum, each) => sum + each.value, 0) / points.length
);

const shown = (ms) => (ms === null ? "unknown" : duration(ms));

/** Value and unit of a duration, for a large figure. */
function split(ms) {
  if (ms === null) return { value: "–" };
  const [value, unit] = duration(ms).split(" ");
  return { value, unit };
}

function rateOf(blocks) {
  if (blocks.length < 2) return { value: "–" };
  const spent = blocks.at(-1).header.timestamp_ms - blocks[0].header.timestamp_ms;
  const included = blocks.slice(1).reduce((sum, each) => sum + each.transactions, 0);
  return { value: spent > 0 ? ((1_000 * included) / spent).toFixed(1) : "–", unit: "/ s" };
}
