// The clipboard, downloads and uploaded files.
import { toast } from "./dialogs.js";
import { h } from "./dom.js";
import { button } from "./widgets.js";

/** A button that runs `work` and reports its result or its error. */
export function taskButton(label, work, kind) {
  return button(label, async ({ currentTarget: element }) => {
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    try {
      toast(await work());
    } catch (error) {
      toast(error.message, "bad");
    }
    element.ariaBusy = null;
  }, kind);
}

export async function copy(text) {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    // Browsers provide the Clipboard API only on HTTPS and localhost.
    document.oncopy = (event) => (event.clipboardData.setData("text/plain", text), event.preventDefault());
    const isCopied = document.execCommand("copy");
    document.oncopy = null;
    if (!isCopied) throw new Error("The browser denied access to the clipboard.");
  }
  return "Copied.";
}

export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
  return `Saved ${name}.`;
}

/** Parses a JSON file in UTF-8 or UTF-16, with or without a byte order mark. */
export async function readJson(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = bytes[0] === 0xff || bytes[1] === 0 ? "UTF-16LE" : bytes[0] === 0xfe || bytes[0] === 0 ? "UTF-16BE" : "UTF-8";
  try {
    return JSON.parse(new TextDecoder(encoding, { fatal: true }).decode(bytes));
  } catch (error) {
    throw new Error(error instanceof SyntaxError ? `${file.name} is not valid JSON: ${error.message}` : `${file.name} is not valid ${encoding}. Save it as UTF-8.`);
  }
}
