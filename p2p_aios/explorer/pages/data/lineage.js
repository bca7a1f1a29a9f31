// The lineage of a dataset as a picture: a box for each record, and arrows from what was there before.

import { short } from "../../frame/format.js";
import { to } from "../../frame/router.js";
import { html, useEffect, useRef } from "../../frame/view.js";
import { nameIn, useDocument } from "./documents.js";

const BOX = { width: 200, height: 46 };
const STEP = { x: 256, y: 66 };
const MARGIN = 6;
const NAME_MAX = 25;

/** `records` are those of `data.lineage`: the first one is the dataset that is shown. */
export function Lineage({ records }) {
  const place = useRef(null);
  const { boxes, arrows, columns, rows } = arrange(records);
  const [width, height] = [
    (columns - 1) * STEP.x + BOX.width + 2 * MARGIN,
    (rows - 1) * STEP.y + BOX.height + 2 * MARGIN,
  ];
  // What is shown stands at the right end, where a phone would cut it off.
  useEffect(() => { place.current.scrollLeft = width; }, [width]);
  return html`
    <div class="lineage" ref=${place} tabindex="0" role="group" aria-label="Lineage">
      <svg viewBox=${`${-MARGIN} ${-MARGIN} ${width} ${height}`} width=${width} height=${height}>
        ${arrows.map(({ key, path, isVersion }) => html`<path key=${key} class=${isVersion ? "version" : null} d=${path} />`)}
        ${boxes.map(({ record, x, y }) => html`<${Box} key=${record.id} record=${record} x=${x} y=${y} isShown=${record === records[0]} />`)}
      </svg>
    </div>
    <p class="note">An arrow leads from the data to what was made from it. A dashed one leads to a newer version.</p>
  `;
}

function Box({ record, x, y, isShown }) {
  const { document } = useDocument(record);
  const name = document === undefined ? "" : nameIn(document);
  return html`
    <a href=${to("dataset", record.id)} class=${isShown ? "shown" : null} aria-current=${isShown ? "true" : null}>
      <title>${name}</title>
      <rect x=${x} y=${y} width=${BOX.width} height=${BOX.height} rx="8" />
      <text x=${x + 12} y=${y + 20}>${name.length > NAME_MAX ? `${name.slice(0, NAME_MAX - 1)}…` : name}</text>
      <text class="id" x=${x + 12} y=${y + 36}>${short(record.id)}</text>
    </a>
  `;
}

/**
 * Boxes and arrows with their places. Each record stands left of everything that was made from it. An arrow
 * over several columns gets a row of its own in those between, so that it crosses no box.
 */
export function arrange(records) {
  const links = linksOf(records);
  const steps = stepsOf(records, links);
  const most = Math.max(...steps.values());
  const filled = Array(most + 1).fill(0);
  const rows = new Map(records.map(({ id }) => [id, filled[steps.get(id)]++]));
  const at = (step, row) => ({ x: (most - step) * STEP.x, y: row * STEP.y });
  const arrows = links.map(({ from, to: made, isVersion }) => {
    const points = [at(steps.get(from), rows.get(from))];
    for (let step = steps.get(from) - 1; step > steps.get(made); step -= 1) points.push(at(step, filled[step]++));
    points.push(at(steps.get(made), rows.get(made)));
    return { key: `${from}-${made}-${isVersion}`, path: curve(points), isVersion };
  });
  const boxes = records.map((record) => ({ record, ...at(steps.get(record.id), rows.get(record.id)) }));
  return { boxes, arrows, columns: most + 1, rows: Math.max(...filled) };
}

/** From each record to those that were made from it. The answer may end before the first records. */
function linksOf(records) {
  const known = new Set(records.map(({ id }) => id));
  return records.flatMap(({ id, previous, sources }) => [
    ...(known.has(previous) ? [{ from: previous, to: id, isVersion: true }] : []),
    ...sources.filter((each) => known.has(each)).map((from) => ({ from, to: id, isVersion: false })),
  ]);
}

/** By id: the longest way from a record to the one that is shown. */
function stepsOf(records, links) {
  const steps = new Map(records.map(({ id }) => [id, 0]));
  for (let isMoving = true; isMoving;) {
    isMoving = false;
    for (const { from, to: made } of links) {
      if (steps.get(from) > steps.get(made)) continue;
      steps.set(from, steps.get(made) + 1);
      isMoving = true;
    }
  }
  return steps;
}

/** From the right side of the first box, past places that are kept free, to the left side of the last one. */
function curve(points) {
  const middle = BOX.height / 2;
  let path = `M${points[0].x + BOX.width} ${points[0].y + middle}`;
  points.slice(1).forEach(({ x, y }, index) => {
    const from = points[index];
    const bend = (STEP.x - BOX.width) / 2;
    path += `C${from.x + BOX.width + bend} ${from.y + middle} ${x - bend} ${y + middle} ${x} ${y + middle}`;
    if (index < points.length - 2) path += `H${x + BOX.width}`;
  });
  const { x, y } = points.at(-1);
  return `${path}m-7 -4L${x} ${y + middle}l-7 4`;
}
