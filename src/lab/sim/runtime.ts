/**
 * One node's access to the simulated container engine of its host: every call takes a while, and an engine that is down
 * refuses it.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type {
  ContainerSpec,
  ContainerState,
  ExecSession,
  LogOptions,
  OutputStream,
  Runtime,
  RuntimeEvent,
  SandboxSpec,
  SandboxState,
} from '#src/base/ports/runtime.ts';
import { Fault, assert } from '#src/base/fault.ts';
import type { ProbeTarget, Prober } from '#src/base/ports/prober.ts';
import type { World } from './clock.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { Dataplane, NodeNetwork, PodAttachment, ServicePort, TestResult } from '#src/base/ports/dataplane.ts';

const SIGTERM_EXIT = 143;
const WRITE_BYTES_MAX = 64 * 1024;

/** The engine as one node sees it. */
interface Access extends ReturnType<typeof callsTo> {
  host: SimRuntimeHost;
  clock: Clock;
  node: string;
}

/** Lists show what this node made. */
export function createSimRuntime(host: SimRuntimeHost, options: { clock: Clock; node: string }): Runtime {
  const access = { host, ...options, ...callsTo(host, options.clock) };
  return {
    info: () =>
      Promise.resolve({
        version: 'kontiki-sim://1',
        idScheme: 'kontiki',
        containers: 'isolated',
        network: 'netns',
        limits: [],
      }),
    ping: () => access.take(0),
    ...sandboxCalls(access),
    ...containerCalls(access),
    ...readingCalls(access),
    ...sessionCalls(access),
    ...imageCalls(access),
  };
}

function find({ host, check }: Access, id: string): SimContainer {
  check();
  const container = host.containers.get(id);
  if (!container) throw new Fault('RUNTIME_NOT_FOUND', `no container ${id}`, 'never');
  return container;
}

/** Removes a container; one that runs is killed first. */
function remove(host: SimRuntimeHost, { state }: SimContainer): void {
  if (state.state === 'running') host.removedRunning.push(state.podUid);
  endContainer(host, state.id, SIGKILL_EXIT);
  host.containers.delete(state.id);
  record(host.removed, `container ${state.podUid}/${state.name}`);
}

function sandboxCalls({
  host,
  node,
  take,
}: Access): Pick<Runtime, 'runSandbox' | 'stopSandbox' | 'removeSandbox' | 'listSandboxes'> {
  return {
    async runSandbox(spec) {
      await take(host.latency.sandbox);
      return runSandbox(host, node, spec);
    },
    async stopSandbox(id) {
      await take(1);
      if (host.sandboxes.get(id)?.state !== 'notReady') loseSandbox(host, id);
    },
    async removeSandbox(id) {
      await take(1);
      for (const container of [...host.containers.values()].filter((c) => c.state.sandboxId === id))
        remove(host, container);
      const sandbox = host.sandboxes.get(id);
      if (!sandbox) return;
      host.sandboxes.delete(id);
      record(host.removed, `sandbox ${sandbox.podUid}`);
    },
    async listSandboxes() {
      await take(1);
      return [...host.sandboxes.values()].filter((s) => s.node === node).map((s) => ({ ...s }));
    },
  };
}

function runSandbox(host: SimRuntimeHost, node: string, spec: SandboxSpec): SandboxState {
  const id = `s${newId(host)}`;
  const sandbox = {
    id,
    node,
    podUid: spec.podUid,
    attempt: spec.attempt,
    state: 'ready' as const,
    ...(spec.hostNetwork ? {} : { netnsPath: `/sim/netns/${id}` }),
    ...(spec.podIp === undefined ? {} : { ip: spec.podIp }),
    createdAtMs: wallMsOf(host),
    labels: spec.labels,
  };
  host.sandboxes.set(id, sandbox);
  record(host.sandboxSpecs, spec);
  return { ...sandbox };
}

