// The page Flow: from each exchange to its queues, and from those to their consumers in all databases.
//
// No database knows who sends to an exchange.  Equal names are taken for those of one broker, so one database can
// declare the exchange whose type decides what the bindings of another mean.

import { h } from "./dom.js";
import { liveForAll } from "./live.js";
import { deadCount } from "./now.js";
import { clock, dateOf, exact, number, plural } from "./text.js";
import { card, empty, note, toneOf } from "./widgets.js";

/**
 * @import { Database, Reader } from "./api.js"
 * @import { Place } from "./app.js"
 * @import { Content } from "./dom.js"
 * @import { Tone } from "./widgets.js"
 * @typedef {Rows["consumers"] & { db: Database }} Consumer
 * @typedef {Rows["topology"]} Declaration
 * @typedef {{ labels?: string[], isMissing?: boolean, to: Content }} Branch
 */

// The limit of the statement topology.
const MAX_DECLARATIONS = 3000;
const EVERY_MESSAGE = "every message";
const BUILT_IN_TYPES = new Map([
  ["amq.direct", "direct"],
  ["amq.fanout", "fanout"],
  ["amq.headers", "headers"],
  ["amq.match", "headers"],
  ["amq.topic", "topic"],
]);

// ---- what a binding lets through ----

/**
 * @param {Declaration} binding
 * @returns {[string, string][]}  The name of each, and its value as JSON text.
 */
function argumentsOf(binding) {
  return JSON.parse(binding.arguments ?? "[]");
}

/** @param {[string, string]} argument */
function equation([name, value]) {
  return `${exact(name)} = ${value}`;
}

/** @param {Declaration} binding */
function keyRule({ routing_key }) {
  return routing_key ? exact(routing_key) : "an empty routing key";
}

/**
 * A headers exchange ignores the routing key, and usually the arguments that begin with "x-".
 * @param {Declaration} binding
 */
function headersRule(binding) {
  const match = binding.x_match ?? "all";
  const compared = argumentsOf(binding).filter(
    ([name]) => name !== "x-match" && (!name.startsWith("x-") || match.endsWith("-with-x")),
  );
  const needsAll = !match.startsWith("any");
  if (compared.length === 0) return needsAll ? EVERY_MESSAGE : "no message";
  return compared.map(equation).join(needsAll ? " and " : " or ");
}

/** @param {Declaration} binding */
function unknownRule(binding) {
  return [`routing key ${exact(binding.routing_key ?? "")}`, ...argumentsOf(binding).map(equation)].join(", ");
}

/** @type {Map<string | undefined, { about: string, rule: (binding: Declaration) => string }>} */
const TYPES = new Map([
  ["direct", { about: "matches the whole routing key", rule: keyRule }],
  ["topic", { about: "* is one word, # any number", rule: keyRule }],
  ["fanout", { about: "ignores the routing key", rule: () => EVERY_MESSAGE }],
  ["headers", { about: "matches the headers", rule: headersRule }],
  [
    "x-consistent-hash",
    { about: "one binding gets each message", rule: ({ routing_key }) => `a share of weight ${routing_key}` },
  ],
]);

// ---- the picture ----

/**
 * @param {string} name
 * @param {(string | false | null | undefined)[]} lines
 * @param {Tone} tone
 */
function node(name, lines, tone = "plain") {
  return h(
    `div.node.${tone}`,
    h("strong", name),
    lines.map((line) => line && h("p", line)),
  );
}

/**
 * A node, and what it leads to.
 * @param {HTMLElement} from
 * @param {Branch[]} branches
 */
function tree(from, branches) {
  const items = branches.map(({ labels = [], isMissing, to }) => {
    const lines = labels.map((label) => h("p", label));
    return h("li", h(isMissing ? "div.edge.missing" : "div.edge", h("div", lines)), to);
  });
  return h("div.tree", from, items.length > 0 && h("ul", items));
}

