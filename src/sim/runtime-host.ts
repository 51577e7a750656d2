/**
 * The state of the simulated container engine: sandboxes and containers as plain data in virtual time. Like a real
 * engine, it belongs to a host and outlives the host's nodes, so a node that crashes and restarts finds its containers
 * in whatever state they have reached.
 * Owns: which containers run, when they exit and how they respond; programs are selected by image name.
 * Imports: ports, base.
 * Read next: runtime.ts (a node's access to the engine).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import type {
  ContainerSpec,
  RuntimeContainerState,
  RuntimeEvent,
  SandboxSpec,
  SandboxState,
} from '#src/base/ports/runtime.ts';
import type { SimWorld } from './clock.ts';

/** The behaviour of the containers of an image. It may be changed while they run. */
export interface SimContainerProgram {
  /** The time after which the container exits by itself; undefined if it runs until it is stopped. */
  runMs?: number;
  exitCode?: number;
  /** How long the container takes to exit after SIGTERM; with 'never' it waits for SIGKILL. */
  termMs?: number | 'never';
  /** The user of the image; '' or absent: root. */
  user?: string;
  /** The image's STOPSIGNAL. */
  stopSignal?: string;
  /** The termination message. */
  lastWords?: string;
  pull?: 'fails' | 'absent' | 'private';
  /** If set, starting the container fails with this error, as for a command that does not exist. */
  startFails?: string;
  /** Answers HTTP and TCP probes; an Error is a refused connection. */
  probe?: (target: ProbeTarget) => number | Error;
  /**
   * Answers exec calls. Returning an Error fails both the output and the exit of the session, as when the engine cuts
   * the stream.
   */
  exec?: (command: string[]) => { exitCode: number; output?: string } | Error;
  output?: string;
  /** Processor and memory use while the container runs. */
  uses?: { cpuMillis: number; memoryBytes: number };
}

export interface SimRuntimeHost {
  readonly world: SimWorld;
  readonly programs: Map<string, SimContainerProgram>;
  /** Takes precedence over `programs`, for containers that behave differently from others of the same image. */
  programFor?: (spec: ContainerSpec) => SimContainerProgram | undefined;
  /** The user of images whose program names none; by default root. */
  imageUser?: string;
  /** Milliseconds that each kind of work takes. */
  latency: { pull: number; sandbox: number; create: number; start: number; probe: number };
  /** If set, a pull also waits for this. */
  download?: (image: string) => Promise<void>;
  /** While true, the engine is down and rejects every call with RUNTIME_UNAVAILABLE. Containers keep running. */
  down: boolean;
  /** While set, the engine runs and refuses every call with this code. */
  refusal?: 'RUNTIME_PERMISSION' | 'RUNTIME_REFUSED' | 'RUNTIME_UNSUPPORTED';
  readonly sandboxes: Map<string, SandboxState & { node: string }>;
  readonly containers: Map<string, SimContainer>;
  /** The ids of the containers that run. Measurements count them after every event. */
  readonly running: Set<string>;
  readonly volumes: Map<string, Record<string, { content: Uint8Array; mode: number }>>;
  /** The bytes used by each emptyDir, keyed by `podUid/name`. */
  readonly emptyDirs: Map<string, number>;
  /** The uids of the Pods that have a folder, each with the note saved in it. */
  readonly podFolders: Map<string, string | undefined>;
  /** The group id that was assigned to each host path. */
  readonly groups: Map<string, number>;
  /** The images that no container uses, newest first. */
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
  /** The Pods that had a container removed while it was running, newest last. */
  readonly removedRunning: string[];
  next: number;
}

export interface SimContainer {
  /** Replaces the `uses` of its program from the time `sinceMs`, at which it had used `cpuMicros`. */
  load?: { uses: NonNullable<SimContainerProgram['uses']>; sinceMs: number; cpuMicros: number };
  state: RuntimeContainerState;
  spec: ContainerSpec;
  node: string;
}

export const SIGKILL_EXIT_CODE = 137;
const REMOVED_KEPT = 10_000;

