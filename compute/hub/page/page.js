// A form for each skill of each agent, made from its JSON Schema. All that is shown is text.

const FILE_MIB_MAX = 24;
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
  // A proxy in front of the hub may answer with anything.
  const told = await response.json().catch(() => null);
  throw Object.assign(new Error(told?.error?.message ?? `The hub answers with status ${response.status}.`), { status: response.status });
}

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", part; !(part = await reader.read()).done; ) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop();
    for (const line of lines) if (line) yield JSON.parse(line.slice("data: ".length));
  }
}

const isNested = (schema) => schema.type === "array" && (schema.items.type ?? "array") === "array";

function field(name, schema) {
  const choices = (schema.enum ?? schema.examples ?? []).flat().filter((choice) => choice !== null);
  if (isNested(schema)) return make("label", {}, `${name}, as JSON`, make("textarea", { name, placeholder: schema.description ?? "" }));
  if (schema.type === "array") return make("label", {}, `${name}, separated by commas`, make("textarea", { name, placeholder: choices.join(", ") || (schema.description ?? "") }));
  const list = `choices-${lists++}`;
  const input = make("input", { name, list, autocomplete: "off", placeholder: schema.default ?? schema.description ?? "" });
  return make("label", {}, name, input, make("datalist", { id: list }, choices.map((value) => make("option", { value }))));
}

const textField = (name) => make("label", {}, name, make("textarea", { name, required: "" }));

