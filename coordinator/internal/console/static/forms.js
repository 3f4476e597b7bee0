// Form controls, and the dialog that confirms a change.
import { fill, h } from "./dom.js";
import { busy, failure } from "./widgets.js";

/** @import { Attributes, Child } from "./dom.js" */
/** @import { Context } from "./api.js" */

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
export const field = (label, control, hint) => h("label", { class: "field" }, h("span", {}, label), control, hint && h("small", {}, hint));

/**
 * @param {string} name
 * @param {Attributes} attributes
 */
export const input = (name, attributes = {}) => h("input", { name, autocomplete: "off", spellcheck: "false", ...attributes });

/**
 * @param {string} name
 * @param {Array<string | [string, string]>} options Values, or values with labels.
 * @param {string | null | undefined} selected
 */
export function select(name, options, selected) {
  return h("select", { name }, options.map((option) => {
    const [value, label] = typeof option === "string" ? [option, option] : option;
    return h("option", { value, selected: value === selected }, label);
  }));
}

/**
 * @param {string} name
 * @param {string} label
 * @param {boolean} checked
 */
export const checkbox = (name, label, checked = false) => h("label", { class: "check" }, h("input", { type: "checkbox", name, checked }), label);

/**
 * @param {HTMLFormElement} form
 * @returns {Record<string, string>}
 */
export const values = (form) => Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, typeof value === "string" ? value.trim() : ""]));

/**
 * A button for a change. It is disabled, with the reason, if the user cannot change anything.
 * @param {Context} context
 * @param {string} label
 * @param {Attributes} attributes
 */
export const change = (context, label, attributes) => h("button", { type: "button", disabled: context.locked !== "", title: context.locked || undefined, ...attributes }, label);

/**
 * Runs a request and shows its progress and then its result or error. A second call is ignored while one runs.
 * @param {HTMLElement} output
 * @param {string} progress
 * @param {() => Promise<Child | void>} work
 */
export async function run(output, progress, work) {
  if (output.ariaBusy === "true") return;
  output.ariaBusy = "true";
  fill(output, busy(progress));
  try {
    fill(output, (await work()) ?? null);
  } catch (error) {
    fill(output, failure(error));
  } finally {
    output.ariaBusy = "false";
  }
}

/**
 * A form whose submit handler receives its values and the name of the pressed button.
 * @param {(values: Record<string, string>, button: string) => void} submitted
 * @param {Child[]} content
 */
export function form(submitted, ...content) {
  const element = h("form", { class: "stack" }, ...content);
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    submitted(values(element), event.submitter?.getAttribute("name") ?? "");
  });
  return element;
}

/**
 * A field in which the user must type a region's name.
 * @param {string} region
 */
export function typedConfirmation(region) {
  const control = input("confirm_region", { required: true });
  control.addEventListener("input", () => control.setCustomValidity(control.value.trim() === region ? "" : `Type ${region} to confirm.`));
  return field(`Type “${region}” to confirm`, control);
}

export const reasonField = () => field("Reason for the audit", input("reason", { required: true, maxlength: 400, placeholder: "Ticket or incident" }));

/**
 * Opens a modal dialog. It stays open to show the result, unless submitted returns nothing.
 * @param {string} title
 * @param {Child} content
 * @param {Attributes[]} buttons Each has a label. The Enter key presses the first.
 * @param {(values: Record<string, string>, button: string) => Promise<Child | void>} submitted
 */
export function dialog(title, content, buttons, submitted) {
  const output = h("div", { class: "stack", "aria-live": "polite" });
  const element = h("dialog", { "aria-label": title, close: () => element.remove() });
  const submit = (/** @type {Record<string, string>} */ data, /** @type {string} */ button) => run(output, "Working…", async () => (await submitted(data, button)) ?? element.close());
  element.append(form(submit, h("h2", {}, title), content, output, h("div", { class: "actions" },
    buttons.map(({ label, ...attributes }) => h("button", attributes, String(label))), h("button", { type: "button", click: () => element.close() }, "Close"))));
  document.body.append(element);
  element.showModal();
}
