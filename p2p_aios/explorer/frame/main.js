// The frame around all pages: navigation, search, and whether the page is live.

import { useBlocks } from "./chain.js";
import { useChecking } from "./checking.js";
import { short } from "./format.js";
import { useIsOpen, useRead, useRemoval } from "./reading.js";
import { go, to, usePath } from "./router.js";
import { html, render, useEffect, useRef, useState } from "./view.js";

import { AccountPage } from "../pages/account.js";
import { AgentPage, AgentsPage, DisputePage } from "../pages/agents/agents.js";
import { BatchPage } from "../pages/jobs/batch.js";
import { BlockPage } from "../pages/block.js";
import { BlocksPage } from "../pages/blocks.js";
import { ChecksPage } from "../pages/checks.js";
import { ContractPage, ContractsPage } from "../pages/contracts.js";
import { DaoPage } from "../pages/dao/dao.js";
import { DataPage } from "../pages/data/data.js";
import { DatasetPage } from "../pages/data/dataset.js";
import { EpochPage } from "../pages/epoch.js";
import { FilePage } from "../pages/data/file.js";
import { JobPage } from "../pages/jobs/job.js";
import { TrainingPage } from "../pages/jobs/training.js";
import { LearningPage } from "../pages/learning/learning.js";
import { ModelPage, ModelsPage } from "../pages/learning/models.js";
import { NodePage } from "../pages/node.js";
import { OverviewPage } from "../pages/overview.js";
import { ProposalPage } from "../pages/dao/proposal.js";
import { ProviderPage } from "../pages/data/provider.js";
import { ReadPage, ReadsPage } from "../pages/reads.js";
import { ReceiptPage } from "../pages/agents/receipt.js";
import { RoundPage } from "../pages/learning/round.js";
import { RulesPage } from "../pages/rules.js";
import { SearchPage } from "../pages/search.js";
import { StandardPage, StandardsPage } from "../pages/fairness/standards.js";
import { StoragePage } from "../pages/data/storage.js";
import { StudiesPage, StudyPage } from "../pages/studies.js";
import { SupplyPage } from "../pages/supply.js";
import { TaskPage } from "../pages/learning/task.js";
import { TransactionPage } from "../pages/transaction.js";
import { ValidatorsPage } from "../pages/validators.js";
import { VerdictPage } from "../pages/fairness/verdicts.js";
import { WorkPage } from "../pages/jobs/work.js";
import { WorkerPage } from "../pages/jobs/worker.js";
import { Answer, Page } from "./parts.js";

/** By the first part of the address: [component, the entry of the navigation it belongs to]. */
const PAGES = {
  overview: [OverviewPage, "overview"],
  blocks: [BlocksPage, "blocks"],
  block: [BlockPage, "blocks"],
  transaction: [TransactionPage, "blocks"],
  account: [AccountPage, ""],
  learning: [LearningPage, "learning"],
  task: [TaskPage, "learning"],
  round: [RoundPage, "learning"],
  models: [ModelsPage, "models"],
  model: [ModelPage, "models"],
  studies: [StudiesPage, "studies"],
  study: [StudyPage, "studies"],
  agents: [AgentsPage, "agents"],
  agent: [AgentPage, "agents"],
  dispute: [DisputePage, "agents"],
  receipt: [ReceiptPage, "agents"],
  standards: [StandardsPage, "standards"],
  standard: [StandardPage, "standards"],
  verdict: [VerdictPage, "standards"],
  contracts: [ContractsPage, "contracts"],
  contract: [ContractPage, "contracts"],
  dao: [DaoPage, "dao"],
  proposal: [ProposalPage, "dao"],
  work: [WorkPage, "work"],
  job: [JobPage, "work"],
  training: [TrainingPage, "work"],
  batch: [BatchPage, "work"],
  worker: [WorkerPage, "work"],
  data: [DataPage, "data"],
  dataset: [DatasetPage, "data"],
  storage: [StoragePage, "storage"],
  file: [FilePage, "storage"],
  provider: [ProviderPage, "storage"],
  validators: [ValidatorsPage, "validators"],
  epoch: [EpochPage, "epoch"],
  supply: [SupplyPage, "supply"],
  rules: [RulesPage, "rules"],
  node: [NodePage, "node"],
  reads: [ReadsPage, "reads"],
  read: [ReadPage, "reads"],
  checks: [ChecksPage, ""],
  search: [SearchPage, ""],
};
const NAVIGATION = [
  ["overview", "Overview"], ["blocks", "Blocks"], ["learning", "Learning"], ["models", "Models"], ["studies", "Studies"],
  ["agents", "Agents"], ["standards", "Fairness"], ["contracts", "Contracts"], ["dao", "DAO"], ["work", "Jobs and workers"],
  ["data", "Data"], ["storage", "Storage"], ["validators", "Validators"], ["epoch", "Epochs"],
  ["supply", "Supply"], ["rules", "Rules"], ["node", "This node"], ["reads", "All reads"],
];
const THEMES = ["auto", "light", "dark"];