function containerCalls(
  access: Access,
): Pick<Runtime, 'createContainer' | 'startContainer' | 'resizeContainer' | 'signalContainer' | 'removeContainer'> {
  const { host, node, take } = access;
  return {
    async createContainer(sandboxId, spec) {
      await take(host.latency.create);
      return { id: createContainer(host, node, { sandboxId, spec }) };
    },
    async startContainer(id) {
      await take(host.latency.start);
      const container = find(access, id);
      const { startFails } = programOf(host, container);
      if (startFails !== undefined) {
        const finishedAtMs = wallMsOf(host);
        const failed = { state: 'exited', exitCode: 128, reason: 'StartError', message: startFails } as const;
        container.state = { ...container.state, ...failed, finishedAtMs };
        throw new Fault('RUNTIME_START_FAILED', startFails, 'never');
      }
      if (container.state.state === 'created') begin(host, container);
    },
    async resizeContainer(id, resources) {
      await take(1);
      const container = find(access, id);
      if (container.state.state !== 'running')
        throw new Fault('RUNTIME_NOT_FOUND', `container ${id} is not running`, 'never');
      container.spec = { ...container.spec, resources };
    },
    async signalContainer(id, signal) {
      await take(1);
      const container = find(access, id);
      const { termMs = 10, exitCode } = programOf(host, container);
      record(host.signals, `${signal} ${container.state.name}`);
      if (signal === 'SIGKILL') endContainer(host, id, SIGKILL_EXIT);
      else if (termMs !== 'never') host.world.after(termMs, () => endContainer(host, id, exitCode ?? SIGTERM_EXIT));
    },
    async removeContainer(id) {
      await take(1);
      const container = host.containers.get(id);
      if (container) remove(host, container);
    },
  };
}

function createContainer(
  host: SimRuntimeHost,
  node: string,
  { sandboxId, spec }: { sandboxId: string; spec: ContainerSpec },
): string {
  const sandbox = host.sandboxes.get(sandboxId);
  if (sandbox?.state !== 'ready') throw new Fault('RUNTIME_NOT_FOUND', `no running sandbox ${sandboxId}`, 'never');
  const { podUid } = sandbox;
  // A real engine with container names refuses a second container for the same attempt.
  for (const { state } of host.containers.values())
    if (
      state.podUid === podUid &&
      state.name === spec.name &&
      state.attempt === spec.attempt &&
      state.sandboxId === sandboxId
    )
      throw new Fault('RUNTIME_CONFLICT', `container ${spec.name} attempt ${spec.attempt} exists`, 'never');
  const id = newId(host);
  const state: ContainerState = {
    id,
    sandboxId,
    podUid,
    name: spec.name,
    attempt: spec.attempt,
    state: 'created',
    image: spec.image,
    imageId: `sim:${spec.image}`,
    createdAtMs: wallMsOf(host),
    labels: spec.labels,
  };
  const stopSignal = spec.stopSignal ?? host.programs.get(spec.image)?.stopSignal;
  if (stopSignal !== undefined) state.stopSignal = stopSignal;
  host.containers.set(id, { state, spec, node });
  return id;
}

function begin(host: SimRuntimeHost, container: SimContainer): void {
  const program = programOf(host, container);
  const { id, podUid, sandboxId } = container.state;
  container.state = {
    ...container.state,
    state: 'running',
    pid: host.next,
    startedAtMs: wallMsOf(host),
  };
  tell(host, { type: 'containerStarted', podUid, sandboxId, containerId: id });
  // The timer belongs to the world, because a container outlives its node.
  if (program.runMs !== undefined) host.world.after(program.runMs, () => endContainer(host, id, program.exitCode ?? 0));
}

