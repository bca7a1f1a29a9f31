// Every read that the node offers, made from its own description: new chapters appear by themselves.

import { words } from "../frame/format.js";
import { Answer, Card, Page, Table } from "../frame/parts.js";
import { useRead } from "../frame/reading.js";
import { go, to } from "../frame/router.js";
import { Value } from "../frame/values.js";
import { html } from "../frame/view.js";

/** Answers later than a person waits, or with the description itself. */
const UNSUITED = new Set(["tx.wait", "rpc.discover"]);

const readsOf = (description) => description.methods.filter((each) => (
  !each["x-needs-token"] && !each["x-websocket-only"] && !UNSUITED.has(each.name)
));

export function ReadsPage() {
  const found = useRead("rpc.discover");
  return html`
    <${Page} title="All reads" hasMarks=${false}>
      <${Answer} of=${found}>${(description) => html`
        <${Card}><${Table} isNarrow label="Reads" rows=${readsOf(description)} columns=${COLUMNS} keyOf=${(each) => each.name} /><//>
      `}<//>
    <//>
  `;
}

/** Names of parameters stand between backticks. */
const Summary = ({ text }) => (
  text.split("`").map((part, index) => (index % 2 === 1 ? html`<code>${part}</code>` : part))
);

const COLUMNS = [
  ["Read", ({ name }) => html`<a href=${to("read", name)}><code>${name.split(/(?<=\.)/).map((part) => html`${part}<wbr />`)}</code></a>`],
  ["Answer", ({ summary }) => html`<${Summary} text=${summary} />`],
];

/** `#/read/NAME` asks for parameters; `#/read/NAME/{"id":…}` shows the answer. */
export function ReadPage({ path: [name, given] }) {
  const found = useRead("rpc.discover");
  return html`<${Answer} of=${found}>${(description) => {
    const method = readsOf(description).find((each) => each.name === name);
    if (method === undefined) return html`<${Page} title="There is no such read" />`;
    const isReady = given !== undefined || method.params.every((each) => !each.required);
    return html`
      <${Page} kind="Read" title=${name}>
        <p><${Summary} text=${method.summary} /></p>
        ${method.params.length > 0 && html`
          <${Card} title="Parameters" mark=${null}><${Form} method=${method} given=${parse(given)} /><//>
        `}
        ${isReady && html`<${Result} name=${name} params=${parse(given)} />`}
      <//>
    `;
  }}<//>`;
}

function Form({ method, given }) {
  const ask = (event) => {
    event.preventDefault();
    const fields = [...new FormData(event.target)].filter(([, text]) => text.trim() !== "");
    go("read", method.name, JSON.stringify(Object.fromEntries(
      fields.map(([name, text]) => [name, valueOf(text.trim())]),
    )));
  };
  return html`
    <form class="parameters" onSubmit=${ask}>
      ${method.params.map(({ name, required }) => html`
        <label key=${name}>${words(name)}${required ? "" : html` <small>optional</small>`}
          <input name=${name} required=${required} autocomplete="off" spellcheck=${false} value=${textOf(given[name])} />
        </label>
      `)}
      <button>Read</button>
    </form>
  `;
}

const Result = ({ name, params }) => html`
  <${Card} title="Answer"><${Answer} of=${useRead(name, params)}>${(value) => html`<${Value} value=${value} />`}<//><//>
`;

function parse(given) {
  try {
    return JSON.parse(given ?? "{}") ?? {};
  } catch {
    return {};
  }
}

/** Numbers, true and false as such; ids that consist of digits alone stay text. */
function valueOf(text) {
  if (text === "true" || text === "false") return text === "true";
  return /^\d{1,15}$/.test(text) ? Number(text) : text;
}

const textOf = (value) => (value === undefined ? "" : String(value));
