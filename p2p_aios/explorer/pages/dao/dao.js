// The DAO: its treasury, its proposals, and the channels and parameters that it governs.

import { DAO_ADDRESS, parameterText, powerText } from "../../frame/dao.js";
import { amount, count } from "../../frame/format.js";
import { usePages } from "../../frame/paging.js";
import { Answer, Card, Command, Figure, Figures, Id, Page, Quote, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { Channels } from "./channels.js";
import { ProposalState } from "./timeline.js";

const PAGES = { cursor: "before", placeOf: ({ number }) => number, rows: 10 };

export function DaoPage() {
  const found = useRead("gov.status", {}, onBlock);
  if (found.fault?.code === "unknown_dao") {
    return html`
      <${Page} title="DAO">
        <p>This chain has no DAO. Its <a class="in-text" href=${to("rules")}>rules in force</a> do not include the chapter <code>governance</code>.</p>
      <//>
    `;
  }
  return html`<${Answer} of=${found}>${(dao) => html`<${Dao} ...${dao} />`}<//>`;
}

const Dao = ({ treasury, proposals, channels, parameters }) => html`
  <${Page} title="DAO" id=${DAO_ADDRESS}>
    <${Figures}>
      <${Figure} name="Treasury" value=${amount(treasury, 2)} unit="AIOS" note="Only a proposal can spend it" />
      <${Figure} name="Proposals" value=${count(proposals)} note="Accounts vote with their influence" />
    <//>
    <${Proposals} />
    <${Channels} channels=${channels} />
    <${Card} title="Parameters">
      <${Table} isNarrow label="Parameters" rows=${parameters} keyOf=${({ name }) => name}
        columns=${parameters.some(({ coming }) => coming !== null) ? [...PARAMETERS, COMING] : PARAMETERS} />
    <//>
    <${Card} title="Make a proposal" mark=${null}>
      <p>A proposer needs the share of all influence that <code>threshold</code> names. A dry run sends nothing.</p>
      <${Command} text="aios gov propose 'Cheaper rounds' --set work_price=0.00005 --dry-run" />
    <//>
  <//>
`;

const PARAMETERS = [
  ["Parameter", ({ name }) => html`<code>${name}</code>`],
  ["Value", ({ name, value }) => parameterText(name, value), "number"],
];
const COMING = ["Next epoch", ({ name, coming }) => coming !== null && html`<strong>${parameterText(name, coming)}</strong>`, "number"];

function Proposals() {
  const { found, isFirst, turns } = usePages("gov.proposals", {}, PAGES);
  return html`
    <${Card} title="Proposals" note="the newest first">
      <${Answer} of=${found}>${(proposals) => html`
        <${Table} label="Proposals" rows=${proposals} columns=${PROPOSALS} keyOf=${({ number }) => number}
          empty=${isFirst ? "Nobody has made a proposal yet." : "There is nothing older."} />
        ${turns(proposals)}
      `}<//>
    <//>
  `;
}

const PROPOSALS = [
  ["Proposal", ({ number }) => html`<a class="unbroken" href=${to("proposal", number)}>Proposal ${number}</a>`],
  ["Title", ({ title }) => html`<${Quote} text=${title} />`],
  ["Proposer", ({ proposer }) => html`<${Id} page="account" id=${proposer} />`, "minor"],
  ["State", ({ state }) => html`<${ProposalState} state=${state} />`],
  ["Yes", ({ yes }) => powerText(yes), "number unbroken"],
  ["No", ({ no }) => powerText(no), "number unbroken"],
];