function readingCalls(access: Access): Pick<Runtime, 'listContainers' | 'inspectContainer' | 'usage' | 'onEvent'> {
  const { host, clock, node, take } = access;
  return {
    async listContainers() {
      await take(1);
      return [...host.containers.values()].filter((c) => c.node === node).map((c) => c.state);
    },
    async inspectContainer(id) {
      await take(1);
      return find(access, id).state;
    },
    async usage(ids) {
      await take(1);
      return ids.flatMap((containerId) => {
        const container = host.containers.get(containerId);
        if (container?.state.state !== 'running') return [];
        const { cpuMillis = 1, memoryBytes = 1024 * 1024 } = programOf(host, container).uses ?? {};
        const ranMs = wallMsOf(host) - (container.state.startedAtMs ?? 0);
        return [{ containerId, cpuMicros: ranMs * cpuMillis, memoryBytes }];
      });
    },
    onEvent(handle) {
      // Called through the node's clock, so that a crashed node gets no events.
      const listener = (event: RuntimeEvent): void => clock.soon(() => handle(event));
      host.listeners.add(listener);
      return () => void host.listeners.delete(listener);
    },
  };
}

function sessionCalls(access: Access): Pick<Runtime, 'logs' | 'exec' | 'attach' | 'dial'> {
  const { host, take } = access;
  return {
    async logs(id, { tailLines, limitBytes }: LogOptions) {
      await take(1);
      const text = programOf(host, find(access, id)).output ?? '';
      const lines = text.split('\n').filter((line) => line !== '');
      const kept = tailLines === undefined ? lines : lines.slice(Math.max(0, lines.length - tailLines));
      return outputOf(
        kept
          .map((line) => `${line}\n`)
          .join('')
          .slice(0, limitBytes ?? WRITE_BYTES_MAX),
      );
    },
    async exec(id, { command }) {
      await take(1);
      const container = find(access, id);
      if (container.state.state !== 'running')
        throw new Fault('RUNTIME_NOT_FOUND', `container ${id} is not running`, 'never');
      return session(programOf(host, container).exec?.(command));
    },
    attach: () => Promise.reject(new Fault('RUNTIME_UNSUPPORTED', 'the simulated engine has no attach', 'never')),
    dial: () => Promise.reject(new Fault('RUNTIME_UNSUPPORTED', 'the simulated engine has no ports to dial', 'never')),
  };
}

function session({ exitCode, output = '' }: { exitCode: number; output?: string } = { exitCode: 0 }): ExecSession {
  return {
    output: outputOf(output),
    write: () => Promise.resolve(),
    closeStdin: () => undefined,
    resize: () => undefined,
    cancel: () => undefined,
    exited: Promise.resolve({ exitCode }),
  };
}

function outputOf(text: string): OutputStream {
  return {
    async pump(handle) {
      if (text !== '') await handle(new TextEncoder().encode(text), 'stdout');
    },
    cancel: () => undefined,
  };
}

function imageCalls({
  host,
  check,
  take,
}: Access): Pick<Runtime, 'ensureImage' | 'listImages' | 'saveImage' | 'loadImages' | 'removeUnusedImage'> {
  return {
    async ensureImage(image, policy) {
      check();
      const { pull } = host.programs.get(image) ?? {};
      if (policy === 'Never' && pull === 'absent')
        throw new Fault('RUNTIME_IMAGE_NEVER_PULL', `the image ${image} is not here`, 'never');
      if (policy !== 'Never') await take(host.latency.pull);
      if (pull === 'fails') throw new Fault('RUNTIME_IMAGE_PULL', `no such image: ${image}`, 'later');
      const { user = '' } = host.programs.get(image) ?? {};
      return { imageId: `sim:${image}`, pulled: policy === 'Always', bytes: 1, user };
    },
    listImages: () =>
      Promise.resolve([...host.programs.keys()].map((name) => ({ id: `sim:${name}`, names: [name], bytes: 1 }))),
    saveImage: () => Promise.reject(new Fault('RUNTIME_UNSUPPORTED', 'simulated images are names', 'never')),
    loadImages: () => Promise.reject(new Fault('RUNTIME_UNSUPPORTED', 'simulated images are names', 'never')),
    removeUnusedImage: () => Promise.resolve(host.unusedImages.pop()),
  };
}

