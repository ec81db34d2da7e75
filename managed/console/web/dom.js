// Every node of the pages is made here, and text only ever becomes a text node.

import { visible } from "./text.js";

/**
 * @typedef {Node | string | null | undefined | false | ContentList} Content  What is not a node or text is left out.
 * @typedef {Content[]} ContentList
 */

/**
 * @param {Content} content
 * @returns {(Node | string)[]}
 */
function flatten(content) {
  if (Array.isArray(content)) return content.flatMap(flatten);
  if (typeof content === "string") return content === "" ? [] : [visible(content)];
  return content ? [content] : [];
}

/**
 * Replaces the children of a node.
 * @param {Element} node
 * @param {Content[]} content
 */
export function fill(node, ...content) {
  node.replaceChildren(...flatten(content));
}

/**
 * Makes an element, as in h("td.number", "12").
 * @param {string} selector  A tag and its classes.
 * @param {Content[]} content
 */
export function h(selector, ...content) {
  const [tag = "div", ...classes] = selector.split(".");
  const node = document.createElement(tag);
  node.classList.add(...classes);
  fill(node, content);
  return node;
}

/**
 * Makes an element and sets its properties, as in element("a", { href: "#now" }, "Now").
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} properties
 * @param {Content[]} content
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, properties, ...content) {
  const node = document.createElement(tag);
  fill(node, content);
  return Object.assign(node, properties);
}

/**
 * A part of index.html.
 * @param {string} id
 */
export function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}