function Frame() {
  const [name = "overview", ...rest] = usePath();
  const [Component, entry] = Object.hasOwn(PAGES, name) ? PAGES[name] : [NoPage, ""];
  const address = [name, ...rest].join("/");
  const removal = useRemoval();
  const isFirst = useRef(true);
  useEffect(() => {
    scrollTo(0, 0);
    // Whoever moves by keyboard or listens continues in the new page, not at the old link.
    if (!isFirst.current) document.getElementById("main").focus({ preventScroll: true });
    isFirst.current = false;
    // On a phone the navigation is wider than the screen.
    showCurrent(document.querySelector("nav [aria-current]"));
    const title = document.querySelector("main h1")?.textContent;
    document.title = title ? `${title} · AIOS` : "AIOS explorer";
  }, [address]);
  return html`
    <a class="skip" href="#main" onClick=${skip}>Skip to the content</a>
    <${Side} entry=${entry} />
    <div class="column">
      <${Top} />
      <main id="main" tabindex="-1">
        ${removal ? html`<${Removed} fault=${removal} />` : html`<${Component} key=${address} path=${rest} />`}
      </main>
    </div>
  `;
}

/** On a phone, the menu is wider than the screen. `scrollIntoView` would also move the place from which
 * the Tab key continues. */
function showCurrent(link) {
  const menu = link?.closest("nav");
  if (menu) menu.scrollLeft = link.offsetLeft - (menu.clientWidth - link.offsetWidth) / 2;
}

function skip(event) {
  // The address names the page; it must not change.
  event.preventDefault();
  document.getElementById("main").focus();
}

const NoPage = () => html`
  <${Page} title="There is no such page" hasMarks=${false}><p><a href=${to()}>Go to the overview</a></p><//>
`;

const Removed = ({ fault }) => html`
  <${Page} title="You are no longer a member" hasMarks=${false}>
    <${Answer} of=${{ fault }} />
    <p>To read again, ask a founder for a new invitation.</p>
  <//>
`;

function Side({ entry }) {
  const { value: status } = useRead("node.status");
  return html`
    <header class="side">
      <a class="brand" href=${to()}><img src="explorer/icon.svg" alt="" width="28" height="28" /> AIOS</a>
      <nav aria-label="Pages">
        ${NAVIGATION.map(([name, title]) => html`
          <a key=${name} href=${to(name)} aria-current=${entry === name ? "page" : null}>${title}</a>
        `)}
      </nav>
      ${status && html`
        <dl class="chain">
          <dt>Network</dt><dd>${status.network}</dd>
          <dt>Chain id</dt><dd class="id" title=${status.chain_id}>${short(status.chain_id)}</dd>
          <${Server} />
        </dl>
      `}
    </header>
  `;
}

/** A node could change the page that checks it: so the reader must know where the page is from. */
function Server() {
  const { opened } = useChecking();
  return opened && html`
    <dt>Page served by</dt>
    <dd><a href=${to("checks")}>${opened.served.local ? "your installation" : "the node it checks"}</a></dd>
  `;
}

function Top() {
  const search = (event) => {
    event.preventDefault();
    const text = new FormData(event.target).get("text").trim();
    if (text !== "") go("search", text);
  };
  return html`
    <section class="top" aria-label="Search and connection">
      <form role="search" onSubmit=${search}>
        <input name="text" type="search" autocomplete="off" spellcheck=${false} maxlength="200"
          aria-label="Search" placeholder="Height, id, address, member, model or agent" />
      </form>
      <${Live} />
      <${Theme} />
    </section>
  `;
}

function Live() {
  const isOpen = useIsOpen();
  const closed = useRemoval() ? "Removed" : "Connecting";
  const height = useBlocks().at(-1)?.header.height;
  return html`
    <span class=${isOpen ? "live on" : "live"} role="status" aria-live="off">
      ${isOpen ? html`Live${height !== undefined && html`<span class="number"> ${height}</span>`}` : closed}
    </span>
  `;
}

function Theme() {
  const [theme, setTheme] = useState(() => localStorage.getItem("theme") ?? THEMES[0]);
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const next = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
  return html`
    <button class="theme" onClick=${() => setTheme(next)} title=${`Change to ${next}`}>
      Theme: ${theme}
    </button>
  `;
}

addEventListener("keydown", (event) => {
  const isTyping = event.target.closest?.("input, textarea, select");
  if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  document.querySelector("input[type=search]").focus();
});

render(html`<${Frame} />`, document.body);
