// The bytes that go into a contract and come out of it: as named values where its ABI fits, else in hex.

import { allMillionths, bytes, count } from "./format.js";
import { Amount, Id, Plain, Quote } from "./parts.js";
import { useModule, useRead } from "./reading.js";
import { createContext, html, useContext, useMemo } from "./view.js";

const HEX_MAX = 256;
/** {address, abi, found} of the contract that a page is about. `abi` is null until it is there. */
const Described = createContext({});
export const useDescribed = () => useContext(Described);

/** Describes the contract at `address` to all that is inside it. */
export function WithContract({ address, children }) {
  const { value: record } = useRead("contract.get", { address });
  return record ? html`<${WithCode} ...${record}>${children}<//>` : children;
}

export function WithCode({ address, code, children }) {
  const found = useRead("contract.code", { code });
  return html`<${WithModule} address=${address} wasm=${found.value?.wasm} found=${found}>${children}<//>`;
}

export function WithModule({ address, wasm, found, children }) {
  const module = useModule(() => import("./abi.js"));
  const abi = useMemo(() => (module && wasm ? new module.Abi(wasm) : null), [module, wasm]);
  return html`<${Described.Provider} value=${{ address, abi, found }}>${children}<//>`;
}

/** The field `part` of an action or event. */
export function CallData({ record, part }) {
  const { address, abi } = useDescribed();
  const isDeployment = record.type === "DeployContract";
  const name = isDeployment ? "init" : record.method ?? record.name;
  const fields = (isDeployment || record.contract === address) && abi?.decode(part, name, record[part]);
  if (!fields?.length) return hex(record[part]);
  return html`
    <ul class="flat breaks" title="As the contract's own ABI describes these bytes">
      ${fields.map(({ name: field, type, values }, index) => html`
        <li key=${index}>
          <span class="muted">${field}</span> ${values.length === 0 ? "None" : values.map((each, place) => [place > 0 && ", ", (SHOWN[type] ?? count)(each)])}
        </li>
      `)}
    </ul>
  `;
}

const hex = (digits) => (digits.length > HEX_MAX ? `${bytes(digits.length / 2)} of data` : digits ? html`<code>${digits}</code>` : "–");

const SHOWN = {
  bool: (value) => (value ? "Yes" : "No"),
  amount: (units) => html`<${Amount} units=${units} />`,
  millionths: (units) => allMillionths(Number(units)),
  address: (id) => html`<${Id} page="account" id=${id} />`,
  hash: (id) => html`<${Plain} id=${id} />`,
  bytes: hex,
  text: (text) => html`<${Quote} text=${text} />`,
};
