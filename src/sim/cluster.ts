/**
 * A simulated cluster: complete nodes (src/node/node.ts) on simulated ports, in one process and in virtual time. Node 1
 * creates the cluster, and the others join it exactly as real nodes do.
 * Owns: the lifecycle of each node's processes.
 * Imports: ports, base, node, raft, replica's types.
 * Read next: node.ts (a machine), state-checks.ts (checks after every event), workload.ts (clients), faults.ts (fault
 * injection), run.ts (a complete run of a seed).
 */
import type { KubeObject } from '#src/api/object.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { UserPolicyRunner } from '#src/base/ports/policies.ts';
import { parseNodeConfig } from '#src/node/settings/config.ts';
import { createKontikiNode } from '#src/node/node.ts';
import type { NodeOptions } from '#src/node/options.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { ReplicaPlantedBug, ReplicaSettings } from '#src/consensus/replica/replica.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { SimAdminClient } from './api-client.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from './clock.ts';
import { createSimCrypto } from './crypto.ts';
import { createSimDatagrams } from './datagrams.ts';
import { createSimDataplane } from './dataplane.ts';
import { createSimLog, type SimLogLine } from './log.ts';
import { createSimProber } from './prober.ts';
import { loseSimSandbox } from './runtime-host.ts';
import { createSimNetwork, type SimNetwork } from './transport.ts';
import { createSimRuntime } from './runtime.ts';
import { createSimDisk, type SimDisk, type SimDiskMedium, type SimDiskOptions } from './disk.ts';
import { SimRunner } from './engine.ts';
import { createSimHttp, type SimHttp } from './http.ts';
import { createPrng, createSimRandom, type Prng } from './random.ts';
import {
  createAgentAsKontikiNode,
  simApiPort,
  describeSimNodes,
  isSimNodeReady,
  simPeerPort,
  createSimAgent,
  createSimNode,
  type SimNodeProcess,
  type SimNode,
} from './node.ts';
import { ClusterStateChecks, createEventTraceHash, type EventTraceHash } from './state-checks.ts';
import { createSimVolumes } from './volumes.ts';

/** The delay before a process that exited by itself is restarted, as a supervisor would restart it. */
const restartMs = 500;
const filePollMs = 20;
/** Matches the errors that JavaScript throws for programming bugs, and never for injected faults. */
const programmingError =
  /Cannot (access|read|set|destructure|convert)|is not (a function|iterable|defined|a constructor)|Assertion/;

/** The infrastructure that the clusters of one world share, so that they can reach each other. */
export interface SimInfrastructure {
  readonly world: SimWorld;
  readonly network: SimNetwork;
  readonly http: SimHttp;
  readonly trace: EventTraceHash;
  /** Callbacks that run after every event, regardless of which cluster is driving the world. */
  readonly afterEvent: (() => void)[];
}