// The state of the simulated container engine: sandboxes and containers as values in virtual time. It belongs to a
// simulated host and outlives its nodes, as a real engine does: a node that crashes and comes back finds its
// containers as they went on meanwhile.
// Owns: what runs, when it ends, how it answers; programs are given by image name.
// Imports: ports, std.
// Read next: runtime.ts (a node's access to it).

/** The behaviour of the containers of an image. It may be changed while they run. */
export interface SimProgram {
  /** The container ends by itself after this time; undefined: it runs until it is stopped. */
  runMs?: number;
  exitCode?: number;
  /** How long it takes to end after SIGTERM; 'never' waits for SIGKILL. */
  termMs?: number | 'never';
  /** The user of the image; '' or absent: root. */
  user?: string;
  /** The image's STOPSIGNAL. */
  stopSignal?: string;
  /** The termination message. */
  lastWords?: string;
  pull?: 'fails' | 'absent';
  /** The error for a command that does not exist. */
  startFails?: string;
  /** Answers HTTP and TCP probes; an Error is a refused connection. */
  probe?: (target: ProbeTarget) => number | Error;
  exec?: (command: string[]) => { exitCode: number; output?: string };
  output?: string;
  /** Processor and memory use while the container runs. */
  uses?: { cpuMillis: number; memoryBytes: number };
}

export interface SimRuntimeHost {
  readonly world: World;
  readonly programs: Map<string, SimProgram>;
  /** Comes before `programs`, for containers that differ from others of their image. */
  programFor?: (spec: ContainerSpec) => SimProgram | undefined;
  /** Milliseconds that each kind of work takes. */
  latency: { pull: number; sandbox: number; create: number; start: number; probe: number };
  /** While set, every call is refused with RUNTIME_UNAVAILABLE: the engine is down, containers go on. */
  down: boolean;
  readonly sandboxes: Map<string, SandboxState & { node: string }>;
  readonly containers: Map<string, SimContainer>;
  readonly volumes: Map<string, Record<string, { content: Uint8Array; mode: number }>>;
  /** Bytes in emptyDirs, by `podUid/name`. */
  readonly emptyDirs: Map<string, number>;
  /** Newest first. */
  readonly unusedImages: string[];
  /** Paths of the host whose type differs from the type in a Pod's hostPath volume. */
  readonly badHostPaths: Set<string>;
  /** Every signal in order: `SIGTERM <container name>`. */
  readonly signals: string[];
  /** The specifications of sandboxes, newest last. */
  readonly sandboxSpecs: SandboxSpec[];
  readonly listeners: Set<(event: RuntimeEvent) => void>;
  /** Every removal in order, for invariants: `container <podUid>/<name>`, `sandbox <podUid>`. */
  readonly removed: string[];
  /** Pods one of whose containers was removed while it ran, newest last. */
  readonly removedRunning: string[];
  next: number;
}

interface SimContainer {
  state: ContainerState;
  spec: ContainerSpec;
  node: string;
}

const SIGKILL_EXIT = 137;
const REMOVED_KEPT = 10_000;

export function createSimRuntimeHost(world: World): SimRuntimeHost {
  return {
    world,
    programs: new Map(),
    latency: { pull: 50, sandbox: 20, create: 5, start: 10, probe: 1 },
    down: false,
    sandboxes: new Map(),
    containers: new Map(),
    volumes: new Map(),
    emptyDirs: new Map(),
    unusedImages: [],
    badHostPaths: new Set(),
    signals: [],
    sandboxSpecs: [],
    listeners: new Set(),
    removed: [],
    removedRunning: [],
    next: 1,
  };
}

function programOf(host: SimRuntimeHost, container: SimContainer): SimProgram {
  return host.programFor?.(container.spec) ?? host.programs.get(container.spec.image) ?? {};
}

