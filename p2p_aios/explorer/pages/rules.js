// The rules that the chain follows: its chapters, their versions, and votes for others.

import { count, words } from "../frame/format.js";
import { Answer, Card, Command, Id, Page, Table } from "../frame/parts.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";

export function RulesPage() {
  const found = useRead("chapter.list", {}, onBlock);
  return html`
    <${Page} title="Rules">
      <${Answer} of=${found}>${({ active, coming, votes }) => html`
        <${Card} title="In force">
          <${Table} isNarrow label="Chapters in force" rows=${active} columns=${EDITIONS} keyOf=${({ edition }) => edition.chapter} />
          ${active.some(({ edition }) => edition.chapter === "governance") && html`
            <p>The page of <a class="in-text" href=${to("dao")}>the DAO</a> has the parameters that proposals can change.</p>
          `}
        <//>
        <${Card} title="Coming">
          <${Table} isNarrow label="Chapters to come" rows=${coming} columns=${EDITIONS} keyOf=${({ edition }) => edition.chapter}
            empty="No new rules are adopted." />
        <//>
        <${Card} title="Votes" note="more than two thirds of the weight adopt a version">
          <${Table} label="Votes" rows=${votes} columns=${VOTES} keyOf=${(each) => each.validator} empty="No validator votes for new rules." />
        <//>
      `}<//>
      <${Card} title="Vote for new rules" mark=${null}>
        <p>Validators vote with their key. They all name the same chapter, version and epoch.</p>
        <${Command} text="aios chapter adopt learning --version 2 --key validator.pem" />
      <//>
    <//>
  `;
}

const EDITIONS = [
  ["Chapter", ({ edition }) => words(edition.chapter)],
  ["Version", ({ edition }) => count(edition.version), "number"],
  ["First epoch", ({ epoch }) => count(epoch), "number"],
];

const VOTES = [
  ["Validator", ({ validator }) => html`<${Id} page="account" id=${validator} />`],
  ...EDITIONS,
];
