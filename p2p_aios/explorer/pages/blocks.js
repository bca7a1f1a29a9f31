// Finalized blocks: the latest ones live, older ones page by page.

import { useBlocks } from "../frame/chain.js";
import { useBlocksMark } from "../frame/checking.js";
import { ago, bytes, count } from "../frame/format.js";
import { Answer, Card, Height, Id, Page, Table } from "../frame/parts.js";
import { useNow, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";

const ROWS = 25;

export const blockColumns = (now) => [
  ["Block", ({ header }) => html`<${Height} height=${header.height} />`],
  ["Hash", ({ hash }) => html`<${Id} page="block" id=${hash} />`, "minor"],
  ["Proposer", ({ header }) => html`<${Id} page="account" id=${header.proposer} />`, "minor"],
  ["Transactions", ({ transactions }) => count(transactions), "number"],
  ["Size", (each) => bytes(each.bytes), "number"],
  ["Age", ({ header }) => ago(header.timestamp_ms, now), "number"],
];

/** `#/blocks` follows the chain; `#/blocks/900` shows block 900 and those before it. */
export function BlocksPage({ path: [last] }) {
  const height = useBlocks().at(-1)?.header.height;
  return html`
    <${Page} title="Blocks">
      ${last === undefined ? html`<${Latest} />` : html`<${Older} last=${Number(last)} height=${height} />`}
    <//>
  `;
}

function Latest() {
  const blocks = useBlocks().slice(-ROWS).reverse();
  return html`<${Blocks} blocks=${blocks} mark=${useBlocksMark()} /><${Steps} first=${blocks.at(-1)?.header.height} />`;
}

function Older({ last, height }) {
  const first = Math.max(1, last - ROWS + 1);
  const found = useRead("block.range", { first, count: Math.max(1, last - first + 1) });
  return html`
    <${Answer} of=${found}>${(blocks) => html`<${Blocks} blocks=${[...blocks].reverse()} />`}<//>
    <${Steps} first=${first} last=${last} height=${height} />
  `;
}

const Blocks = ({ blocks, mark }) => html`
  <${Card} title="Finalized blocks" mark=${mark}>
    <${Table} isNarrow label="Blocks" rows=${blocks} columns=${blockColumns(useNow())} keyOf=${(each) => each.hash} empty="No block has reached this page yet." />
  <//>
`;

const Steps = ({ first, last, height }) => html`
  <nav class="steps" aria-label="More blocks">
    ${last !== undefined && html`
      <a href=${height !== undefined && last + ROWS >= height ? to("blocks") : to("blocks", last + ROWS)}>Newer</a>
    `}
    ${first > 1 && html`<a href=${to("blocks", first - 1)}>Older</a>`}
  </nav>
`;