/** Ends the process of a container, and informs the listeners. */
export function endContainer(host: SimRuntimeHost, id: string, exitCode: number, reason?: string): void {
  const container = host.containers.get(id);
  if (container?.state.state !== 'running') return;
  const { lastWords } = programOf(host, container);
  container.state = {
    ...container.state,
    ...(lastWords === undefined ? {} : { message: lastWords }),
    state: 'exited',
    exitCode,
    reason: reason ?? (exitCode === 0 ? 'Completed' : 'Error'),
    finishedAtMs: wallMsOf(host),
  };
  const { podUid, sandboxId } = container.state;
  tell(host, { type: 'containerExited', podUid, sandboxId, containerId: id });
}

/** Removes a sandbox's network namespace with all its containers, as a power cut of the host does. */
export function loseSandbox(host: SimRuntimeHost, id: string): void {
  for (const container of host.containers.values())
    if (container.state.sandboxId === id) endContainer(host, container.state.id, SIGKILL_EXIT);
  const sandbox = host.sandboxes.get(id);
  if (!sandbox) return;
  host.sandboxes.set(id, { ...sandbox, state: 'notReady' });
  tell(host, { type: 'sandboxExited', podUid: sandbox.podUid, sandboxId: id });
}

function tell(host: SimRuntimeHost, event: RuntimeEvent): void {
  for (const listener of host.listeners) listener(event);
}

/** Adds a line to one of the host's lists, which keep the newest ones. */
function record<T>(list: T[], line: T): void {
  list.push(line);
  if (list.length > REMOVED_KEPT) list.shift();
}

const wallMsOf = (host: SimRuntimeHost): number => host.world.epochMs + host.world.nowMs();

function newId(host: SimRuntimeHost): string {
  host.next += 1;
  return host.next.toString(16).padStart(12, '0');
}

/** How calls reach the engine: each takes a while, and an engine that is down refuses them. */
function callsTo(host: SimRuntimeHost, clock: Clock): { check: () => void; take: (ms: number) => Promise<void> } {
  function check(): void {
    if (host.down) throw new Fault('RUNTIME_UNAVAILABLE', 'the simulated container engine is down', 'later');
  }
  return {
    check,
    async take(ms) {
      check();
      await new Promise<void>((resolve) => clock.after(ms, resolve));
      check();
    },
  };
}

/** Probes of simulated containers: the program of the image answers them. */
export function createSimProber(host: SimRuntimeHost, clock: Clock): Prober {
  const { take } = callsTo(host, clock);
  return {
    async probe(target, timeoutMs) {
      await take(Math.min(host.latency.probe, timeoutMs));
      const sandbox = [...host.sandboxes.values()].find((s) => s.ip === target.host && s.state === 'ready');
      const running = [...host.containers.values()].filter(
        (c) => c.state.sandboxId === sandbox?.id && c.state.state === 'running',
      );
      const answering = running.find((c) => programOf(host, c).probe) ?? running[0];
      const refused = new Fault(
        'RUNTIME_PROBE',
        `dial tcp ${target.host}:${target.port}: connect: connection refused`,
        'later',
      );
      if (!answering) throw refused;
      const answer = programOf(host, answering).probe?.(target) ?? 200;
      if (answer instanceof Error) throw refused;
      if (target.type === 'grpc' && answer !== 200)
        throw new Fault('RUNTIME_PROBE', 'service unhealthy (responded with "NOT_SERVING")', 'later');
      return target.type === 'http' ? { status: answer } : {};
    },
  };
}

