// One job: what was asked, who ran it, and its receipt.

import { words } from "../../frame/format.js";
import { Answer, Card, Page } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { Value } from "../../frame/values.js";
import { html } from "../../frame/view.js";

export function JobPage({ path: [id = ""] }) {
  const found = useRead("job.get", { id }, onBlock);
  return html`<${Answer} of=${found}>${({ specification, receipt, id: _, ...rest }) => html`
    <${Page} kind="Job" title=${words(specification.kind)} id=${id}>
      <div class="grid">
        <${Card} title="State"><${Value} value=${rest} /><//>
        <${Card} title="Order"><${Value} value=${specification} /><//>
      </div>
      ${receipt && html`<${Card} title="Receipt"><${Value} value=${receipt} /><//>`}
    <//>
  `}<//>`;
}
