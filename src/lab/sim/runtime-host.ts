/**
 * The state of the simulated container engine: sandboxes and containers as values in virtual time. It belongs to a
 * simulated host and outlives its nodes, as a real engine does: a node that crashes and comes back finds its
 * containers in the state that they have reached.
 * Owns: what runs, when it ends, how it answers; programs are given by image name.
 * Imports: ports, std.
 * Read next: runtime.ts (a node's access to it).
 */
import { Fault } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import type {
  ContainerSpec,
  ContainerState,
  RuntimeEvent,
  SandboxSpec,
  SandboxState,
} from '#src/base/ports/runtime.ts';
import type { World } from './clock.ts';

/** The behaviour of the containers of an image. It may be changed while they run. */
export interface SimProgram {
  /** The container ends by itself after this time; undefined if it runs until it is stopped. */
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
  pull?: 'fails' | 'absent' | 'private';
  /** The error for a command that does not exist. */
  startFails?: string;
  /** Answers HTTP and TCP probes; an Error is a refused connection. */
  probe?: (target: ProbeTarget) => number | Error;
  /** An error fails both the output and the exit of the session, as a stream that the engine cuts does. */
  exec?: (command: string[]) => { exitCode: number; output?: string } | Error;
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
  /** While set, every call is refused with RUNTIME_UNAVAILABLE: the engine is down, containers keep running. */
  down: boolean;
  /** While set, the engine runs and refuses every call with this code. */
  refusal?: 'RUNTIME_PERMISSION' | 'RUNTIME_REFUSED' | 'RUNTIME_UNSUPPORTED';
  readonly sandboxes: Map<string, SandboxState & { node: string }>;
  readonly containers: Map<string, SimContainer>;
  readonly volumes: Map<string, Record<string, { content: Uint8Array; mode: number }>>;
  /** Bytes in emptyDirs, by `podUid/name`. */
  readonly emptyDirs: Map<string, number>;
  /** The Pods that have a folder, with their notes. */
  readonly podFolders: Map<string, string | undefined>;
  /** The group that each path of the host was given to. */
  readonly groups: Map<string, number>;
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

export interface SimContainer {
  state: ContainerState;
  spec: ContainerSpec;
  node: string;
}

export const SIGKILL_EXIT = 137;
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
    podFolders: new Map(),
    groups: new Map(),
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

export function programOf(host: SimRuntimeHost, container: SimContainer): SimProgram {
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
  emit(host, { type: 'containerExited', podUid, sandboxId, containerId: id });
}

/** Removes a sandbox's network namespace with all its containers, as a power cut of the host does. */
export function loseSandbox(host: SimRuntimeHost, id: string): void {
  for (const container of host.containers.values())
    if (container.state.sandboxId === id) endContainer(host, container.state.id, SIGKILL_EXIT);
  const sandbox = host.sandboxes.get(id);
  if (!sandbox) return;
  host.sandboxes.set(id, { ...sandbox, state: 'notReady' });
  emit(host, { type: 'sandboxExited', podUid: sandbox.podUid, sandboxId: id });
}

export function emit(host: SimRuntimeHost, event: RuntimeEvent): void {
  for (const listener of host.listeners) listener(event);
}

/** Adds a line to one of the host's lists, which keep the newest ones. */
export function record<T>(list: T[], line: T): void {
  list.push(line);
  if (list.length > REMOVED_KEPT) list.shift();
}

export const wallMsOf = (host: SimRuntimeHost): number => host.world.epochMs + host.world.nowMs();

export function newId(host: SimRuntimeHost): string {
  host.next += 1;
  return host.next.toString(16).padStart(12, '0');
}

/** How calls reach the engine: each takes a while, and an engine that is down refuses them. */
export function callsTo(
  host: SimRuntimeHost,
  clock: Clock,
): { check: () => void; take: (ms: number) => Promise<void> } {
  function check(): void {
    if (host.down) throw new Fault('RUNTIME_UNAVAILABLE', 'the simulated container engine is down', 'later');
    if (host.refusal !== undefined) throw new Fault(host.refusal, 'the simulated container engine refuses', 'never');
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
