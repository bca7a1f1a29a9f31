// How this page checks the node, where its trust begins, and what to compare.

import { useChecking } from "../frame/checking.js";
import { count, moment } from "../frame/format.js";
import { Card, Command, Fields, Page } from "../frame/parts.js";
import { Mark } from "../frame/provenance.js";
import { html } from "../frame/view.js";

/** With the path prefix of a reverse proxy. */
const NODE_URL = new URL(".", location).href.slice(0, -1);

const ORIGINS = {
  link: "The committee in the link with which you opened this page.",
  genesis: "The founders of the chain. If the chain id is right, so are they.",
  first: "The committee that the node named at your first visit. A checkpoint from a node that you trust is safer.",
};

const LEGEND = [
  [{ state: "proven" }, "The committee signed it, and this page checked the proof."],
  [{ state: "proven", except: ["some fields"] }, "Proven, but for some fields. The sign tells which, if you point at it."],
  [{ state: "reported" }, "Only the node says so. Not everything is on the chain."],
  [{ state: "wrong" }, "The node contradicts what the committee signed."],
];

export function ChecksPage() {
  const { phase, why, opened } = useChecking();
  return html`
    <${Page} title="Checks" hasMarks=${false}>
      <${Card} title="What the signs mean" mark=${null}>
        <ul class="legend">
          ${LEGEND.map(([mark, text]) => html`<li key=${text}><${Mark} isWhole mark=${mark} /> ${text}</li>`)}
        </ul>
      <//>
      ${phase === "loading" && html`<p class="empty">The checks are being loaded.</p>`}
      ${phase === "impossible" && html`<p class="fault">This page cannot check the node: ${why}.</p>`}
      ${opened && html`<${Opened} opened=${opened} />`}
    <//>
  `;
}

const Opened = ({ opened: { checker: { light }, served, former, forget } }) => html`
  <div class="grid">
    <${Card} title="Compare the chain id" mark=${null}>
      <p class="whole-id"><code>${light.first.chain_id}</code></p>
      <p>Compare it with what somebody you trust sees:</p>
      <${Command} text="aios node status" />
      ${former && html`<p class="note">At your last visit, another chain was here: <code>${former}</code></p>`}
    <//>
    <${Card} title="Where trust begins" mark=${null}>
      <p>${ORIGINS[light.first.origin]}</p>
      <${Fields} rows=${[
        ["First trusted committee", `Epoch ${count(light.first.committee.epoch)}`],
        ["Trusted since", moment(light.first.timestamp_ms)],
        ["Followed to", `Epoch ${count(light.trusted.committee.epoch)}`],
      ]} />
      <${Forget} forget=${forget} />
    <//>
  </div>
  <${Card} title="Who serves this page" mark=${null}>
    ${served.local
      ? html`<p>Your own installation. The node <code>${served.node}</code> cannot change the page.</p>`
      : html`<p>The node that it checks, so its signs prove little. This command serves it from your own installation:</p>
        <${Command} text=${`aios explorer --rpc ${NODE_URL}`} />`}
  <//>
`;

function Forget({ forget }) {
  const begin = () => {
    forget();
    location.reload();
  };
  return html`<button onClick=${begin}>Forget it and begin anew</button>`;
}
