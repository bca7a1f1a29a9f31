// The Croissant document of a dataset. It is in the transaction that registered the dataset, so it is proven
// like this transaction. Its owner wrote it, and the chain does not check what it says.

import { textOfHex } from "../../frame/format.js";
import { useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html, useMemo } from "../../frame/view.js";

/** `{document, mark, fault}` for the record of a dataset. Both are undefined until they are there. */
export function useDocument({ transaction }) {
  const { value, mark, fault } = useRead("tx.get", { id: transaction });
  const hex = value?.transaction.body.action.metadata;
  return { document: useMemo(() => hex && parse(hex), [hex]), mark, fault };
}

/** An object, whatever the owner has sent. */
function parse(hex) {
  try {
    return Object(JSON.parse(textOfHex(hex)));
  } catch {
    return {};
  }
}

const NAME_MAX = 80;

/** A text of the document. Empty if there is another thing in its place. */
export const textIn = (document, field) => (typeof document?.[field] === "string" ? document[field] : "");

export const nameIn = (document) => textIn(document, "name").slice(0, NAME_MAX) || "Without a name";

/** The name of a dataset, as a link to its page. */
export function DatasetLink({ dataset }) {
  const { document } = useDocument(dataset);
  return html`<a class="breaks" href=${to("dataset", dataset.id)} title=${dataset.id}>${document === undefined ? "Loading" : nameIn(document)}</a>`;
}

/** The same for a dataset of which only the id is known. */
export function DatasetName({ id }) {
  const { value: dataset } = useRead("data.get", { id });
  return dataset ? html`<${DatasetLink} dataset=${dataset} />` : html`<span class="id" title=${id}>${id.slice(0, 8)}</span>`;
}
