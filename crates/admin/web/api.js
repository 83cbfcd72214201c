// Calls to the node, and asking again while a page is looked at.

const TOKEN = "zoolog-token";

/** Who we are to the node, as it has last said. */
export const me = {};

/** Makes a call; an error has the node's sentence and the status. */
export async function call(name, body = {}) {
  // The node asks for a confirmation only if the request has this field.
  return answerOf(await post(`api/${name}`, { ...body, confirm: body.confirm ?? "" }));
}

/** Makes a call whose answer is lines of JSON, and gives them as they come, some at a time. Large whole numbers keep their digits. */
export async function* lines(path, body, signal) {
  const response = await post(path, body, signal);
  if (!response.ok) await answerOf(response);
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

async function answerOf(response) {
  const answer = await response.json().catch(() => ({ error: `Invalid response (status ${response.status}).` }));
  if (response.ok && !answer.error) return answer;
  if (response.status === 401 && sessionStorage.getItem(TOKEN)) setToken(null);
  throw Object.assign(new Error(answer.error), { status: response.status });
}

/** Becomes somebody else, or nobody. The token lives as long as the tab. */
export function setToken(token) {
  if (token) sessionStorage.setItem(TOKEN, token);
  else sessionStorage.removeItem(TOKEN);
  dispatchEvent(new Event("login"));
}

/**
 * Calls `load` and gives its answer to `draw`, again and again until `signal` ends it: never while the tab is hidden, and the more seldom the longer
 * the node takes. Returns a function that does it at once; an answer that was under way then is dropped.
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
      const answer = await load();
      if (isCurrent()) draw(answer);
    } catch (error) {
      if (isCurrent()) fail(error);
    }
    if (isCurrent()) timer = setTimeout(whenSeen, Math.max(pauseMs, 4 * (performance.now() - begun)));
  };
  const whenSeen = () => (document.hidden ? (timer = setTimeout(whenSeen, 500)) : again());
  again();
  return again;
}
