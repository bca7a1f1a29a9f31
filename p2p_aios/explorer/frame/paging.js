// Lists that are read page by page. The first page follows the chain.

import { onBlock, useRead } from "./reading.js";
import { html, useRef, useState } from "./view.js";

/**
 * `found` is the answer of the current page, `isFirst` says whether it is the first one, and `turns(list)`
 * draws the buttons. `cursor` names the parameter after which a page begins, and `placeOf` finds its value
 * in the last entry of the page before.
 */
export function usePages(method, params, { cursor, placeOf, rows }) {
  const [starts, setStarts] = useState([]);
  const isFirst = starts.length === 0;
  const asked = { ...params, ...(!isFirst && { [cursor]: starts.at(-1) }), limit: rows };
  const read = useRead(method, asked, isFirst ? onBlock : undefined);
  // The former page stays until the next one is there. So nothing jumps, and the buttons keep the focus.
  const shown = useRef(read);
  if (read.value !== undefined || read.fault !== undefined) shown.current = read;
  const turnTo = (places) => places !== null && read.value !== undefined && setStarts(places);
  const turns = (list) => (!isFirst || list.length === rows) && html`
    <div class="turns">
      <${Turn} name="Newer" to=${isFirst ? null : starts.slice(0, -1)} turnTo=${turnTo} />
      <${Turn} name="Older" to=${list.length < rows ? null : [...starts, placeOf(list.at(-1))]} turnTo=${turnTo} />
    </div>
  `;
  return { found: shown.current, isFirst, turns };
}

/** Where there is no such page, the button stays: one that disappears loses the focus of the keyboard. */
const Turn = ({ name, to: places, turnTo }) => html`
  <button aria-disabled=${places === null} onClick=${() => turnTo(places)}>${name}</button>
`;
