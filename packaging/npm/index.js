// Runs `zoolog dev --temporary`, and sends it commands as lines of JSON. types.d.ts documents the interface.

const { spawn } = require("node:child_process");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

const STOP_MS = 30_000;
// How many of the server's last log lines an error repeats.
const LOG_LINES = 20;

/** @typedef {{kafka: string, zookeeper: string, schema_registry: string, http: string}} RawAddresses */
/** @typedef {RawAddresses & {directory: string, nodes: (RawAddresses & {id: number})[]}} Ready */

class Server {
  #child;
  #lines;
  /** Resolves when the process has ended, with the error for callers that still wait for it. @type {Promise<Error>} */
  #ended;
  #waiting = 0;
  /** @type {Promise<void> | undefined} */
  #stopped;

  /**
   * @param {string} binary
   * @param {string[]} args
   */
  constructor(binary, args) {
    this.#child = spawn(binary, args);
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
    /** @type {string[]} */
    let log = [];
    createInterface({ input: this.#child.stderr }).on("line", (line) => {
      log = [...log, line].slice(-LOG_LINES);
      process.stderr.write(`${line}\n`);
    });
    // If the server has exited, the next read reports why.
    this.#child.stdin.on("error", () => {});
    this.#ended = new Promise((resolve) => {
      this.#child.on("error", (cause) => resolve(new Error(`cannot start ${binary}: ${cause.message}`, { cause })));
      this.#child.on("close", (status, signal) =>
        resolve(new Error([`zoolog exited with status ${status ?? signal}`, ...log].join("\n"))),
      );
    });
  }

  /** @returns {Promise<unknown>} */
  read() {
    return this.#wait(async () => {
      const line = await this.#lines.next();
      if (line.done) throw await this.#ended;
      return JSON.parse(line.value);
    });
  }

  /**
   * Responses arrive in the order of the commands, so calls may overlap.
   * @param {string} command
   * @param {object} fields
   */
  async send(command, fields) {
    if (this.#stopped) throw new Error("zoolog has been stopped");
    this.#child.stdin.write(`${JSON.stringify({ ...fields, command })}\n`);
    const response = /** @type {{error?: string, leader?: number}} */ (await this.read());
    if (response.error !== undefined) throw new Error(`${command}: ${response.error}`);
    return response;
  }

  stop() {
    this.#stopped ??= this.#wait(async () => {
      this.#child.stdin.end();
      // The server does not read its input while it executes a command.
      this.#child.kill();
      const timeout = setTimeout(() => this.#child.kill("SIGKILL"), STOP_MS);
      const error = await this.#ended;
      clearTimeout(timeout);
      if (this.#child.exitCode !== 0) throw error;
    });
    return this.#stopped;
  }

  /**
   * The server keeps the event loop alive only while a caller waits for it, so a test that omits `stop` does not hang.
   * @template T
   * @param {() => Promise<T>} work
   */
  async #wait(work) {
    const pipes = /** @type {import("node:net").Socket[]} */ (this.#child.stdio.slice(0, 3));
    const handles = [this.#child, ...pipes];
    if (this.#waiting++ === 0) for (const handle of handles) handle.ref();
    try {
      return await work();
    } finally {
      if (--this.#waiting === 0) for (const handle of handles) handle.unref();
    }
  }
}

/** @param {RawAddresses} raw */
function addresses({ kafka, zookeeper, schema_registry, http }) {
  return { kafka, zookeeper, schemaRegistry: schema_registry, http };
}

/** @param {bigint | Uint8Array} session */
function hexadecimal(session) {
  return `0x${typeof session === "bigint" ? BigInt.asUintN(64, session).toString(16) : Buffer.from(session).toString("hex")}`;
}

/** @type {typeof import("./types").startZoolog} */
async function startZoolog({ test, nodes = 1, settings = {}, binary } = {}) {
  const overrides = Object.entries(settings).map(([key, value]) => `--override=${key}=${value}`);
  const program = binary || process.env.ZOOLOG_BIN || join(__dirname, "bin", "zoolog");
  const server = new Server(program, ["dev", "--temporary", `--nodes=${nodes}`, "-o", "json", ...overrides]);
  const ready = /** @type {Ready} */ (await server.read());
  const stop = () => server.stop();
  if (test && "after" in test) test.after(stop);
  else test?.onTestFinished(stop);
  /** @type {(command: string, fields: object) => Promise<void>} */
  const run = async (command, fields) => {
    await server.send(command, fields);
  };
  return {
    ...addresses(ready),
    directory: ready.directory,
    nodes: ready.nodes.map((node) => ({ id: node.id, ...addresses(node) })),
    kill: (node) => run("kill", { node }),
    restart: (node) => run("restart", { node }),
    freeze: (node) => run("freeze", { node }),
    thaw: (node) => run("thaw", { node }),
    moveLeader: async (topic, partition, node) => Number((await server.send("move-leader", { topic, partition, node })).leader),
    expireSession: (session) => run("expire-session", { session: hexadecimal(session) }),
    fail: (api, error, requests) => run("fail", { ...requests, api, error }),
    delay: (api, ms, requests) => run("delay", { ...requests, api, ms }),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

module.exports = { startZoolog };