export interface SimClusterOptions {
  seed: number;
  nodes: number;
  /** The shared infrastructure; by default the cluster gets its own world. */
  ground?: SimInfrastructure;
  /** The first three bytes of the nodes' addresses; default: 10.0.0. */
  subnet?: string;
  /** The objects with which a real cluster starts (host/manifests.ts); none by default. */
  manifests?: readonly KubeObject[];
  /** The resource kinds that a cluster gets when it joins a federation; none by default. */
  federationKinds?: readonly KubeObject[];
  /** Runs pending promise callbacks until none is left (test/support/virtual.ts). */
  settle: () => Promise<void>;
  mutations?: readonly ReplicaPlantedBug[];
  replica?: Partial<ReplicaSettings>;
  /** If true, the log has segments of a release's size, which cost several times the processor time. */
  hasShippedSegments?: boolean;
  controllers?: NodeOptions['controllers'];
  /** The most members that vote; by default as in a release. */
  votersMax?: number | undefined;
  /** The duration of a disk sync. */
  syncMs?: number;
  diskFlowsOf?: (name: string) => SimDiskOptions['openFlow'];
  /** The time within which the cluster must come up; default: 30 s. */
  upMs?: number;
  /** Further options for each process of a server. */
  serverOptionsOf?: (name: string, clock: SimNodeClock) => Partial<NodeOptions>;
  /** Creates the recorder of each process, for an experiment's waterfall. */
  stepsOf?: (name: string, clock: SimNodeClock) => NodeOptions['steps'];
  /** Runs user-defined scheduling policies. */
  policies?: UserPolicyRunner | undefined;
  /**
   * Creates the helper-process port of a node from its other ports. By default a node cannot start helper processes.
   */
  companionsOf?: (name: string, ports: Ports & { clock: SimNodeClock }) => HelperProcesses;
  /**
   * Called when a scheduling policy fails. That is not a bug in the cluster, which falls back to the built-in rules.
   */
  onPolicyFault?: (why: string) => void;
  /** How far the nodes' clocks differ. Default: not at all. */
  clocks?: { wallOffsetMs: number; driftPpm: number };
  /** The number of nodes that join only when they are started explicitly, rather than in `up`. */
  late?: number;
  /** Further machines whose nodes are agents (`a1`, `a2`, …). They join in `up`. */
  agents?: number;
  /** The server with which each agent begins. The agents then join after the servers, so that they know all of them. */
  serverOfAgent?: (agent: string) => string;
  /** Names of the nodes; default: n1, n2 … */
  names?: readonly string[];
  /** The wall-clock time at the start; by default it is the same in every run. */
  epochMs?: number;
  /** The machine of a node; default: 8 processors and 16 GiB. */
  machineOf?: (name: string) => { cpuMillis: number; memoryBytes: number } | undefined;
  /** Encrypts and decrypts values, for use with the state of a real cluster; by default encryption is simulated. */
  sealing?: Pick<Crypto, 'seal' | 'open'>;
}

export interface SimCluster extends SimRunner<Promise<boolean>> {
  readonly prng: Prng;
  readonly network: SimNetwork;
  readonly trace: EventTraceHash;
  /** The server nodes. */
  readonly nodes: readonly SimNode[];
  readonly agents: readonly SimNode[];
  /** The leader of each term that had one. */
  readonly leaders: ReadonlyMap<number, string>;
  readonly events: number;
  /** How often each rare situation has occurred, keyed by its name. */
  readonly marks: ReadonlyMap<string, number>;
  /** Checks that run after every event and report violations. */
  readonly checks: (() => void)[];
  node(name: string): SimNode;
  /** Bootstraps the cluster and joins the nodes. Resolves when every node is ready and is a voter or learner. */
  up(): Promise<void>;
  start(name: string): void;
  /** Adds a cloned machine that has the given disk and the settings of the node `name`. */
  clone(name: string, medium: SimDiskMedium | undefined): SimNode;
  crash(name: string, kind: 'power' | 'process'): void;
  /**
   * Makes the servers' work take virtual time from now on: `stepMs` for each step (see `SimNodeClock.charge`). Pass 0 to
   * stop charging.
   */
  chargeWork(stepMs: number): void;
  /** Drops the checkers' copy of every committed entry, so that a test can measure the memory of the nodes alone. */
  forgetCheckedEntries(): void;
  /** A client outside of the cluster, with the administrator's certificate. */
  client(name: string): SimAdminClient;
}

interface AdminFile {
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
}

export function createSimInfrastructure({
  prng,
  epochMs,
}: {
  prng: Prng;
  epochMs?: number | undefined;
}): SimInfrastructure {
  const world = createSimWorld(epochMs);
  const network = createSimNetwork({ world, prng: prng.fork('network') });
  const trace = createEventTraceHash();
  network.fabric.observe = ({ from, to, bytes }) => {
    trace.text(`${from}>${to}`);
    trace.number(bytes);
  };
  return { world, network, http: createSimHttp({ network }), trace, afterEvent: [] };
}

export function createSimCluster(options: SimClusterOptions): SimCluster {
  return new Cluster(options);
}

class Cluster extends SimRunner<Promise<boolean>> implements SimCluster {
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly network: SimNetwork;
  readonly trace: EventTraceHash;
  readonly nodes: SimNode[];
  readonly agents: SimNode[];
  readonly leaders = new Map<number, string>();
  readonly marks = new Map<string, number>();
  readonly checks: (() => void)[] = [];
  readonly #ground: SimInfrastructure;
  readonly #options: SimClusterOptions;
  #stateChecks = new ClusterStateChecks(this);
  #admin: AdminFile | undefined;
  #events = 0;
  #stepMs = 0;
  /**
   * True while a simulated event runs. Calls from checkers and tests between events then cost a node no virtual time.
   */
  #isInEvent = false;

