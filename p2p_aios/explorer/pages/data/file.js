// One stored file: who has its columns, and how many can still be lost.

import { useBlocks } from "../../frame/chain.js";
import { count, duration, leaves } from "../../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Id, Page, Plain, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { Columns, Health, sizeOf, spareOf } from "./files.js";

export function FilePage({ path: [id = ""] }) {
  const found = useRead("storage.deal", { id }, onBlock);
  return html`<${Answer} of=${found}>${(deal) => html`<${File} deal=${deal} />`}<//>`;
}

const File = ({ deal }) => html`
  <${Page} kind=${html`<a href=${to("storage")}>Storage</a>`} title="Stored file" id=${deal.id}>
    <${Figures}>
      <${Figure} name="Columns stored" value=${deal.stored} unit=${`of ${deal.columns.length}`} note=${html`<${Columns} deal=${deal} />`} />
      <${Figure} name="Can still be lost" value=${Math.max(0, spareOf(deal))}
        note=${spareOf(deal) > 0 ? "Columns, at the same time" : html`<${Health} deal=${deal} />`} />
      <${Figure} name="Kept until epoch" value=${count(deal.end)} note=${html`<${Left} end=${deal.end} />`} />
      <${Figure} name="Price" value=${html`<${Amount} units=${deal.rate} decimals=${5} />`} note="In one epoch" />
    <//>
    <${Card} title="Columns" note=${`any ${deal.needed} of them are enough to read the file`}>
      <${Table} label="Columns" rows=${deal.columns.map((each, place) => ({ ...each, place }))} columns=${COLUMNS} keyOf=${(each) => each.place} />
    <//>
    <${Readers} deal=${deal} />
    <${Card} title="Order">
      <${Fields} rows=${[
        ["Owner", html`<${Id} page="account" id=${deal.owner} />`],
        ["Transaction", html`<${Id} page="transaction" id=${deal.id} />`],
        ["Size", `${sizeOf(deal)}, encrypted`],
        ["Size of a column", leaves(deal.leaves)],
        ["First complete", deal.completed === null ? "Never" : `In epoch ${count(deal.completed)}`],
        ["Price of a GiB in an epoch", html`<${Amount} units=${deal.price} />`],
        ["List of its parts", html`<${Plain} id=${deal.map} />`],
      ]} />
    <//>
  <//>
`;

function Readers({ deal: { owner, map: file } }) {
  const found = useRead("storage.grants", { owner, file }, onBlock);
  return html`
    <${Card} title="Who may read it">
      <${Answer} of=${found}>${({ given, passed }) => html`
        <${Table} label="Readers" rows=${[...given, ...passed].map((each, place) => ({ ...each, place }))} columns=${READERS}
          keyOf=${(each) => each.place} empty="Only the owner." />
      `}<//>
    <//>
  `;
}

/** How long the file is still kept, if blocks come as fast as they should. */
function Left({ end }) {
  const height = useBlocks().at(-1)?.header.height;
  const { value: genesis } = useRead("chain.genesis");
  if (height === undefined || genesis === undefined) return "–";
  const { epoch_blocks: length, block_interval_ms: interval } = genesis.params;
  return `About ${duration(Math.max(0, (end + 1) * length - height) * interval)} from now`;
}

const READERS = [
  ["Public key", ({ reader }) => html`<${Plain} id=${reader} />`],
  ["For the learning task or job", ({ work }) => work && html`<${Plain} id=${work} />`],
];

const COLUMNS = [
  ["Column", ({ place }) => place + 1],
  ["Stored by", ({ holder }) => html`<${Id} page="provider" id=${holder} />`],
  ["Being fetched by", ({ heir }) => html`<${Id} page="provider" id=${heir} />`],
  ["Merkle root", ({ root }) => html`<${Plain} id=${root} />`, "minor"],
];