/** The hub says what is wrong with a text. */
function jsonOrText(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

const shortened = (text) => (text.length > 200 ? `${text.slice(0, 200)} … (the receipt has all)` : text);

function valueOf(text, schema) {
  if (isNested(schema) || schema.type === "boolean") return jsonOrText(text);
  if (schema.type === "array") {
    const parts = text.trim().split(/,\n?|\n/).map((part) => part.trim());
    const hasGaps = [schema.items.type].flat().includes("null") && parts.length === schema.maxItems;
    return parts.filter((part) => part || hasGaps).map((part) => valueOf(part, schema.items));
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

/** Rounding must not make a model seem certain. */
function percent(probability) {
  const rounded = (100 * probability).toFixed(1);
  return `${{ "100.0": ">99.9", "0.0": "<0.1" }[rounded] ?? rounded} %`;
}

const chance = (name, p) => [name, make("progress", { value: p, "aria-hidden": true }), percent(p)];
const digits = (value, options) => value.toLocaleString("en", { maximumSignificantDigits: 6, ...options });
const effect = (value, isProbability) => (
  isProbability ? `${digits(100 * value, { signDisplay: "always", maximumSignificantDigits: 3 })} points` : digits(value, { signDisplay: "always" })
);
const gap = (value) => value?.toFixed(3) ?? "unknown";

function headline(output) {
  if (output.abstained) return "No decision: the model is too unsure.";
  if ("score" in output) return `Score: ${digits(output.score)}`;
  if (output.embedding) return `${output.embedding.slice(0, 6).map((n) => n.toFixed(4)).join(", ")}, … (${output.embedding.length} numbers)`;
  return typeof output.decision === "number" ? digits(output.decision) : output.text ?? output.decision;
}

const PROBLEMS = { out_of_range: "far from what the model has learned. Is the unit right?", missing: "missing, and counts as the average." };

/** In base64. With them, a receipt can be checked without a node and without the model's folder. */
async function proofsOf(agent) {
  if (!agent.has_proofs) return undefined;
  const bytes = new Uint8Array(await (await call(`agents/${agent.name}/proofs`)).arrayBuffer());
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** The result of a tool can be wrong, and so can the arguments that the model has given it. */
function stepRow({ receipt, result, answer }) {
  const [called] = receipt.output.tool_calls;
  const source = answer ? "With the receipt of that agent." : "Taken on trust: no receipt proves this result.";
  return [`${called.name} ${called.arguments}`, result, make("p", { class: "note" }, source)];
}

/** It saves the whole answer, so that `aios verify answer` covers all that is shown. */
function shown(answer, agent) {
  const { output, fairness, odd_values: odd = [], receipt } = answer;
  if (JSON.stringify(output) !== JSON.stringify(receipt.output)) throw new Error("The answer differs from its receipt.");
  const text = JSON.stringify(receipt, null, 1);
  const href = `data:application/json,${encodeURIComponent(JSON.stringify({ ...answer, receipt: { ...receipt, proofs: agent.proofs } }, null, 1))}`;
  return [
    output.reasoning_content && make("details", {}, make("summary", {}, "Thought"), make("pre", {}, output.reasoning_content)),
    headline(output) !== undefined && make("p", { class: "result" }, headline(output)),
    agent.image && seen(receipt.input.pixels, agent.image.side),
    output.items?.length === 0 && make("p", {}, "No other item is left."),
    output.unknown_values?.length > 0 && make("p", { class: "fault" }, `The model has not learned the value of ${output.unknown_values.join(", ")}.`),
    ...odd.map(({ feature, problem }) => make("p", { class: "fault" }, `The value of ${feature} is ${PROBLEMS[problem]}`)),
    (output.truncated || output.is_cut) && make("p", { class: "fault" }, "The model has read only the beginning of the text."),
    output.finish_reason === "length" && make("p", { class: "fault" }, "The answer was cut off at its limit of tokens."),
    table("Calls of tools, and their results", receipt.steps?.map(stepRow)),
    table("Probabilities", output.classes?.map((own) => chance(own.class, own.probability))),
    table("Outputs", Object.entries(output.outputs ?? {}).map(([name, value]) => [name, shortened(JSON.stringify(value, null, 1).replace(/\s+/g, " "))])),
    table("Scores", Object.entries(output.scores ?? {}).map(([name, value]) => [name, String(value)])),
    table("Recommended", output.items?.map((own) => chance(own.item, own.probability))),
    table(`What each feature adds to the ${!output.classes ? "number" : output.abstained ? "highest probability" : "probability of the decision"}`, output.reasons?.map((own) => [own.feature, effect(own.effect, "classes" in output)])),
    table("The model's gaps between groups", fairness?.gaps.map((own) => [own.column, `parity ${gap(own.parity_difference)}, errors ${gap(own.error_difference)}`])),
    make("details", {}, make("summary", {}, "Receipt"), make("pre", {}, text)),
    make("p", { class: "note" }, "This page checks no signature. ", make("a", { href, download: "answer.json" }, "Save the answer with its receipt"), " and check it: ", make("code", {}, "aios verify answer answer.json", agent.base && (agent.base.parameters ? " --recompute" : " --model FILE")), agent.base ? "." : ", or in the explorer of its chain."),
  ].filter(Boolean);
}

/** The pixels that the agent has signed. */
function seen(pixels, side) {
  const canvas = make("canvas", { width: side, height: side, role: "img", "aria-label": "The resized image" });
  const [bytes, image] = [atob(pixels), new ImageData(side, side)];
  image.data.set(image.data.map((_, at) => (at % 4 === 3 ? 255 : bytes.charCodeAt(at - (at >> 2)))));
  canvas.getContext("2d").putImageData(image, 0, 0);
  return make("figure", {}, canvas, make("figcaption", { class: "note" }, `What the model has seen: ${side} × ${side} pixels.`));
}

const dataUrlOf = (file) => new Promise((resolve, reject) => {
  if (file.size > FILE_MIB_MAX << 20) throw new Error(`The file has more than ${FILE_MIB_MAX} MiB.`);
  const reader = Object.assign(new FileReader(), { onload: () => resolve(reader.result), onerror: () => reject(reader.error) });
  reader.readAsDataURL(file);
});

function skillForm(agent, skill, { description, input }) {
  const isText = ["chat", "classify", "complete", "embed"].includes(skill);
  const entries = isText || agent.image ? [] : Object.entries(input.properties);
  const fields = isText ? [textField("text")] : entries.map(([name, schema]) => (skill === "rerank" ? textField(name) : field(name, schema)));
  if (agent.image) fields.push(make("label", {}, "image: JPEG, PNG, TIFF, WebP, BMP or PPM", make("input", { name: "image", type: "file", accept: "image/jpeg,image/png,image/tiff,image/webp,image/bmp,.ppm,.pgm,.pbm,.pnm", required: "" })));
  const answer = make("div", { class: "answer", "aria-live": "polite" });
  const button = make("button", {}, "Ask");
  const form = make("form", { "data-skill": skill }, make("h3", {}, description), make("div", { class: "fields" }, fields), button, answer);
  // Not `form.addEventListener`: a field with that name would hide it.
  EventTarget.prototype.addEventListener.call(form, "submit", async (event) => {
    event.preventDefault();
    if (button.ariaDisabled === "true") return;
    const values = new FormData(form);
    const asked = isText ? { message: values.get("text") } : { arguments: Object.fromEntries(entries.map(([name, schema]) => [name, valueOf(values.get(name), schema)])) };
    const growing = make("p", { class: "result" });
    const thought = make("p", { class: "note" });
    answer.replaceChildren(growing);
    // A button that is `disabled` loses the focus of the keyboard.
    button.ariaDisabled = "true";
    try {
      if (agent.image) asked.arguments.image = await dataUrlOf(values.get("image"));
      agent.proofs ??= await proofsOf(agent);
      for await (const told of events(await call(`agents/${agent.name}`, { skill, stream: true, ...asked }))) {
        if (told.error) throw new Error(told.error.message);
        if (told.receipt) answer.replaceChildren(...shown(told, agent));
        else if (told.reasoning_content) {
          thought.append(told.reasoning_content);
          growing.before(thought);
        } else growing.append(told.piece);
      }
      if (growing.isConnected) throw new Error("The answer broke off before its receipt.");
    } catch (error) {
      answer.replaceChildren(make("p", { class: "fault" }, error.message));
    }
    button.ariaDisabled = "false";
  });
  return form;
}

function addresses({ name }) {
  const at = (path) => new URL(path, location.href).href;
  const rows = [["OpenAI: base URL", at("v1")], ["OpenAI: model", name], ["MCP", at("mcp")], ["A2A", at(`a2a/${name}/`)]];
  return table("Addresses for clients", rows.map(([client, address]) => [client, make("code", {}, address)]));
}

function agentSection(agent) {
  const coins = (units) => `${(Number(units) / 1e8).toLocaleString("en", { maximumFractionDigits: 8 })} AIOS`;
  const terms = agent.agent ? `Agent ${agent.agent}, with a bond of ${coins(agent.bond)}.` : "Not registered.";
  const paid = agent.price !== "0" && make("p", {}, `A call costs ${coins(agent.price)}. This page cannot pay: use `, make("code", {}, "aios agent ask"), ".");
  const forms = Object.entries(agent.skills).map(([skill, own]) => (paid ? make("p", {}, own.description) : skillForm(agent, skill, own)));
  const about = make("p", { class: "note" }, `Model ${agent.model || agent.base?.name || agent.base?.id || agent.weights}. ${terms}`, agent.uses_tools && " It uses tools, which may get what you ask.");
  return make("section", { "data-agent": agent.name }, make("h2", {}, agent.name), about, forms, paid, addresses(agent));
}

function keyForm(why) {
  const input = make("input", { name: "key", type: "password", autocomplete: "off", required: "", pattern: "[!-~]+" });
  const form = make("form", {}, make("p", { role: "status" }, why), make("label", {}, "API key", input), make("button", {}, "Open"));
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
    main.querySelector("input")?.focus();
  }
}

open();