  constructor(options: SimClusterOptions) {
    super();
    this.#options = options;
    this.prng = createPrng(options.seed);
    this.#ground = options.ground ?? createSimInfrastructure({ prng: this.prng, epochMs: options.epochMs });
    this.world = this.#ground.world;
    this.network = this.#ground.network;
    this.trace = this.#ground.trace;
    this.#ground.afterEvent.push(() => this.#check());
    this.nodes = Array.from({ length: options.nodes }, (_, i) =>
      createSimNode(this.world, i + 1, { name: options.names?.[i], subnet: options.subnet }),
    );
    this.agents = Array.from({ length: options.agents ?? 0 }, (_, i) => createSimAgent(this.world, i + 1));
  }

  get events(): number {
    return this.#events;
  }

  node(name: string): SimNode {
    const found = [...this.nodes, ...this.agents].find((one) => one.name === name);
    if (!found) throw new KontikiError('SIM_NODE', `there is no node '${name}' in this cluster`, 'never');
    return found;
  }

  async up(): Promise<void> {
    const [first, ...others] = this.nodes;
    if (!first) throw new KontikiError('SIM_NODES', 'a cluster has at least one node', 'never');
    const early = this.nodes.slice(0, this.nodes.length - (this.#options.late ?? 0));
    this.start(first.name);
    const token = await this.#fileOf(first, 'join-token');
    this.#admin = JSON.parse(await this.#fileOf(first, 'admin.json')) as AdminFile;
    for (const node of others) {
      node.config.join = { server: `https://${first.host}:${simApiPort}`, token: token.trim() };
      if (early.includes(node)) this.start(node.name);
    }
    if (this.agents.length > 0 && this.#options.serverOfAgent !== undefined)
      await this.#untilUp(() => this.#allVote(early));
    for (const agent of this.agents) {
      agent.config.join = { server: `https://${first.host}:${simApiPort}`, token: token.trim() };
      this.start(agent.name);
    }
    // A node's status is too costly to build for all nodes after every event. So wait for one unmet condition at a
    // time, and look at all of them only when that is met.
    const conditions = [
      ...this.agents.map((agent) => () => isSimNodeReady(agent)),
      () => this.#allVote(early),
      ...early.map((node) => () => isSimNodeReady(node)),
    ];
    let unmet: (() => boolean) | undefined;
    await this.#untilUp(() => {
      if (unmet?.() !== false) unmet = conditions.find((holds) => !holds());
      return unmet === undefined;
    });
  }

  async #untilUp(isUp: () => boolean): Promise<void> {
    if (!(await this.until(isUp, this.#options.upMs ?? 30_000)))
      throw new KontikiError('SIM_UP', `the cluster did not come up:\n${this.#describe()}`, 'never');
  }

  /** Returns true if every node's configuration has the final number of voters. */
  #allVote(early: readonly SimNode[]): boolean {
    const { votersMax } = this.#options;
    const count = early.length;
    // The same rule as in cluster/voters.ts: from three nodes on, an odd number of voters, at most five.
    const usual = count <= 3 ? count : Math.min(5, count % 2 === 0 ? count - 1 : count);
    const wanted = votersMax === undefined ? usual : Math.min(count, votersMax);
    return early.every(({ process }) => {
      const replica = process?.node.inspect();
      if (replica?.raft.configuration.voters.length !== wanted) return false;
      const { appliedIndex, lastIndex } = replica.members.status();
      return appliedIndex === lastIndex;
    });
  }

  clone(name: string, medium: SimDiskMedium | undefined): SimNode {
    const index = this.nodes.length + 1;
    const machine = createSimNode(this.world, index);
    const { host } = machine;
    // A clone does not listen on the Pod-side address, which belongs to the original.
    const config = parseNodeConfig({
      name,
      api: { host: '0.0.0.0', port: simApiPort },
      peer: { host, port: simPeerPort },
    });
    const clone = { ...machine, name: `${name}-${index}`, config, medium };
    this.nodes.push(clone);
    return clone;
  }

  start(name: string): void {
    const node = this.node(name);
    if (node.process || node.abandoned || this.keptDown.has(name)) return;
    node.incarnations += 1;
    const process = this.#spawn(node);
    node.process = process;
    this.onSpawn?.(name);
    this.trace.text(`start ${name}`);
    process.node.start().then(
      () => {
        if (process.stage === 'starting') process.stage = 'running';
      },
      (error: unknown) => this.#ended(node, process, errorMessageOf(error)),
    );
  }

  #spawn(node: SimNode): SimNodeProcess {
    const { name, host, config, engine, medium, datagramNet } = node;
    const { clocks, mutations, replica, federationKinds, syncMs = 0.5 } = this.#options;
    const prng = this.prng.fork(`${name}/${node.incarnations}`);
    const skew = this.prng.fork(`${name}/clock`);
    const between = (max: number): number => (max === 0 ? 0 : skew.below(2 * max + 1) - max);
    const clock = this.world.clock({
      wallOffsetMs: between(clocks?.wallOffsetMs ?? 0),
      driftPpm: between(clocks?.driftPpm ?? 0),
    });
    if (config.role !== 'agent') clock.charge(() => (this.#isInEvent ? this.#stepMs : 0));
    const openFlow = this.#options.diskFlowsOf?.(name);
    const disk = createSimDisk({ clock, prng: prng.fork('disk'), syncMs, openFlow, ...(medium ? { medium } : {}) });
    const log = createSimLog(clock, (line) => this.#checkLine(name, line));
    const dataplane = createSimDataplane(node.dataplaneHost);
    const datagrams = createSimDatagrams(datagramNet, { clock, address: host });
    const ports: Ports = {
      clock,
      disk,
      log,
      dataplane,
      datagrams,
      random: createSimRandom(prng.fork('random')),
      crypto: { ...createSimCrypto({ clock, prng: prng.fork('crypto') }), ...this.#options.sealing },
      transport: this.network.of(name, clock, host),
      http: this.#ground.http.of(name),
      runtime: createSimRuntime(engine, { clock, node: name }),
      volumes: createSimVolumes(engine, clock),
      prober: createSimProber(engine, clock, (target) => this.network.fabric.probe(name, target)),
      ...(this.#options.policies === undefined ? {} : { policies: this.#options.policies }),
    };
    for (const port of Object.keys(ports)) this.models.add(port);
    const companions = this.#options.companionsOf?.(name, { ...ports, clock });
    /** A directory loses its unsynced writes only when a new process opens it. */
    const openedDirectories = new Set<string>();
    const process: SimNodeProcess = {
      clock,
      disk,
      log,
      dataplane,
      datagrams,
      stage: 'starting',
      node: (config.role === 'agent' ? createAgentAsKontikiNode : createKontikiNode)({
        ports: companions === undefined ? ports : { ...ports, companions },
        config,
        host: {
          cpuMillis: 8000,
          memoryBytes: 2 ** 34,
          ...this.#options.machineOf?.(name),
          pid: node.incarnations,
          // Reports a constant use of a twentieth of a processor.
          usage: () => ({ cpuMicros: clock.monotonicMs() * 50, memoryBytes: 2 ** 27, isWhole: false }),
          openDirectory(path) {
            if (node.shares.has(path)) return node.shares.get(path)!;
            const known = node.directories.get(path);
            if (known !== undefined && openedDirectories.has(path)) return known;
            openedDirectories.add(path);
            const opened = createSimDisk({
              clock,
              prng: prng.fork(path),
              ...(known ? { medium: known.crash('process') } : {}),
            });
            node.directories.set(path, opened);
            return opened;
          },
        },
        manifests: () => structuredClone([...(this.#options.manifests ?? [])]),
        ...(federationKinds === undefined ? {} : { federationKinds: async () => [...federationKinds] }),
        onFatal: (fault) => this.#ended(node, process, fault.message),
        mark: (mark) => this.marks.set(mark, (this.marks.get(mark) ?? 0) + 1),
        ...(this.#options.hasShippedSegments === true ? {} : { walSegmentBytes: 256 * 1024 }),
        ...(mutations ? { mutations: new Set(mutations) } : {}),
        ...(replica ? { replica } : {}),
        controllers: this.#options.controllers,
        votersMax: this.#options.votersMax,
        steps: this.#options.stepsOf?.(name, clock),
        ...(config.role === 'agent'
          ? { firstServer: this.#options.serverOfAgent?.(name) }
          : this.#options.serverOptionsOf?.(name, clock)),
      }),
    };
    return process;
  }

  /** Handles a process that exits by itself, and restarts it as a supervisor would. */
  #ended(node: SimNode, process: SimNodeProcess, why: string): void {
    if (process.stage === 'dead') return;
    node.fatals.push(why);
    this.trace.text(`fatal ${node.name} ${why}`);
    this.world.after(0, () => {
      if (node.process === process) this.crash(node.name, 'process');
    });
    this.world.after(restartMs, () => this.start(node.name));
  }

  crash(name: string, kind: 'power' | 'process'): void {
    const node = this.node(name);
    const { process } = node;
    if (!process) return;
    this.trace.text(`crash ${name} ${kind}`);
    process.stage = 'dead';
    node.process = undefined;
    node.medium = process.disk.crash(kind);
    process.clock.revoke();
    process.dataplane.crash();
    process.datagrams.crash();
    this.network.crash(name, kind);
    node.engine.listeners.clear();
    if (kind === 'power') for (const id of node.engine.sandboxes.keys()) loseSimSandbox(node.engine, id);
  }

  forgetCheckedEntries(): void {
    this.#stateChecks = new ClusterStateChecks(this);
  }

  chargeWork(stepMs: number): void {
    this.#stepMs = stepMs;
  }

  client(name: string): SimAdminClient {
    const admin = this.#admin;
    if (!admin) throw new KontikiError('SIM_NOT_UP', 'the cluster has no administrator before up()', 'never');
    const clock = this.world.clock();
    this.network.of(name, clock);
    return { http: this.#ground.http.of(name), clock, ...admin };
  }

  async step(): Promise<boolean> {
    let more: boolean;
    this.#isInEvent = true;
    try {
      more = this.world.runNext();
      await this.#options.settle();
    } catch (error) {
      // An assertion failed in a node, which would have crashed a real process.
      this.report({ kind: 'consensus', message: (error instanceof Error && error.stack) || errorMessageOf(error) });
      return true;
    } finally {
      this.#isInEvent = false;
    }
    if (!more) return false;
    this.trace.number(this.world.nowMs());
    for (const check of this.#ground.afterEvent) check();
    return true;
  }

  #check(): void {
    this.#events += 1;
    this.#stateChecks.run();
    for (const check of this.checks) check();
  }

  protected async loop(turn: () => false | Promise<boolean>): Promise<void> {
    await this.#options.settle();
    while (await turn());
  }

  /** Detects bugs whose exceptions were caught and so appear only in the log. */
  #checkLine(name: string, { subsystem, level, message, fields }: SimLogLine): void {
    if (subsystem === 'policy') {
      if (level === 'warn') this.#options.onPolicyFault?.(String(fields['error']));
      return;
    }
    const line = message.startsWith(FIXED_TEXTS.impossibleTransition)
      ? JSON.stringify(fields)
      : Object.values(fields).find((value) => typeof value === 'string' && programmingError.test(value));
    if (line === undefined) return;
    this.report({ kind: 'mistake', message: `${name} ${subsystem}: ${message}: ${String(line)}` });
  }

  /** Reads a file that the first node leaves on its disk for its operator. */
  async #fileOf(node: SimNode, path: string): Promise<string> {
    let text: string | undefined;
    const read = async (disk: SimDisk): Promise<void> => {
      if (!(await disk.exists(path))) return;
      const file = await disk.open(path);
      text = new TextDecoder().decode(await file.read(0, await file.size()));
    };
    // A disk that crashes meanwhile never responds, so each attempt reopens the file.
    const pollFile = (): void => {
      if (text !== undefined) return;
      const disk = node.process?.disk;
      if (disk) void read(disk);
      this.world.after(filePollMs, pollFile);
    };
    pollFile();
    if (!(await this.until(() => text !== undefined, 30_000)))
      throw new KontikiError('SIM_UP', `${node.name} did not write ${path}:\n${this.#describe()}`, 'never');
    return text ?? '';
  }

  #describe(): string {
    return describeSimNodes([...this.nodes, ...this.agents]);
  }
}