/**
 * @param {Consumer} consumer
 * @param {string} queue
 */
function consumerNode(consumer, queue) {
  const { db, name, state, problem, is_endpoint } = consumer;
  const dead = deadCount(consumer);
  const lines = [
    `${is_endpoint ? "endpoint" : "consumer"} in ${db.name} · ${state}`,
    dead ? `dead letters: ${dead}` : problem !== null && "has a problem",
    queue !== consumer.queue && `empties this queue, and then moves to ${exact(consumer.queue)}`,
  ];
  return node(exact(name), lines, dead || problem !== null ? "bad" : toneOf(state));
}

/** @param {Rows["queues"] | undefined} count */
function waiting(count) {
  if (!count) return "not counted";
  return `${number(count.messages)} waiting${count.is_old ? ` at ${clock(dateOf(count.checked_at))}` : ""}`;
}

/** @param {Declaration | undefined} declaration */
function unlessApplied(declaration) {
  if (!declaration || declaration.state === "applied") return null;
  return declaration.state === "refused" ? "the broker has refused this declaration" : "not yet declared in the broker";
}

/**
 * Of several declarations of one name, the broker has the one that it has accepted.
 * @param {Declaration[]} declarations
 * @param {string} kind
 */
function byName(declarations, kind) {
  const groups = Map.groupBy(
    declarations.filter((declaration) => declaration.kind === kind),
    ({ name }) => name,
  );
  return new Map([...groups].map(([name, all]) => [name, all.find(({ state }) => state === "applied") ?? all[0]]));
}

/** What all databases have answered, as trees. */
class Picture {
  #exchanges;
  #queues;
  #bindings;
  #counts;
  #readers;

