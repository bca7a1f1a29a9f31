// Channels: the names under which the DAO promotes models, each with its gate.

import { allMillionths } from "../../frame/format.js";
import { Card, Fields, Id } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { LIMITS } from "../fairness/report.js";

export const Channels = ({ channels }) => html`
  <${Card} title="Channels" note="names for promoted models">
    ${channels.length === 0 && html`<p class="empty">The DAO has not opened a channel yet.</p>`}
    <ul class="records worded">${channels.map((channel) => html`<li key=${channel.name}><${Channel} ...${channel} /></li>`)}</ul>
  <//>
`;

function Channel({ name, gate, promoted }) {
  const [model = null, ...earlier] = promoted.toReversed();
  return html`
    <h3><${ChannelName} name=${name} /></h3>
    <${Fields} rows=${[
      ["Promoted", html`<p><${ModelName} number=${model} /></p>`],
      ["Rollbacks go to", model && html`<p>${earlier.map((number) => html`<${ModelName} key=${number} number=${number} />, then `)}no model</p>`],
      ["Gate", html`<p><${Gate} ...${gate} /></p>`],
    ]} />
  `;
}

export const ChannelName = ({ name }) => html`<code>dao/${name}</code>`;

/** Anybody can give a model any name, so the number comes first. */
export const ModelName = ({ number }) => (number === null ? "no model" : html`<${NamedModel} number=${number} />`);

function NamedModel({ number }) {
  const { value: record } = useRead("model.get", { number });
  return html`<a href=${to("model", number)}>model ${number}${record && ` (${record.name}@${record.version})`}</a>`;
}

export function Gate({ standard, limits, policies }) {
  const set = LIMITS.filter(([field]) => limits[field] !== null);
  const terms = set.map(([field, title]) => `${title.replace(/^\w(?=\w)/, (first) => first.toLowerCase())}\u00a0≤\u00a0${allMillionths(limits[field])}`);
  return html`
    <a href=${to("standard", standard)}>standard ${standard}</a> with ${terms.join(", ")}
    ${policies.map((address) => html`, policy <${Id} page="contract" id=${address} />`)}
  `;
}

/** For the page of a model. Nothing, if no channel has it. */
export function Promotions({ number }) {
  const { value: dao, mark } = useRead("gov.status", {}, onBlock);
  const channels = dao?.channels.filter(({ promoted }) => promoted.includes(number)) ?? [];
  return channels.length > 0 && html`
    <${Card} title="Promotions" mark=${mark}>
      <div class="sentences worded">${channels.map(({ name, promoted }) => html`
        <p key=${name}>
          <a href=${to("dao")}>The DAO</a> ${promoted.at(-1) === number
            ? html`has promoted it: it is the model of <${ChannelName} name=${name} />.`
            : html`has replaced it in <${ChannelName} name=${name} />. Rollbacks can bring it back.`}
        </p>
      `)}</div>
    <//>
  `;
}
