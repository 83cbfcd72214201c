// API calls to the node, and polling while a page is visible.

const TOKEN = "zoolog-token";

/** The current user, as last reported by the node. */
export const me = {};

/** Makes a call; an error has the node's message and the HTTP status. */
export async function call(name, body = {}) {
  // The node asks for a confirmation only if the request has this field.
  return parseResponse(await post(`api/${name}`, { ...body, confirm: body.confirm ?? "" }));
}

/** Makes a call whose response is JSON lines, and yields them in batches as they arrive. Large integers keep their digits. */
export async function* lines(path, body, signal) {
  const response = await post(path, body, signal);
  if (!response.ok) await parseResponse(response);
  const exact = (_, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) && context ? JSON.rawJSON(context.source) : value);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", piece; !(piece = await reader.read()).done; ) {
    const whole = (rest + piece.value).split("\n");
    rest = whole.pop();
    yield whole.map((line) => JSON.parse(line, exact));
  }
}

function post(path, body, signal) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
  return fetch(path, { method: "POST", headers, body: JSON.stringify(body), signal }).catch(() => {
    throw new Error(`${me.node == null ? "This node" : `Node ${me.node}`} is not responding. Every other node also serves the console.`);
  });
}

async function parseResponse(response) {
  const result = await response.json().catch(() => ({ error: `Invalid response (status ${response.status}).` }));
  if (response.ok && !result.error) return result;
  if (response.status === 401 && sessionStorage.getItem(TOKEN)) setToken(null);
  throw Object.assign(new Error(result.error), { status: response.status });
}

/** Switches to another user, or logs out. The token lives as long as the tab. */
export function setToken(token) {
  if (token) sessionStorage.setItem(TOKEN, token);
  else sessionStorage.removeItem(TOKEN);
  dispatchEvent(new Event("login"));
}

/**
 * Polls `load` and passes its result to `draw` until `signal` aborts. Pauses while the tab is hidden, and slows down when
 * the node is slow. Returns a function that refreshes at once and discards any response in flight.
 */
export function poll(signal, pauseMs, load, draw, fail) {
  let timer;
  let turn = 0;
  const again = async () => {
    clearTimeout(timer);
    const own = ++turn;
    const isCurrent = () => own === turn && !signal.aborted;
    const begun = performance.now();
    if (signal.aborted) return;
    try {
      const result = await load();
      if (isCurrent()) draw(result);
    } catch (error) {
      if (isCurrent()) fail(error);
    }
    if (isCurrent()) timer = setTimeout(whenSeen, Math.max(pauseMs, 4 * (performance.now() - begun)));
  };
  const whenSeen = () => (document.hidden ? (timer = setTimeout(whenSeen, 500)) : again());
  again();
  return again;
}
