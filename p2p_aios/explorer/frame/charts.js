// Small charts as SVG. The curves of a learning task are drawn by uPlot: see `curves.js`.

import { html } from "./view.js";

const HEIGHT = 96;
const STEP = 10;
const GAP = 3;
/** Room above the tallest bar, so that a steady chain looks calm. */
const HEADROOM = 1.3;

/**
 * One bar a value, the newest at the right. `points` are {key, value, title}; `label` says in words
 * what a person sees who cannot look.
 */
export function Bars({ points, room, label }) {
  if (points.length === 0) return html`<p class="bars empty">There is nothing to show yet.</p>`;
  const most = Math.max(...points.map((each) => each.value), 1) * HEADROOM;
  const first = room - points.length;
  return html`
    <svg class="bars" viewBox=${`0 0 ${room * STEP} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${label}>
      ${points.map(({ key, value, title }, index) => {
        const tall = Math.max(2, (HEIGHT * value) / most);
        return html`
          <rect key=${key} x=${(first + index) * STEP} y=${HEIGHT - tall} width=${STEP - GAP} height=${tall}>
            <title>${title}</title>
          </rect>
        `;
      })}
    </svg>
  `;
}

/** A line without axes, for a first look; `values` from 0 to 1. */
export function Spark({ values, room, label }) {
  const x = (index) => (index * 100) / Math.max(1, room - 1);
  const y = (value) => 30 - 28 * value;
  const line = values.map((value, index) => `${x(index).toFixed(2)},${y(value).toFixed(2)}`).join(" ");
  return html`
    <svg class="spark" viewBox="0 0 100 32" preserveAspectRatio="none" role="img" aria-label=${label}>
      <line x1="0" x2="100" y1="30" y2="30" />
      <polyline points=${line} />
    </svg>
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
