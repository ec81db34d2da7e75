// The page Flow: from each exchange to its queues, and from those to their consumers in all databases.
//
// No database knows who sends to an exchange.  Equal names are taken for those of one broker.

import { h } from "./dom.js";
import { liveForAll } from "./live.js";
import { deadCount } from "./now.js";
import { exact, number } from "./text.js";
import { card, empty, note, toneOf } from "./widgets.js";

/**
 * @import { Database, Reader } from "./api.js"
 * @import { Place } from "./app.js"
 * @import { Content } from "./dom.js"
 * @import { Tone } from "./widgets.js"
 * @typedef {Rows["consumers"] & { db: Database }} Consumer
 * @typedef {Rows["bindings"]} Binding
 */

// The limit of the statement bindings.
const MAX_BINDINGS = 1000;

/**
 * @param {string} name
 * @param {string} about
 * @param {Tone} tone
 */
function node(name, about, tone = "plain") {
  return h(`div.node.${tone}`, h("strong", name), h("p", about));
}

/**
 * A node, and what it leads to.
 * @param {HTMLElement} from
 * @param {{ label?: string, to: Content }[]} branches
 */
function tree(from, branches) {
  const items = branches.map(({ label, to }) => h("li", h("span.edge", h("span", label)), to));
  return h("div.tree", from, items.length > 0 && h("ul", items));
}

/** @param {Consumer} consumer */
function consumerNode(consumer) {
  const { db, name, state, problem, is_endpoint } = consumer;
  const dead = deadCount(consumer);
  const about = [
    `${is_endpoint ? "endpoint" : "consumer"} in ${db.name}`,
    state,
    dead ? `dead letters: ${dead}` : problem !== null && "has a problem",
  ];
  return node(name, about.filter(Boolean).join(" · "), dead || problem !== null ? "bad" : toneOf(state));
}

/**
 * @param {string} queue
 * @param {Consumer[]} consumers  Those of this queue.
 */
function queueTree(queue, consumers) {
  const waiting = consumers.find((consumer) => consumer.waiting !== null)?.waiting;
  const about =
    consumers.length === 0 ? "queue · no consumer in these databases" : `queue · ${number(waiting ?? null)} waiting`;
  return tree(
    node(exact(queue), about),
    consumers.map((consumer) => ({ to: consumerNode(consumer) })),
  );
}

/** @param {Binding[]} bindings  Those between one exchange and one target. */
function edgeLabel(bindings) {
  const labels = bindings.map(({ routing_key, state }) =>
    state === "applied" ? routing_key : `${routing_key} (${state})`,
  );
  return [...new Set(labels)].join(", ");
}

/**
 * @param {Binding[]} bindings
 * @param {Consumer[]} consumers
 */
function trees(bindings, consumers) {
  const byQueue = Map.groupBy(consumers, ({ queue }) => queue);
  const toQueue = (/** @type {string} */ queue) => queueTree(queue, byQueue.get(queue) ?? []);
  const branches = (/** @type {Binding[]} */ ofExchange, /** @type {boolean} */ leadsToQueue) => {
    const ofKind = ofExchange.filter(({ is_queue }) => is_queue === leadsToQueue);
    return [...Map.groupBy(ofKind, ({ target }) => target)].map(([target, toTarget]) => ({
      label: edgeLabel(toTarget),
      to: leadsToQueue ? toQueue(target) : node(exact(target), "exchange"),
    }));
  };
  const bound = new Set(bindings.filter(({ is_queue }) => is_queue).map(({ target }) => target));
  const unbound = [...byQueue.keys()].filter((queue) => !bound.has(queue)).map((queue) => ({ to: toQueue(queue) }));
  return [
    [...Map.groupBy(bindings, ({ exchange }) => exchange)].map(([exchange, ofExchange]) =>
      tree(node(exact(exchange), "exchange"), [...branches(ofExchange, true), ...branches(ofExchange, false)]),
    ),
    unbound.length > 0 && tree(node("Other queues", "these databases bind none of them"), unbound),
  ];
}

/** @param {Place} place */
export function flowPage({ asked }) {
  const ask = async (/** @type {Reader} */ reader) => ({
    bindings: await reader.rows("bindings"),
    consumers: await reader.rows("consumers"),
  });
  const flow = liveForAll(asked, ask, (answers) => {
    const bindings = answers.flatMap(({ value }) => value.bindings);
    const consumers = answers.flatMap(({ db, value }) => value.consumers.map((consumer) => ({ ...consumer, db })));
    const cut = answers.filter(({ value }) => value.bindings.length > MAX_BINDINGS);
    return card(
      ["Flow", h("span.muted", "as these databases declare it, with equal names taken for one broker's")],
      answers.flatMap(({ calls }) => calls),
      bindings.length + consumers.length > 0
        ? h("div.flow", trees(bindings, consumers))
        : empty("Nothing is declared."),
      cut.map(({ db }) => note(`${db.name} has more than these ${number(MAX_BINDINGS)} bindings.`)),
    );
  });
  return [h("h1.unseen", "Flow"), flow];
}
