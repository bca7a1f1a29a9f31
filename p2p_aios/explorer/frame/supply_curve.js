// Coins in circulation and in the reserve over time.

import { moment } from "./format.js";
import { axisIn, inUtc, Lines } from "./lines.js";
import { html } from "./view.js";

const UNITS_PER_MILLION = 1e14;
const MINUTE = "YYYY-MM-DD HH:mm".length;
/** Which part of a date stands below the plot, by the seconds between two marks: [below, from, to]. */
const DATE_PARTS = [[60, 11, 19], [86_400, 11, 16], [28 * 86_400, 5, 10], [365 * 86_400, 0, 7], [Infinity, 0, 4]];

/** `points` are {ms, circulating, reserve} in order of time. `most`: units at the top of the plot. */
export const SupplyCurve = ({ points, most, label }) => html`
  <${Lines} label=${label} describe=${(colour) => describe(colour, most / UNITS_PER_MILLION)} data=${[
    points.map((each) => each.ms / 1_000),
    points.map((each) => Number(each.circulating) / UNITS_PER_MILLION),
    points.map((each) => Number(each.reserve) / UNITS_PER_MILLION),
  ]} />
`;

function describe(colour, most) {
  const large = new Intl.NumberFormat("en", { maximumFractionDigits: most < 100 ? 2 : 0 });
  const line = { width: 2, points: { show: false }, value: (_, v) => (v == null ? "–" : `${large.format(v)} M`) };
  return {
    tzDate: inUtc,
    scales: { y: { range: [0, most] } },
    axes: [
      { ...axisIn(colour, "Time, UTC"), size: 30, space: 64, values: nameTimes },
      { ...axisIn(colour, "Million AIOS"), size: 56, values: (_, ticks) => ticks.map((each) => large.format(each)) },
    ],
    series: [
      { label: "Time", value: (_, v) => (v == null ? "–" : moment(v * 1_000).slice(0, MINUTE)) },
      { ...line, label: "Circulating", stroke: colour("accent") },
      { ...line, label: "Reserve", stroke: colour("second"), dash: [4, 4] },
    ],
  };
}

function nameTimes(_, ticks, __, ___, distance) {
  const [, from, to] = DATE_PARTS.find(([below]) => distance < below);
  return ticks.map((each) => new Date(each * 1_000).toISOString().slice(from, to));
}
