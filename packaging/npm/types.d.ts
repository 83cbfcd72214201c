/// <reference lib="esnext.disposable" />

/** The context of a test in `node:test` or in Vitest. */
export type TestContext = { after(hook: () => Promise<void>): void } | { onTestFinished(hook: () => Promise<void>): void };

export interface Options {
  /** The cluster stops when this test ends. */
  test?: TestContext;
  /** The number of nodes. The default is 1. */
  nodes?: number;
  /** Settings of every node, such as `{ "num.partitions": 3 }`. */
  settings?: Record<string, string | number | boolean>;
  /** The path of the binary. The default is $ZOOLOG_BIN, and then the binary of this package. */
  binary?: string;
}

export interface Addresses {
  /** The Kafka bootstrap servers, separated by commas. */
  readonly kafka: string;
  /** The ZooKeeper connection string. */
  readonly zookeeper: string;
  /** The URL of the schema registry. */
  readonly schemaRegistry: string;
  /** The URL of the web console and the metrics. */
  readonly http: string;
}

/** One node. Its addresses stay the same when it restarts. */
export interface ZoologNode extends Addresses {
  readonly id: number;
}

/** Selects the requests that a fault affects. */
export interface Requests {
  /** The number of requests. The default is 1. */
  count?: number;
  /** Only requests to this node are affected. */
  node?: number;
}

/** A running cluster on free loopback ports. It stops and removes its data on `stop`, or when this process exits. */
export interface Zoolog extends Addresses, AsyncDisposable {
  /** The temporary data directory. */
  readonly directory: string;
  /** The nodes, whose IDs start at 1. */
  readonly nodes: readonly ZoologNode[];
  /** Kills a node with SIGKILL. Its data stays. */
  kill(node: number): Promise<void>;
  /** Kills a node if it runs, starts it on the same ports, and waits until it is ready. */
  restart(node: number): Promise<void>;
  /** Suspends a node. Its connections stay open, but it does not respond. */
  freeze(node: number): Promise<void>;
  /** Resumes a frozen node. */
  thaw(node: number): Promise<void>;
  /** Makes `node`, or else any other node, the leader of a partition. Returns the ID of the new leader. */
  moveLeader(topic: string, partition: number, node?: number): Promise<number>;
  /** Expires a ZooKeeper session. Its ID is a number or eight big-endian bytes. */
  expireSession(session: bigint | Uint8Array): Promise<void>;
  /** Fails the next requests of a Kafka API with the named error code. Without one, their connections are closed. */
  fail(api: string, error?: string, requests?: Requests): Promise<void>;
  /** Delays the next requests of a Kafka API by `ms` milliseconds. */
  delay(api: string, ms: number, requests?: Requests): Promise<void>;
  /** Stops the cluster and waits until its data is removed. */
  stop(): Promise<void>;
}

/** Starts a Kafka cluster, ZooKeeper ensemble and schema registry, and waits until they are ready. */
export function startZoolog(options?: Options): Promise<Zoolog>;
