// Small charts as SVG. The curves of a learning task are drawn by uPlot: see `curves.js`.

import { count, duration } from "./format.js";
import { html } from "./view.js";

const HEIGHT = 96;
const STEP = 10;
const GAP = 3;
/** Room above the tallest bar, so that a steady chain looks calm. */
const HEADROOM = 1.1;

/** Marks at even distances below a chart, from its left edge to its right one. */
export const Scale = ({ marks }) => html`<div class="scale" aria-hidden="true">${marks.map((mark) => html`<span>${mark}</span>`)}</div>`;

/** A chart with its scales. `up` has the marks of the values from the lowest one on, and `across` those below. */
const Scaled = ({ up, across, children }) => html`
  <div class="scaled">
    <div class="scale upright" aria-hidden="true">${up.map((mark) => html`<span>${mark}</span>`)}</div>
    ${children}
    <${Scale} marks=${across} />
  </div>
`;

/** The lines at the bottom, the middle and the top of a chart. */
const Grid = ({ width }) => [0, HEIGHT / 2, HEIGHT].map((y) => html`<line x1="0" x2=${width} y1=${y} y2=${y} />`);

/** The next of 1, 2, 4, 6, 8, 10, 20 and so on: their halves are round too. */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => power * factor >= value);
}

/**
 * A duration for each of the last `room` blocks. `points` are {height, value} with milliseconds, ascending;
 * `label` says in words what a person sees who cannot look.
 */
export function Bars({ points, room, label }) {
  if (points.length === 0) return html`<p class="bars empty">There is nothing to show yet.</p>`;
  const most = roundUp(Math.max(...points.map((each) => each.value), 1) * HEADROOM);
  const first = Math.max(1, points.at(-1).height - room + 1);
  const name = (ms) => (most < 1_000 ? `${count(ms)} ms` : `${count(ms / 1_000)} s`);
  return html`
    <${Scaled} up=${[0, most / 2, most].map(name)} across=${[first, first + room - 1].map((height) => `Block ${count(height)}`)}>
      <svg class="bars" viewBox=${`0 0 ${room * STEP} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${label}>
        <${Grid} width=${room * STEP} />
        ${points.filter(({ height }) => height >= first).map(({ height, value }) => {
          const tall = Math.max(2, (HEIGHT * value) / most);
          return html`
            <rect key=${height} x=${(height - first) * STEP} y=${HEIGHT - tall} width=${STEP - GAP} height=${tall}>
              <title>Block ${height}: ${duration(value)}</title>
            </rect>
          `;
        })}
      </svg>
    <//>
  `;
}

/** A small line over the rounds from `first` to `last`. `points` are {round, value}, with values from 0 to 1; `up` names these. */
export function Spark({ points, first, last, up, label }) {
  const x = (round) => (100 * (round - first)) / Math.max(1, last - first);
  const line = points.map(({ round, value }) => `${x(round).toFixed(2)},${(HEIGHT * (1 - value)).toFixed(2)}`).join(" ");
  return html`
    <${Scaled} up=${up} across=${[...new Set([first, last])].map((round) => `Round ${round}`)}>
      <svg class="spark" viewBox=${`0 0 100 ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${label}>
        <${Grid} width=${100} />
        <polyline points=${line} />
      </svg>
    <//>
  `;
}

/** A part of a whole, from 0 to 1. What it means must stand beside it. */
export const Share = ({ value }) => html`
  <svg class="share" viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true">
    <rect class="whole" width="100" height="8" /><rect width=${100 * Math.min(1, value)} height="8" />
  </svg>
`;

/** A bar from zero to `value`, to the left if it is negative. `least` and `most` set the scale. */
export function Deviation({ value, least, most }) {
  const x = (each) => (100 * (each - least)) / Math.max(Number.MIN_VALUE, most - least);
  return html`
    <svg class="deviation" viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true">
      <rect class=${value < 0 ? "loss" : "gain"} x=${x(Math.min(0, value))} y="1" height="8" width=${Math.abs(x(value) - x(0))} />
      <line x1=${x(0)} x2=${x(0)} y1="0" y2="10" />
    </svg>
  `;
}

/** A dot at `value` on a bar from `low` to `high`, on a line from 0 to `most`. The numbers must stand beside it. */
export function Interval({ value, low, high, most, limit }) {
  // The margins have room for half a dot.
  const x = (each) => `${4 + 92 * Math.min(1, each / most)}%`;
  return html`
    <svg class=${limit !== null && high > limit ? "interval beyond" : "interval"} aria-hidden="true">
      <line class="whole" x1=${x(0)} x2=${x(most)} y1="50%" y2="50%" />
      <line x1=${x(low)} x2=${x(high)} y1="50%" y2="50%" />
      <circle cx=${x(value)} cy="50%" r="3.5" />
      ${limit !== null && html`<line class="limit" x1=${x(limit)} x2=${x(limit)} y1="0" y2="100%" />`}
    </svg>
  `;
}

/**
 * One mark a round: a bar above the line for what was earned, and one below it for a bad update.
 * `marks` are {outcome, size, title} or null, with sizes from 0 to 1; `label` says it in words.
 */
export const Outcomes = ({ marks, label }) => html`
  <svg class="outcomes" viewBox=${`0 0 ${marks.length * STEP} 30`} preserveAspectRatio="none" role="img" aria-label=${label}>
    <line x1="0" x2=${marks.length * STEP} y1="20" y2="20" />
    ${marks.map((mark, index) => mark && html`
      <rect key=${index} class=${mark.outcome === "bad" ? "loss" : "gain"} x=${index * STEP} width=${STEP - GAP}
        y=${mark.outcome === "bad" ? 21 : 19 - 18 * mark.size} height=${mark.outcome === "bad" ? 9 : Math.max(1, 18 * mark.size)}>
        <title>${mark.title}</title>
      </rect>
    `)}
  </svg>
`;
