// The derived columns of a study in words. The chain has each as a list of steps in postfix order.

/** By operator. `{0}` stands for its first operand. Any other operator is a function of one. */
const PHRASES = new Map(Object.entries({
  "+": "{0} plus {1}",
  "-": "{0} minus {1}",
  "*": "{0} times {1}",
  "/": "{0} divided by {1}",
  "^": "{0} to the power of {1}",
  "%%": "the remainder of {0} divided by {1}",
  "%/%": "{0} divided by {1}, rounded down",
  "<": "{0} is below {1}",
  "<=": "{0} is at most {1}",
  ">": "{0} is above {1}",
  ">=": "{0} is at least {1}",
  "==": "{0} is {1}",
  "!=": "{0} is not {1}",
  "and": "{0} and {1}",
  "or": "{0} or {1}",
  "not": "not {0}",
  "negate": "minus {0}",
  "is.na": "{0} is missing",
  "pmin": "the lesser of {0} and {1}",
  "pmax": "the greater of {0} and {1}",
  "coalesce": "{0}, or {1} where that is missing",
  "ifelse": "{1} if {0}, otherwise {2}",
}));

const quoted = (text) => JSON.stringify(text);
const named = (name) => (/^[\p{L}_][\p{L}\d_.]*$/u.test(name) ? name : `\`${name}\``);

/** Splits `spec.cohort` into a line for each derived column, the accepted findings, and the rest. It can be any text. */
export function readCohort(text) {
  try {
    const { derived = [], labels = [], accepted = [], ...rest } = JSON.parse(text);
    if (!derived.length && !labels.length && !accepted.length) return { condition: text, lines: [] };
    const lines = [
      ...derived.map(({ name, steps }) => `${named(name)}: ${saySteps(steps)}`),
      ...labels.map((label) => `${named(label.column)} has the label ${quoted(label.text)}`),
    ];
    return { condition: rest.terms.length ? JSON.stringify(rest) : "", lines, accepted: accepted.join(", ") };
  } catch {
    return { condition: text, lines: [] };
  }
}

function saySteps(steps) {
  const stack = [];
  const take = (count) => {
    if (stack.length < count) throw new Error("a step lacks its operands");
    return stack.splice(-count);
  };
  for (const [operator, ...values] of steps) {
    const phrase = PHRASES.get(operator);
    if (operator === "column") stack.push(named(values[0]));
    else if (operator === "number") stack.push(String(values[0]));
    else if (operator === "text") stack.push(quoted(values[0]));
    else if (operator === "NA") stack.push("missing");
    else if (phrase) {
      const operands = take(phrase.match(/{\d}/g).length);
      stack.push(`(${phrase.replace(/{(\d)}/g, (_, place) => operands[place])})`);
    } else stack.push(`(${sayFunction(operator, ...take(1), values)})`);
  }
  if (stack.length !== 1) throw new Error("the steps form no expression");
  return steps.length > 1 ? stack[0].slice(1, -1) : stack[0];
}

function sayFunction(operator, operand, values) {
  switch (operator) {
    case "in":
      return `${operand} is one of ${values.map(quoted).join(", ")}`;
    case "round":
      return `${operand} rounded to ${values[0]} decimals`;
    case "cut": {
      const breaks = values.slice(2, 2 + Math.floor(values.length / 2));
      return `${operand} in bands between ${breaks.join(", ")}, each with its ${values[0] === "1" ? "upper" : "lower"} end`;
    }
    case "factor":
    case "fct_collapse": {
      const levels = values.flatMap((old, place) => (place % 2 ? [] : `${quoted(old)} as ${quoted(values[place + 1])}`));
      return [`${operand} in categories`, ...levels].join(", ");
    }
    default:
      return `${operator} of ${operand}`;
  }
}
