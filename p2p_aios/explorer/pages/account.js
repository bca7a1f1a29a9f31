// One account: its money, and what else its address stands for.

import { DAO_ADDRESS } from "../frame/dao.js";
import { amount, count, leaves, moment } from "../frame/format.js";
import { memberName, memberRoles, useMembers } from "../frame/names.js";
import { Answer, Card, Command, Fields, Figure, Figures, Id, Page, Table } from "../frame/parts.js";
import { guaranteeText, spentText } from "../frame/privacy.js";
import { REPORTED } from "../frame/provenance.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { Value } from "../frame/values.js";
import { html } from "../frame/view.js";
import { Contribution } from "./contribution.js";
import { VotingPower } from "./dao/votes.js";
import { fileColumns } from "./data/files.js";
import { History } from "./history.js";
import { taskColumns } from "./learning/learning.js";

const FILES_MAX = 25;

export function AccountPage({ path: [address = ""] }) {
  const found = useRead("account.get", { address }, onBlock);
  return html`<${Answer} of=${found}>${(account) => html`<${Account} account=${account} />`}<//>`;
}

function Account({ account: { address, balance, nonce, next_nonce: next, height } }) {
  const member = useMembers().get(address);
  const kind = member ? `${memberName(member)}: ${memberRoles(member)}` : "Account";
  return html`
    <${Page} kind=${address === DAO_ADDRESS ? "Account of the DAO" : kind} title=${html`${amount(balance)} <small>AIOS</small>`} id=${address}>
      <${Figures}>
        <${Figure} name="Final transactions" value=${count(nonce)} note="Sent by this account" />
        <${Figure} name="Waiting" mark=${REPORTED} value=${count(next - nonce)} note="In the mempool of this node" />
      <//>
      <${Roles} address=${address} />
      <${Contribution} address=${address} />
      <${VotingPower} address=${address} />
      <${Files} owner=${address} />
      <${History} address=${address} height=${height} />
      <${Card} title="Send coins to this account" mark=${null}><${Command} text=${`aios tx send ${address} 1`} /><//>
    <//>
  `;
}

/** What the account has stored on the network. */
function Files({ owner }) {
  const { value: deals = [], mark } = useRead("storage.deals", { owner, limit: FILES_MAX }, onBlock);
  return deals.length > 0 && html`
    <${Card} title="Files" note=${deals.length === FILES_MAX && `${FILES_MAX} of them`} mark=${mark}>
      <${Table} label="Files" rows=${deals} columns=${fileColumns} keyOf=${(each) => each.id} />
    <//>
  `;
}

/** The card of contributions shows the influence. */
const withoutShare = ({ influence_share: _, ...validator }) => validator;

/** Contract, validator, worker, submitter of tasks: found in the lists that the node keeps. */
function Roles({ address }) {
  const { value: validators = [], mark } = useRead("validator.list");
  const { value: workers = [], mark: workersMark } = useRead("worker.list");
  const { value: learning = [], mark: learningMark } = useRead("learn.list");
  const { value: provider, mark: providerMark } = useRead("storage.provider", { address });
  const { value: contract, mark: contractMark } = useRead("contract.get", { address });
  const { value: budget, mark: budgetMark } = useRead("learn.budget", { worker: address });
  const { value: site, mark: siteMark } = useRead("study.tables", { address });
  const tasks = learning.filter((each) => each.submitter === address);
  const validator = validators.find((each) => each.address === address);
  const owned = validators.filter((each) => each.owner === address);
  const worker = workers.find((each) => each.address === address);
  return html`
    <div class="grid">
      ${address === DAO_ADDRESS && html`
        <${Card} title="DAO" mark=${null}>
          <p>Nobody has a key for this account. <a class="in-text" href=${to("dao")}>The DAO</a> calls contracts from it, and moves its coins to the treasury at the end of each epoch.</p>
        <//>
      `}
      ${contract && html`
        <${Card} title="Contract" mark=${contractMark}>
          <p>Nobody has a key for this account. Only <a class="in-text" href=${to("contract", address)}>contract ${contract.number}</a> can spend its coins.</p>
        <//>
      `}
      ${validator && html`<${Card} title="Validator" mark=${mark}><${Value} value=${withoutShare(validator)} /><//>`}
      ${worker && html`<${Card} title="Worker" note=${html`<a href=${to("worker", address)}>Its work and earnings</a>`} mark=${workersMark}><${Value} value=${worker} /><//>`}
      ${site && html`
        <${Card} title="Site" mark=${siteMark}>
          <${Fields} rows=${[
            ["Approval", site.presence.needs_approval ? "Needed" : "Not needed"],
            ["Last seen", moment(site.presence.seen_ms)],
            ...site.description.tables.map((each) => [`Table ${each.name}`, each.columns.join(", ") || "Columns not listed"]),
          ]} />
        <//>
      `}
      ${budget && html`
        <${Card} title="Privacy budget" mark=${budgetMark}>
          <${Fields} rows=${[["Spent", spentText(budget)], ["Limit", budget.limit ? guaranteeText(budget.limit) : "None"]]} />
          <p class="note">For all its updates together. The worker states and enforces its own limit.</p>
        <//>
      `}
      ${provider && html`
        <${Card} title="Storage provider" mark=${providerMark}>
          <${Fields} rows=${[
            ["Room in use", `${leaves(provider.used)} of ${leaves(provider.room)}`],
            ["Files", html`<a href=${to("provider", address)}>What it stores</a>`],
          ]} />
        <//>
      `}
      ${owned.length > 0 && html`
        <${Card} title="Receives the rewards of" mark=${mark}>
          <ul class="flat">${owned.map((each) => html`<li key=${each.address}><${Id} page="account" id=${each.address} /></li>`)}</ul>
        <//>
      `}
    </div>
    ${tasks.length > 0 && html`
      <${Card} title="Learning tasks" note="running and recent" mark=${learningMark}>
        <${Table} label="Learning tasks" rows=${tasks} columns=${taskColumns} keyOf=${(each) => each.id} />
      <//>
    `}
  `;
}
