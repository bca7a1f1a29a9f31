// What others may do with a dataset, in words: `p2p_aios/types/datasets.py`.

import { count, words } from "../../frame/format.js";
import { Id } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

const TERMS = {
  no_restriction: ["Any use", "Everybody may use it for any purpose."],
  research: ["Research", "It may be used for research that is not commercial."],
  health_research: ["Health research", "It may be used for research about health that is not commercial."],
  non_commercial: ["not commercial", "Nobody may use it commercially."],
  publication_required: ["results are published", "Whoever uses it must publish the results."],
  collaboration_required: ["with the owner", "Whoever uses it must work together with the owner."],
  ethics_approval_required: ["ethics approval", "An ethics committee must have approved the use."],
  return_to_owner: ["results go to the owner", "The owner must get the results."],
};

/** For a table. */
export const briefTerms = ({ codes, users }) => (
  [...codes.map((code) => TERMS[code]?.[0] ?? words(code)), ...(users === null ? [] : ["some accounts only"])].join(", ")
);

export const Terms = ({ terms: { codes, users, until } }) => html`
  <ul class="sentences">
    ${codes.map((code) => html`<li key=${code}>${TERMS[code]?.[1] ?? words(code)}</li>`)}
    ${until !== null && html`<li>A use can begin until epoch ${count(until)}.</li>`}
    ${users !== null && (users.length === 0
      ? html`<li>Only the owner may use it.</li>`
      : html`<li>Only these accounts may use it: <ul class="flat">${users.map((each) => html`<li key=${each}><${Id} page="account" id=${each} /></li>`)}</ul></li>`)}
  </ul>
`;