  /**
   * @param {Declaration[]} declarations
   * @param {Rows["queues"][]} counts
   * @param {Consumer[]} consumers
   */
  constructor(declarations, counts, consumers) {
    const readings = consumers.flatMap((consumer) =>
      [consumer.queue, ...JSON.parse(consumer.moving_from ?? "[]")].map((queue) => ({ queue, consumer })),
    );
    const oldestFirst = counts.toSorted((a, b) => dateOf(a.checked_at).getTime() - dateOf(b.checked_at).getTime());
    this.#exchanges = byName(declarations, "exchange");
    this.#queues = byName(declarations, "queue");
    this.#bindings = Map.groupBy(
      declarations.filter(({ kind }) => kind === "binding"),
      ({ exchange }) => exchange ?? "",
    );
    this.#counts = new Map(oldestFirst.map((count) => [count.name, count]));
    this.#readers = Map.groupBy(readings, ({ queue }) => queue);
  }

  /** @param {string} exchange */
  #typeOf(exchange) {
    return this.#exchanges.get(exchange)?.type ?? BUILT_IN_TYPES.get(exchange);
  }

  /** @param {string} exchange */
  #kindOf(exchange) {
    const type = this.#typeOf(exchange);
    return type ? `${type} exchange` : "exchange of unknown type";
  }

  /**
   * An exchange at the end of a line.
   * @param {string} name
   */
  #furtherExchange(name) {
    const hasTree = this.#exchanges.has(name) || this.#bindings.has(name);
    return node(exact(name), [this.#kindOf(name), hasTree ? "see its own tree" : "not declared in these databases"]);
  }

  /** @param {string} name */
  #queueTree(name) {
    const [declared, count] = [this.#queues.get(name), this.#counts.get(name)];
    const consumers = (this.#readers.get(name) ?? []).map(({ consumer }) => consumer);
    const isStream = declared?.type === "stream" || consumers.some(({ is_reader }) => is_reader);
    const subscribers = count && !count.is_old && Number(count.consumers) > 0 && count.consumers;
    const lines = [
      isStream ? "stream" : `queue · ${waiting(count)}`,
      consumers.length === 0 && "no consumer in these databases",
      consumers.length === 0 && subscribers && `${plural(subscribers, "subscriber")} elsewhere`,
      consumers.length > 1 && (isStream ? "each reader gets every message" : "its consumers share the messages"),
      declared?.fallback && `the broker's dead letters go to ${exact(declared.fallback)}`,
      unlessApplied(declared),
    ];
    return tree(
      node(exact(name), lines, count?.is_old || unlessApplied(declared) ? "warn" : "plain"),
      consumers.map((consumer) => ({ to: consumerNode(consumer, name) })),
    );
  }

  /**
   * @param {string} exchange
   * @param {Declaration[]} bindings  Those to one target.
   * @returns {Branch}
   */
  #branch(exchange, bindings) {
    const rule = TYPES.get(this.#typeOf(exchange))?.rule ?? unknownRule;
    const labels = bindings.map((binding) => rule(binding) + (unlessApplied(binding) ? ` (${binding.state})` : ""));
    const { target, to_queue } = /** @type {Declaration} */ (bindings[0]);
    return {
      labels: [...new Set(labels)],
      isMissing: bindings.every(unlessApplied),
      to: to_queue ? this.#queueTree(target ?? "") : this.#furtherExchange(target ?? ""),
    };
  }

  /** @param {string} name */
  #exchangeTree(name) {
    const declared = this.#exchanges.get(name);
    const targets = Map.groupBy(this.#bindings.get(name) ?? [], ({ to_queue, target }) => `${to_queue} ${target}`);
    const branches = [...targets.values()].map((bindings) => this.#branch(name, bindings));
    const lines = [
      this.#kindOf(name),
      this.#typeOf(name) ? TYPES.get(this.#typeOf(name))?.about : "not declared in these databases",
      branches.length === 0 && "no binding in these databases",
      unlessApplied(declared),
    ];
    if (declared?.fallback) {
      branches.push({ labels: ["if no binding matches"], to: this.#furtherExchange(declared.fallback) });
    }
    return tree(
      node(exact(name), lines, branches.length === 0 || unlessApplied(declared) ? "warn" : "plain"),
      branches,
    );
  }

  get trees() {
    const exchanges = [...new Set([...this.#exchanges.keys(), ...this.#bindings.keys()])].toSorted();
    const bound = new Set([...this.#bindings.values()].flat().map(({ to_queue, target }) => to_queue && target));
    const queues = [...new Set([...this.#queues.keys(), ...this.#readers.keys()])].toSorted();
    const others = queues.filter((queue) => !bound.has(queue));
    const trees = exchanges.map((name) => this.#exchangeTree(name));
    if (others.length === 0) return trees;
    const root = node("Other queues", ["no binding in these databases", "reached by the default exchange"]);
    const branches = others.map((queue) => ({ labels: [exact(queue)], to: this.#queueTree(queue) }));
    return [...trees, tree(root, branches)];
  }
}

/** @param {Place} place */
export function flowPage({ asked }) {
  const ask = async (/** @type {Reader} */ reader) => ({
    declarations: await reader.rows("topology"),
    counts: await reader.rows("queues"),
    consumers: await reader.rows("consumers"),
  });
  const flow = liveForAll(asked, ask, (answers) => {
    const { trees } = new Picture(
      answers.flatMap(({ value }) => value.declarations),
      answers.flatMap(({ value }) => value.counts),
      answers.flatMap(({ db, value }) => value.consumers.map((consumer) => ({ ...consumer, db }))),
    );
    const cut = answers.filter(({ value }) => value.declarations.length > MAX_DECLARATIONS);
    return card(
      ["Flow", h("span.muted", "as these databases declare it, with equal names taken for one broker's")],
      answers.flatMap(({ calls }) => calls),
      trees.length > 0 ? h("div.flow", trees) : empty("Nothing is declared."),
      cut.map(({ db }) => note(`${db.name} has more than these ${number(MAX_DECLARATIONS)} declarations.`)),
    );
  });
  return [h("h1.unseen", "Flow"), flow];
}
