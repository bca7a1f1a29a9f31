// A form for each skill of each agent, made from its JSON Schema. All that is shown is text.

const main = document.querySelector("main");
let apiKey = "";
let lists = 0;

function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.flat().filter((child) => child || child === 0));
  return element;
}

async function call(path, body) {
  const headers = apiKey ? { authorization: `Bearer ${apiKey}` } : {};
  const sent = body ? { method: "POST", body: JSON.stringify(body) } : {};
  const response = await fetch(path, { headers, ...sent });
  if (response.ok) return response;
  throw Object.assign(new Error((await response.json()).error.message), { status: response.status });
}

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", part; !(part = await reader.read()).done; ) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop();
    for (const line of lines) if (line) yield JSON.parse(line.slice("data: ".length));
  }
}

function field(name, schema) {
  const choices = (schema.enum ?? schema.examples ?? []).flat().filter((choice) => choice !== null);
  if (schema.type === "array") return make("label", {}, name, make("textarea", { name, placeholder: choices.join(", ") }));
  const list = `choices-${lists++}`;
  const input = make("input", { name, list, autocomplete: "off", placeholder: schema.default ?? "" });
  return make("label", {}, name, input, make("datalist", { id: list }, choices.map((value) => make("option", { value }))));
}

function valueOf(text, schema) {
  if (schema.type === "array") {
    return text.split(/[,\n]/).map((part) => part.trim()).filter(Boolean).map((part) => valueOf(part, schema.items));
  }
  if (!text.trim()) return null;
  const isNumber = [schema.type].flat().some((type) => type === "number" || type === "integer");
  return isNumber && Number.isFinite(Number(text)) ? Number(text) : text;
}

function table(caption, rows) {
  if (!rows?.length) return null;
  const lines = rows.map(([name, ...cells]) => make("tr", {}, make("th", { scope: "row" }, name), make("td", {}, cells)));
  return make("table", {}, make("caption", {}, caption), make("tbody", {}, lines));
}

const chance = (name, p) => [name, make("meter", { value: p, "aria-label": name }), `${(100 * p).toFixed(1)} %`];
const gap = (value) => value?.toFixed(3) ?? "unknown";

function headline(output) {
  if (output.abstained) return "No decision: the model is too unsure.";
  if (output.embedding) return `${output.embedding.slice(0, 6).map((n) => n.toFixed(4)).join(", ")}, … (${output.embedding.length} numbers)`;
  return output.text ?? output.decision;
}

function shown({ output, fairness, receipt }) {
  const text = JSON.stringify(receipt, null, 1);
  const href = `data:application/json,${encodeURIComponent(text)}`;
  return [
    make("p", { class: "result" }, headline(output)),
    output.unknown_values?.length > 0 && make("p", { class: "fault" }, `The model has not learned the value of ${output.unknown_values.join(", ")}.`),
    output.truncated && make("p", { class: "fault" }, "The model has read only the beginning of the text."),
    table("Probabilities", output.classes?.map((own) => chance(own.class, own.probability))),
    table("Recommended", output.items?.map((own) => chance(own.item, own.probability))),
    table("What each feature adds", output.reasons?.map((own) => [own.feature, own.effect.toLocaleString("en", { signDisplay: "always", maximumSignificantDigits: 3 })])),
    table("The model's gaps between groups", fairness?.gaps.map((own) => [own.column, `parity ${gap(own.parity_difference)}, errors ${gap(own.error_difference)}`])),
    make("details", {}, make("summary", {}, "Receipt"), make("pre", {}, text)),
    make("p", { class: "note" }, make("a", { href, download: "answer.json" }, "Save the receipt"), " and check it: ", make("code", {}, "aios verify answer answer.json")),
  ].filter(Boolean);
}

function skillForm(agent, skill, { description, input }) {
  const isText = ["chat", "classify", "embed"].includes(skill);
  const entries = isText ? [] : Object.entries(input.properties);
  const fields = isText ? [make("label", {}, "text", make("textarea", { name: "text", required: "" }))] : entries.map(([name, schema]) => field(name, schema));
  const answer = make("div", { class: "answer", "aria-live": "polite" });
  const button = make("button", {}, "Ask");
  const form = make("form", { "data-skill": skill }, make("h3", {}, description), make("div", { class: "fields" }, fields), button, answer);
  // Not `form.addEventListener`: a field with that name would hide it.
  EventTarget.prototype.addEventListener.call(form, "submit", async (event) => {
    event.preventDefault();
    const values = new FormData(form);
    const asked = isText ? { message: values.get("text") } : { arguments: Object.fromEntries(entries.map(([name, schema]) => [name, valueOf(values.get(name), schema)])) };
    const growing = make("p", { class: "result" });
    answer.replaceChildren(growing);
    button.disabled = true;
    try {
      for await (const told of events(await call(`agents/${agent.name}`, { skill, stream: true, ...asked }))) {
        if (told.error) throw new Error(told.error.message);
        if (told.receipt) answer.replaceChildren(...shown(told));
        else growing.append(told.piece);
      }
    } catch (error) {
      answer.replaceChildren(make("p", { class: "fault" }, error.message));
    }
    button.disabled = false;
  });
  return form;
}

function agentSection(agent) {
  const coins = (units) => `${Number(units) / 1e8} AIOS`;
  const terms = agent.agent ? `Agent ${agent.agent}, with a bond of ${coins(agent.bond)}.` : "Not registered.";
  const paid = agent.price !== "0" && make("p", {}, `A call costs ${coins(agent.price)}. This page cannot pay: use `, make("code", {}, "aios agent ask"), ".");
  const forms = Object.entries(agent.skills).map(([skill, own]) => skillForm(agent, skill, own));
  const about = make("p", { class: "note" }, `Model ${agent.model ?? agent.weights}. ${terms}`);
  return make("section", { "data-agent": agent.name }, make("h2", {}, agent.name), about, paid, forms);
}

function keyForm(why) {
  const input = make("input", { type: "password", autocomplete: "off", required: "", pattern: "[!-~]+" });
  const form = make("form", {}, make("p", {}, why), make("label", {}, "API key", input), make("button", {}, "Open"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    apiKey = input.value;
    open();
  });
  return make("section", {}, form);
}

async function open() {
  try {
    main.replaceChildren(...(await (await call("agents")).json()).agents.map(agentSection));
  } catch (error) {
    const why = apiKey ? "The hub does not know this key." : "This hub needs an API key.";
    main.replaceChildren(error.status === 401 ? keyForm(why) : make("p", { class: "fault" }, error.message));
  }
}

open();
