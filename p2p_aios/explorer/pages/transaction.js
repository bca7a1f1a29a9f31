// One transaction, and what became of it.

import { WithContract, WithModule } from "../frame/call_data.js";
import { count, words } from "../frame/format.js";
import { Amount, Answer, Card, Fields, Height, Id, Page, Plain, State } from "../frame/parts.js";
import { onBlock, useRead } from "../frame/reading.js";
import { Events, Value } from "../frame/values.js";
import { html, useEffect, useState } from "../frame/view.js";

export function TransactionPage({ path: [id = ""] }) {
  // A transaction that waits becomes final while somebody looks.
  const found = useRead("tx.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${(status) => html`<${Transaction} status=${status} />`}<//>`;
}

function Transaction({ status: { id, state, transaction, height, receipt, replaced_by: replacedBy } }) {
  const { body } = transaction;
  return html`
    <${Page} kind="Transaction" title=${words(body.action.type)} id=${id}>
      <div class="grid">
        <${Card} title="Result">
          <${Fields} rows=${[
            ["State", html`<${State} name=${state} />`],
            ["Block", height !== null && html`<${Height} height=${height} />`],
            ["Result", receipt && html`<${State} name=${receipt.code} kind=${receipt.code === "ok" ? "good" : "bad"} />`],
            ["Fee", html`<${Amount} units=${receipt?.fee ?? body.fee} />`],
            ["Replaced by", replacedBy && html`<${Id} page="transaction" id=${replacedBy} />`],
          ].filter(([, value]) => value !== false)} />
        <//>
        <${Card} title="Sender">
          <${Fields} rows=${[
            ["Account", html`<${Sender} publicKey=${body.sender} />`],
            ["Public key", html`<${Plain} id=${body.sender} />`],
            ["Number", count(body.nonce)],
            ["Last block that may hold it", count(body.expires)],
          ]} />
        <//>
      </div>
      <${WithAbi} action=${body.action} receipt=${receipt}>
        <${Card} title="Action"><${Value} value=${body.action} /><//>
        ${receipt && html`<${Card} title="What it did"><${Events} events=${receipt.events} /><//>`}
      <//>
    <//>
  `;
}

/** Explains the bytes of the first contract that the action calls or deploys. Those of others stay hex. */
function WithAbi({ action, receipt, children }) {
  const calls = [action, ...action.changes ?? [], ...receipt?.events.map(({ call }) => call) ?? []];
  const called = calls.find((each) => each?.contract && each.method);
  if (called) return html`<${WithContract} address=${called.contract}>${children}<//>`;
  if (action.type !== "DeployContract") return children;
  const address = receipt?.events.find(({ type }) => type === "ContractDeployed")?.contract;
  return html`<${WithModule} address=${address} wasm=${action.code}>${children}<//>`;
}

/** The account of a public key. A transaction names only the key. */
function Sender({ publicKey }) {
  const [address, setAddress] = useState(null);
  useEffect(() => {
    let isOver = false;
    import("../proof/codec.js").then(({ addressOf, formatAddress, hexToBytes }) => {
      if (!isOver) setAddress(formatAddress(addressOf(hexToBytes(publicKey))));
    });
    return () => {
      isOver = true;
    };
  }, [publicKey]);
  return html`<${Id} page="account" id=${address} />`;
}
