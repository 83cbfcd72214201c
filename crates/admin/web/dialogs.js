// What lies above a page: questions, details, and news of what was done.
import { h, show } from "./dom.js";
import { button, problem } from "./widgets.js";

const TOAST_MS = 4000;

export function toast(text, tone = "") {
  const element = h(`p.toast.${tone}`, text);
  document.getElementById("toasts").append(element);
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
  const control = options ? h("select", common, options.map(([value, text]) => h("option", { value }, text)))
    : lines ? h("textarea", { rows: lines, ...common }, value ?? "") : h("input", { value, ...common });
  return h(attributes.type === "checkbox" ? "label.check" : "label.field", h("span", label), control, hint && h("small", hint));
}

/** A form whose values go to `submit`. What that throws is shown, and the form stays. */
export function form(content, buttons, submit) {
  const said = h("div");
  const element = h("form", content, said, h("footer", buttons));
  element.onsubmit = async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    try {
      await submit(Object.fromEntries(new FormData(element)));
    } catch (error) {
      show(said, problem(error));
    }
    element.ariaBusy = null;
  };
  return element;
}

/** Asks for values and has `submit` do something with them; the sentence that it returns is told. */
export function ask(title, verb, content, submit, kind = "primary") {
  const buttons = [button("Cancel", () => element.close()), h(`button.${kind}`, verb)];
  const element = dialog(title, "", form(content, buttons, async (values) => {
    const done = await submit(values);
    element.close();
    if (done) toast(done);
  }));
}

/** Asks before something is permanently deleted. */
export const confirm = (title, text, submit, ...fields) => ask(title, "Delete", [h("p", text), fields], submit, "danger");
