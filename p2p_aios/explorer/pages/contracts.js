// Contracts: the list, and one contract with its ABI, its latest events and its history.

import { CallData, useDescribed, WithCode } from "../frame/call_data.js";
import { amount, bytes, count } from "../frame/format.js";
import { usePages } from "../frame/paging.js";
import { Answer, Card, Command, Fields, Figure, Figures, Height, Id, Page, Plain, Table } from "../frame/parts.js";
import { Mark } from "../frame/provenance.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";
import { History } from "./history.js";

const ROWS = 25;
/** Transactions whose events are shown. The proof of each needs its whole block. */
const LATEST = 5;

const COLUMNS = [
  ["Contract", ({ address, number }) => html`<a href=${to("contract", address)}>Contract ${number}</a>`],
  ["Address", ({ address }) => html`<${Plain} id=${address} />`],
  ["Deployed by", ({ deployer }) => html`<${Id} page="account" id=${deployer} />`],
  ["Code", ({ code }) => html`<${Plain} id=${code} />`, "minor"],
  ["Block", ({ height }) => html`<${Height} height=${height} />`, "number minor"],
];

export function ContractsPage() {
  const { found, turns } = usePages("contract.list", {}, { cursor: "before", placeOf: ({ number }) => number, rows: ROWS });
  return html`
    <${Page} title="Contracts">
      <${Card} title="Deployed contracts" note="the newest first">
        <${Answer} of=${found}>${(contracts) => html`
          <${Table} label="Contracts" rows=${contracts} columns=${COLUMNS} keyOf=${({ number }) => number} empty="Nobody has deployed a contract yet." />
          ${turns(contracts)}
        `}<//>
      <//>
      <${Card} title="Deploy a contract" mark=${null}>
        <p>A contract is a program that the chain stores and runs. The <a class="in-text" href=${to("rules")}>rules in force</a> must include contracts.</p>
        <${Command} text="aios contract new coin" />
        <${Command} text="aios contract deploy coin 1000" />
      <//>
    <//>
  `;
}

export function ContractPage({ path: [address = ""] }) {
  const found = useRead("contract.get", { address });
  return html`<${Answer} of=${found}>${(record) => html`<${WithCode} ...${record}><${Contract} ...${record} /><//>`}<//>`;
}

function Contract({ address, number, deployer, height, code, load_gas: loadGas }) {
  const { value: account, mark } = useRead("account.get", { address }, onBlock);
  const { abi, found } = useDescribed();
  return html`
    <${Page} title=${`Contract ${number}`} id=${address}>
      <${Figures}>
        <${Figure} name="Balance" mark=${mark ?? null} value=${account ? amount(account.balance) : "–"} unit="AIOS" />
        <${Figure} name="Size" mark=${found.mark ?? null} value=${found.value?.wasm ? bytes(found.value.wasm.length / 2) : "–"} note="Of its code" />
        <${Figure} name="Load gas" value=${count(loadGas)} note="To compile its code" />
      <//>
      <${Card} title="Record">
        <${Fields} rows=${[
          ["Deployed by", html`<${Id} page="account" id=${deployer} />`],
          ["Deployed in block", html`<${Height} height=${height} />`],
          ["Code hash", html`<code>${code}</code>`],
        ]} />
      <//>
      <${Card} title="Methods and events" note="its ABI">
        <${Answer} of=${abi || !found.value ? found : {}}>${() => (abi.text === "" ? html`<p class="empty">Its code has no ABI.</p>` : html`
          <p class="note">The deployer has written this. Nobody checks that the code does what the names say.</p>
          <pre class="breaks"><code>${abi.text}</code></pre>
        `)}<//>
      <//>
      <${LatestEvents} address=${address} />
      <${History} address=${address} height=${account?.height} />
      <${Card} title="Call it" mark=${null}>
        <p>Add the method's arguments. A view changes nothing and has no fee.</p>
        <${Command} text=${`aios contract view ${number} METHOD`} />
        <${Command} text=${`aios contract call ${number} METHOD`} />
      <//>
    <//>
  `;
}

/** Each event is proven, but not that none is missing. */
function LatestEvents({ address }) {
  const found = useRead("account.history", { address, limit: LATEST }, onBlock);
  const rows = found.value?.entries.filter(({ transaction }) => transaction !== null) ?? [];
  return rows.length > 0 && html`
    <${Card} title="Events" note="of its latest transactions">
      <${Answer} of=${found}>${() => html`
        <ul class="records">${rows.map(({ transaction }) => html`<${Emitted} key=${transaction} id=${transaction} />`)}</ul>
      `}<//>
    <//>
  `;
}

function Emitted({ id }) {
  const { address } = useDescribed();
  const found = useRead("tx.get", { id });
  return html`
    <li><${Answer} of=${found}>${({ receipt }) => {
      const events = receipt?.events.filter(({ type, contract }) => type === "ContractEmitted" && contract === address) ?? [];
      return html`
        <p><${Id} page="transaction" id=${id} /><${Mark} /> ${events.length === 0 && html`<span class="note">No events</span>`}</p>
        <${Fields} rows=${events.map((event) => [html`<bdi class="breaks">${event.name}</bdi>`, html`<${CallData} record=${event} part="data" />`])} />
      `;
    }}<//></li>
  `;
}
