// Overlays: dialogs, detail views and notifications.
import { h } from "./dom.js";
import { button, problem } from "./widgets.js";

const TOAST_MS = 4000;
/** The status of a change that the node applies only with its warning in `confirm`. */
const CONFIRMATION_REQUIRED = 428;

export function toast(text, tone = "") {
  const element = h(`p.toast.${tone}`, text);
  const toasts = document.getElementById("toasts");
  toasts.append(element);
  // A popover is drawn above the dialogs that were opened before it.
  toasts.popover = "manual";
  toasts.togglePopover(false);
  toasts.togglePopover(true);
  setTimeout(() => element.remove(), TOAST_MS);
}

/** Shows something until Escape or a button closes it. */
export function dialog(title, kind, ...content) {
  const element = h(`dialog.${kind}`, { "aria-label": title }, h("h2", title), content);
  element.onclose = () => element.remove();
  document.body.append(element);
  element.showModal();
  return element;
}

export function details(title, ...content) {
  const element = dialog(title, "wide", content, h("footer", button("Close", () => element.close())));
}

/** A field of a form: an input, or with `lines` a longer text, or with `options` a choice. */
export function field(label, name, { hint, lines, options, value, ...attributes } = {}) {
  const common = { name, spellcheck: "false", autocomplete: "off", ...attributes };
  const control = options ? h("select", common, options.map(([option, text]) => h("option", { value: option, selected: option === value }, text)))
    : lines ? h("textarea", { rows: lines, ...common }, value ?? "") : h("input", { value, ...common });
  return h(attributes.type === "checkbox" ? "label.check" : "label.field", h("span", label), control, hint && h("small", hint));
}

/** A warning from the node, with the checkbox that submits it as `confirm`. */
export const confirmation = (message) => h("div.stack", problem({ message }), field("I understand the consequences", "confirm", { type: "checkbox", required: true, value: message }));

/** A form whose values go to `submit`. What that throws is shown, and the form stays. */
export function form(content, buttons, submit) {
  const feedback = h("div");
  const element = h("form", content, feedback, h("footer", buttons));
  // A warning applies only to the values that caused it.
  element.oninput = (event) => feedback.contains(event.target) || feedback.replaceChildren();
  element.onsubmit = async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    try {
      await submit(Object.fromEntries(new FormData(element)));
    } catch (error) {
      feedback.replaceChildren(error.status === CONFIRMATION_REQUIRED ? confirmation(error.message) : problem(error));
    }
    element.ariaBusy = null;
  };
  return element;
}

/** Prompts for values and passes them to `submit`. The message that it returns is shown as a notification. */
export function formDialog(title, verb, content, submit, kind = "primary") {
  const buttons = [button("Cancel", () => element.close()), h(`button.${kind}`, verb)];
  const element = dialog(title, "", form(content, buttons, async (values) => {
    const done = await submit(values);
    element.close();
    if (done) toast(done);
  }));
}

/** Asks before something is permanently deleted. */
export const confirm = (title, text, submit, ...fields) => formDialog(title, "Delete", [h("p", text), fields], submit, "danger");