/** Volumes of simulated Pods: values in the memory of their host. */
export function createSimVolumes(host: SimRuntimeHost, clock: Clock): Volumes {
  const { take } = callsTo(host, clock);
  return {
    mountImage: ({ podUid, name }) => Promise.resolve({ hostPath: `/sim/volumes/${podUid}/${name}` }),
    async write({ podUid, name, files }) {
      await take(1);
      host.volumes.set(`${podUid}/${name}`, files);
      return { hostPath: `/sim/volumes/${podUid}/${name}` };
    },
    async makeEmptyDir({ podUid, name, mustExist = false }) {
      await take(1);
      if (mustExist && !host.emptyDirs.has(`${podUid}/${name}`))
        throw new Fault('RUNTIME_VOLUME_LOST', `/sim/volumes/${podUid}/${name} is missing`, 'later');
      host.emptyDirs.set(`${podUid}/${name}`, host.emptyDirs.get(`${podUid}/${name}`) ?? 0);
      return { hostPath: `/sim/volumes/${podUid}/${name}` };
    },
    async emptyDirBytes({ podUid, name }) {
      await take(1);
      return host.emptyDirs.get(`${podUid}/${name}`) ?? 0;
    },
    async openHostPath({ path, type }) {
      await take(1);
      if (host.badHostPaths.has(path))
        throw new Fault('RUNTIME_VOLUME', `hostPath type check failed: ${path} is not a ${type}`, 'later');
    },
    async owners() {
      await take(1);
      return [...new Set([...host.emptyDirs.keys(), ...host.volumes.keys()].map((key) => key.split('/')[0] ?? ''))];
    },
    async remove(podUid) {
      await take(1);
      for (const key of host.emptyDirs.keys()) if (key.startsWith(`${podUid}/`)) host.emptyDirs.delete(key);
      for (const key of host.volumes.keys()) if (key.startsWith(`${podUid}/`)) host.volumes.delete(key);
    },
  };
}

// The data plane of the simulator: remembers its rules. The first node that asks owns it.

/** Shared by the nodes of one simulated host. */
export interface SimDataplaneHost {
  owner: object | undefined;
  waiting: { who: object; take: () => void }[];
  services: ServicePort[];
  pods: Map<string, PodAttachment>;
  /** Addresses that this host answers for. */
  announced: readonly string[];
  /** Why no connection of a Pod passes on this host; undefined: they do. */
  failure?: string | undefined;
}

export function createSimDataplaneHost(): SimDataplaneHost {
  return { owner: undefined, waiting: [], services: [], pods: new Map(), announced: [] };
}

export interface SimDataplane extends Dataplane {
  /** The process was killed: the kernel frees its lock, and the rules stay. */
  crash(): void;
}

export function createSimDataplane(host: SimDataplaneHost): SimDataplane {
  const me = {};
  let network: NodeNetwork | undefined;

  function give(): void {
    if (host.owner === me) {
      const next = host.waiting.shift();
      host.owner = next?.who;
      next?.take();
    } else {
      host.waiting = host.waiting.filter((waiting) => waiting.who !== me);
    }
  }

  return {
    capabilities: () => Promise.resolve({ mode: 'sim', limits: [], ipv6: true }),
    prepareNode(next) {
      network = next;
      return Promise.resolve();
    },
    acquire() {
      assert(network, 'prepareNode comes before acquire');
      if (host.owner === undefined || host.owner === me) {
        host.owner = me;
        return Promise.resolve();
      }
      return new Promise((take) => host.waiting.push({ who: me, take }));
    },
    owns: () => host.owner === me,
    claimAddress: () => Promise.resolve(),
    useCarrier: () => false,
    attachPod(pod) {
      host.pods.set(pod.podUid, pod);
      return Promise.resolve();
    },
    detachPod(podUid) {
      host.pods.delete(podUid);
      return Promise.resolve();
    },
    applyServices(services) {
      assert(host.owner === me, 'only the owner of the data plane applies rules');
      host.services = services;
      return Promise.resolve();
    },
    selfTest() {
      const result: TestResult =
        host.failure === undefined
          ? { result: 'passed', detail: 'simulated' }
          : { result: 'failed', detail: host.failure };
      return Promise.resolve({ services: result, dns: result });
    },
    applyRoutes: () => Promise.resolve(),
    applyPolicies: () => Promise.resolve(),
    announce(ips) {
      host.announced = ips;
      return Promise.resolve();
    },
    applyHealthChecks: () => Promise.resolve(),
    release() {
      give();
      return Promise.resolve();
    },
    removeAll() {
      host.pods.clear();
      host.services = [];
      return Promise.resolve();
    },
    crash: give,
  };
}
