/** A machine of the simulated world with the node on it: its disk, engine and network outlast the node's processes. */
import type { Disk } from '#src/base/ports/disk.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { parseNodeConfig, type NodeConfig } from '#src/node/settings/config.ts';
import { createAgent } from '#src/node/agent/agent.ts';
import type { KontikiNode } from '#src/node/node.ts';
import type { NodeOptions } from '#src/node/options.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { SimNodeClock, SimWorld } from './clock.ts';
import { createSimDatagramNet, type SimDatagramNet, type SimDatagrams } from './datagrams.ts';
import { createSimDataplaneHost, type SimDataplane, type SimDataplaneHost } from './dataplane.ts';
import type { SimLog } from './log.ts';
import { createSimRuntimeHost, type SimRuntimeHost } from './runtime-host.ts';
import type { SimDisk, SimDiskMedium } from './disk.ts';

export const simApiPort = 6443;
export const simPeerPort = 7443;

/** A process of a node. */
export interface SimNodeProcess {
  readonly clock: SimNodeClock;
  readonly disk: SimDisk;
  readonly log: SimLog;
  readonly dataplane: SimDataplane;
  readonly datagrams: SimDatagrams;
  readonly node: KontikiNode;
  stage: 'starting' | 'running' | 'dead';
}

/** One machine and the node on it. */
export interface SimNode {
  /** The name of the machine, which is also the name of its node unless the machine is a clone. */
  readonly name: string;
  readonly host: string;
  readonly config: NodeConfig;
  /** The container engine; it keeps running when the node's process dies. */
  readonly engine: SimRuntimeHost;
  readonly dataplaneHost: SimDataplaneHost;
  /** Listeners on the machine's own addresses, including those of Services. */
  readonly datagramNet: SimDatagramNet;
  medium: SimDiskMedium | undefined;
  /** The most recently opened disk for each directory outside the node's own, keyed by path. */
  readonly directories: Map<string, SimDisk>;
  /** The directories that are on a file server instead, by path. Nodes can share one, and it outlasts their crashes. */
  readonly shares: Map<string, Disk>;
  incarnations: number;
  /** The node's process; undefined while the node is down. */
  process: SimNodeProcess | undefined;
  /** The reasons for which the process ended itself. */
  fatals: string[];
  /** True if the node is never started again. */
  abandoned: boolean;
}

/** Describes the state of every node and the end of its log, for a failure message. */
export function describeSimNodes(nodes: readonly SimNode[]): string {
  return nodes
    .map(({ name, process, fatals }) => {
      const replica = process?.node.inspect()?.members.status();
      const state = replica
        ? `${replica.role} term ${replica.term} leader ${replica.leader} applied ${replica.appliedIndex}/${replica.commitIndex}/${replica.lastIndex}`
        : (process?.stage ?? 'down');
      const lines = (process?.log.lines ?? [])
        .slice(-12)
        .map(
          (line) =>
            `    ${line.atMs.toFixed(1)} ${line.level} ${line.subsystem} ${line.message} ${JSON.stringify(line.fields)}`,
        );
      return [`  ${name} ${state} ${fatals.join('; ')}`, ...lines].join('\n');
    })
    .join('\n');
}

export const createSimNode = (
  world: SimWorld,
  index: number,
  { name = `n${index}`, subnet = '10.0.0' }: { name?: string | undefined; subnet?: string | undefined } = {},
): SimNode => machineOf(world, name, `${subnet}.${index}`);

/** Creates a machine whose node is an agent. */
export function createSimAgent(world: SimWorld, index: number): SimNode {
  const machine = machineOf(world, `a${index}`, `10.0.1.${index}`);
  return { ...machine, config: { ...machine.config, role: 'agent' } };
}

/**
 * Adapts an agent to the Node interface of a server. An agent has no Raft log to inspect and no credentials to issue.
 */
export function createAgentAsKontikiNode(options: NodeOptions): KontikiNode {
  const agent = createAgent(options);
  return {
    start: () => agent.start(),
    stop: (how) => agent.stop(how),
    handOver: () => Promise.resolve(),
    status: () => agent.status() as unknown as ReturnType<KontikiNode['status']>,
    isOutdated: () => false,
    noteKubeconfig: () => Promise.resolve(),
    noteJoinToken: () => Promise.resolve(),
    onCredentialsChange: () => undefined,
    issueAdmin: () => Promise.reject(new KontikiError('SIM_AGENT', 'an agent has no keys to sign with', 'never')),
    inspect: () => undefined,
    api: () => undefined,
    reporter: () => undefined,
    federation: () => undefined,
  };
}

function machineOf(world: SimWorld, name: string, host: string): SimNode {
  return {
    name,
    host,
    config: parseNodeConfig({ name, api: { host, port: simApiPort }, peer: { host, port: simPeerPort } }),
    engine: createSimRuntimeHost(world),
    dataplaneHost: createSimDataplaneHost(),
    datagramNet: createSimDatagramNet(),
    medium: undefined,
    directories: new Map(),
    shares: new Map(),
    incarnations: 0,
    process: undefined,
    fatals: [],
    abandoned: false,
  };
}

/** The newest state that any of these nodes has; undefined while all are down. */
export const newestStoreView = (nodes: readonly SimNode[]): StoreView | undefined =>
  nodes
    .flatMap(({ process }) => process?.node.inspect()?.reads.local() ?? [])
    .toSorted((a, b) => b.revision - a.revision)[0];

/** Returns true if the node is serving, has a leader and is Ready in the API. */
export function isSimNodeReady({ process }: SimNode): boolean {
  if (process?.stage !== 'running') return false;
  try {
    return process.node.status().ready;
  } catch (error) {
    if (isKontikiError(error, 'NODE_NOT_STARTED')) return false;
    throw error;
  }
}
