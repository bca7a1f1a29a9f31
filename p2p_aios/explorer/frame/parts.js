// Parts that pages share.

import { DAO_ADDRESS } from "./dao.js";
import { amount, moment, short, words } from "./format.js";
import { memberName, memberRoles, useMembers } from "./names.js";
import { Faults, Mark, Marked, Provenance } from "./provenance.js";
import { to } from "./router.js";
import { createContext, html, useContext, useEffect, useState } from "./view.js";

/** Tells the card around an answer its mark. */
const Signed = createContext(null);

/** The frame of a page: its title, what kind of thing it shows, and its sections. `hasMarks`: it shows answers. */
export const Page = ({ title, kind, id, hasMarks = true, children }) => html`
  <header class="heading">
    <div>
      ${kind && html`<p class="kind">${kind}</p>`}
      <h1>${title}</h1>
      ${id && html`<p class="whole-id"><code>${id}</code> <${Copy} text=${id} /></p>`}
    </div>
    ${hasMarks && html`<${Provenance} />`}
  </header>
  <${Faults} />
  ${children}
`;

/**
 * Its sign is that of the `Answer` inside it, else that of the one around it. Who draws a card from
 * another read gives the `mark` of this read, and null if the content needs none.
 */
export function Card({ title, note, mark, children, wide }) {
  const [inner, setInner] = useState(undefined);
  return html`
    <section class=${wide ? "card wide" : "card"}>
      ${title && html`
        <h2>
          <span>${title}<${Mark} isWhole mark=${inner === undefined ? mark : inner} /></span>
          ${note !== undefined && html`<span class="note">${note}</span>`}
        </h2>
      `}
      <${Signed.Provider} value=${setInner}>${children}<//>
    </section>
  `;
}

export const Figure = ({ name, value, unit, note, mark }) => html`
  <div class="figure">
    <dt>${name}<${Mark} mark=${mark} /></dt>
    <dd>${value}${unit && html` <small>${unit}</small>`}</dd>
    ${note && html`<dd class="note">${note}</dd>`}
  </div>
`;

export const Figures = ({ children }) => html`<dl class="figures">${children}</dl>`;

/** Names and values, one a line; `rows` are pairs. Those without a value are left out. */
export const Fields = ({ rows }) => html`
  <dl class="fields">
    ${rows.filter(([, value]) => value !== null && value !== undefined).map(([name, value]) => html`
      <div key=${name}><dt>${name}</dt><dd>${value}</dd></div>
    `)}
  </dl>
`;

/**
 * Rows under columns. A column is [title, cell(row), kinds]: "number", and "minor" for
 * what a phone leaves out. On a phone each row becomes a block, in which the titles stand
 * beside the values, unless the table `isNarrow`: then it fits as it is.
 */
export const Table = ({ columns, rows, keyOf, empty = "There are none.", label, isNarrow }) => (
  rows.length === 0
    ? html`<p class="empty">${empty}</p>`
    : html`
      <table aria-label=${label} class=${isNarrow ? "narrow" : null}>
        <thead><tr>${columns.map(([title, , kind]) => html`<th scope="col" class=${kind}>${title}</th>`)}</tr></thead>
        <tbody>
          ${rows.map((row) => html`
            <tr key=${keyOf(row)}>
              ${columns.map(([title, cell, kind]) => html`<td class=${kind} data-title=${title}>${cell(row)}</td>`)}
            </tr>
          `)}
        </tbody>
      </table>
    `
);

/** The id of something, as a link to its page. */
export function Id({ page, id }) {
  const member = useMembers().get(id);
  if (id === null || id === undefined) return "–";
  return member
    ? html`<a href=${to(page, id)} title=${`${id}, ${memberRoles(member)}. The node reports the name.`}><bdi>${memberName(member)}</bdi></a>`
    : html`<a class="id" href=${to(page, id)} title=${id}>${id === DAO_ADDRESS ? "DAO" : short(id)}</a>`;
}

/** An id that has no page. */
export const Plain = ({ id }) => html`<span class="id" title=${id}>${short(id)}</span>`;

export const Height = ({ height }) => (
  height === null ? "–" : height === 0 ? "0" : html`<a class="number" href=${to("block", height)}>${height}</a>`
);

export const Amount = ({ units, decimals }) => html`
  <span class="amount" title=${`${amount(units)} AIOS`}>${amount(units, decimals)} <small>AIOS</small></span>
`;

/** Words of a stranger. Their direction of writing cannot turn the text around them. */
export const Quote = ({ text }) => html`<q class="breaks"><bdi>${text}</bdi></q>`;

export const Moment = ({ ms }) => html`<time>${moment(ms)}</time>`;

const GOOD = new Set(["ok", "settled", "finalized", "voting", "ready", "accepted", "live"]);
const BAD = new Set(["voided", "refunded", "void", "down", "silenced"]);

/** A state in one word, with a colour for whether it is good. */
export const State = ({ name, kind }) => html`
  <span class=${`state ${kind ?? (GOOD.has(name) ? "good" : BAD.has(name) ? "bad" : "")}`}>${words(name)}</span>
`;

export function Copy({ text }) {
  const [isCopied, setCopied] = useState(false);
  // Browsers lend the clipboard to https and to this machine only.
  if (navigator.clipboard === undefined) return null;
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1_500);
  };
  return html`<button class="copy" onClick=${copy}>${isCopied ? "Copied" : "Copy"}</button>`;
}

/** A command of the `aios` program, to copy: this page never holds a key. */
export const Command = ({ text }) => html`
  <p class="command">
    <code>${text.split(" ").map((word) => html`<span>${word}</span> `)}</code> <${Copy} text=${text} />
  </p>
`;

/** What a read found, once it is there; until then, or instead, what is the matter. */
export function Answer({ of, children }) {
  const sign = useContext(Signed);
  const mark = of.mark ?? null;
  useEffect(() => sign?.(mark), [mark]);
  if (of.value !== undefined) {
    // The node says that there is none, which is wrong.
    if (of.value === null) return html`<${Faults} />`;
    return html`
      <${Marked.Provider} value=${mark}><${Signed.Provider} value=${null}>${children(of.value)}<//><//>
    `;
  }
  if (of.fault === undefined) return html`<p class="empty" role="status">Loading</p>`;
  return html`<p class="fault" role="alert">${of.fault.message} <code>${of.fault.code}</code></p>`;
}
