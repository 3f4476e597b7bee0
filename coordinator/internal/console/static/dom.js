// Builds elements. Strings always become text nodes, never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Array<Leaf | Leaf[]>} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => void)>} Attributes */

/**
 * @param {Element} element
 * @param {Child[]} children
 */
export function fill(element, ...children) {
  const present = children.flat(2).filter((child) => child !== false && child !== null && child !== undefined && child !== "");
  element.replaceChildren(...present.map((child) => (child instanceof Node ? child : String(child))));
}

/**
 * @template {Element} T
 * @param {T} element
 * @param {Attributes} attributes Functions become listeners for the event of that name.
 * @param {Child[]} children
 */
function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  fill(element, ...children);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/**
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Replaces an element's content and keeps the keyboard focus and the open details in place.
 * @param {Element} element
 * @param {Child} content
 */
export function refill(element, content) {
  const focusable = () => [...element.querySelectorAll("a[href], button, input, select, summary, [tabindex]")];
  const focused = focusable().findIndex((candidate) => candidate === document.activeElement);
  const open = [...element.querySelectorAll("details")].map((details) => details.open);
  fill(element, content);
  element.querySelectorAll("details").forEach((details, i) => (details.open = open[i] ?? details.open));
  const again = focusable()[focused];
  if (again instanceof HTMLElement) again.focus({ preventScroll: true });
}