export function createSimRuntimeHost(world: SimWorld): SimRuntimeHost {
  return {
    world,
    programs: new Map(),
    latency: { pull: 50, sandbox: 20, create: 5, start: 10, probe: 1 },
    down: false,
    sandboxes: new Map(),
    containers: new Map(),
    running: new Set(),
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

export function programOfSimContainer(host: SimRuntimeHost, container: SimContainer): SimContainerProgram {
  return host.programFor?.(container.spec) ?? host.programs.get(container.spec.image) ?? {};
}

/** Ends the process of a container, and informs the listeners. */
export function exitSimContainer(host: SimRuntimeHost, id: string, exitCode: number, reason?: string): void {
  const container = host.containers.get(id);
  if (container?.state.state !== 'running') return;
  const { lastWords } = programOfSimContainer(host, container);
  host.running.delete(id);
  container.state = {
    ...container.state,
    ...(lastWords === undefined ? {} : { message: lastWords }),
    state: 'exited',
    exitCode,
    reason: reason ?? (exitCode === 0 ? 'Completed' : 'Error'),
    finishedAtMs: simHostWallMs(host),
  };
  const { podUid, sandboxId } = container.state;
  emitSimRuntimeEvent(host, { type: 'containerExited', podUid, sandboxId, containerId: id });
}

/** Removes a sandbox's network namespace with all its containers, as a power cut of the host does. */
export function loseSimSandbox(host: SimRuntimeHost, id: string): void {
  for (const container of host.containers.values())
    if (container.state.sandboxId === id) exitSimContainer(host, container.state.id, SIGKILL_EXIT_CODE);
  const sandbox = host.sandboxes.get(id);
  if (!sandbox) return;
  host.sandboxes.set(id, { ...sandbox, state: 'notReady' });
  emitSimRuntimeEvent(host, { type: 'sandboxExited', podUid: sandbox.podUid, sandboxId: id });
}

export function emitSimRuntimeEvent(host: SimRuntimeHost, event: RuntimeEvent): void {
  for (const listener of host.listeners) listener(event);
}

/** Appends an item to one of the host's bounded lists, dropping the oldest item if the list is full. */
export function appendToBoundedList<T>(list: T[], line: T): void {
  list.push(line);
  if (list.length > REMOVED_KEPT) list.shift();
}

export const simHostWallMs = (host: SimRuntimeHost): number => host.world.epochMs + host.world.nowMs();

export function nextSimRuntimeId(host: SimRuntimeHost): string {
  host.next += 1;
  return host.next.toString(16).padStart(12, '0');
}

/** Returns helpers for calls to the engine: each call takes some time, and an engine that is down rejects it. */
export function createSimRuntimeCallHelpers(
  host: SimRuntimeHost,
  clock: Clock,
): { check: () => void; take: (ms: number) => Promise<void> } {
  function check(): void {
    if (host.down) throw new KontikiError('RUNTIME_UNAVAILABLE', 'the simulated container engine is down', 'later');
    if (host.refusal !== undefined)
      throw new KontikiError(host.refusal, 'the simulated container engine refuses', 'never');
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

export function usageOfSimContainer(
  host: SimRuntimeHost,
  container: SimContainer,
): { cpuMicros: number; memoryBytes: number } {
  const {
    uses = programOfSimContainer(host, container).uses,
    sinceMs = container.state.startedAtMs ?? 0,
    cpuMicros = 0,
  } = container.load ?? {};
  const { cpuMillis = 1, memoryBytes = 1024 * 1024 } = uses ?? {};
  return { cpuMicros: cpuMicros + (simHostWallMs(host) - sinceMs) * cpuMillis, memoryBytes };
}

/** Changes what a running container uses from now on. */
export function setSimContainerUsage(
  host: SimRuntimeHost,
  container: SimContainer,
  uses: NonNullable<SimContainerProgram['uses']>,
): void {
  container.load = { uses, sinceMs: simHostWallMs(host), cpuMicros: usageOfSimContainer(host, container).cpuMicros };
}
