/**
 * Single-container Pods. The container owns the Pod's namespaces, so that the engine starts one container instead of
 * two. The rest of the sandbox is only a file on the node. The node also keeps the network namespace open, so that
 * packets that a program has sent still leave after it exits, and clients that connect in the meantime are refused at
 * once. A container that is added while another runs (`kubectl debug`) joins it; a container that starts later gets a
 * new network namespace.
 */
import { closeSync, existsSync, openSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Log } from '#src/base/ports/log.ts';
import type { SandboxSpec, SandboxState } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isContainerProcess } from '../engines/container-processes.ts';
import { readJsonFile, writeJsonFileAtomic } from '../system/json-files.ts';
import { bootId, processStartTime } from '../system/process-identity.ts';
import { withDeadline } from './engine.ts';
import type { DockerSandboxInfo } from './specs.ts';

/** The name of the sandbox's state file, in the same directory as the Pod's hosts file. */
const FILE = 'sandbox.json';
/** The prefix of these sandboxes' ids. Existing containers carry it, so it cannot change. */
const PREFIX = 'lone-';
/** How long a container that hangs while starting may block other containers of its Pod. */
const START_MS = 20_000;

interface Stored {
  spec: SandboxSpec;
  createdAtMs: number;
  /** The machine boot in which the sandbox was created. Mounts and namespaces do not survive a reboot. */
  machine: string;
  isStopped: boolean;
}

/** A container of a sandboxless Pod. */
export interface SandboxlessPodContainer {
  id: string;
  /** The container's PID; 0 if it is not running, and undefined if the engine has not reported it yet. */
  pid: number | undefined;
  /** True if the container owns its namespaces and has not joined another container. */
  isFirst: boolean;
}

/** A container as its labels describe it. */
export interface ListedSandboxlessContainer extends SandboxlessPodContainer {
  sandboxId: string;
  podUid: string;
  podName: string;
}

export interface SandboxlessPod extends Stored {
  id: string;
  /** The containers that were started and not yet removed; they may have exited. */
  members: Map<string, SandboxlessPodContainer>;
  /** Set while the container that will own the network is starting; resolves when it runs or has failed. */
  coming?: Promise<void> | undefined;
  /** A file descriptor that keeps the network namespace alive. */
  netns?: number;
}

export interface SandboxlessPods {
  make(spec: SandboxSpec, directory: string): Promise<SandboxState>;
  /** The Pod of this sandbox; undefined if there is none. */
  find(sandboxId: string): Promise<SandboxlessPod | undefined>;
  /** The container with this id, if it has been started. */
  member(containerId: string): Promise<SandboxlessPodContainer | undefined>;
  /** Drops a container that the engine no longer has. */
  forget(containerId: string): Promise<void>;
  list(): Promise<SandboxState[]>;
  /** Called when the containers of a Pod have exited. */
  stop(pod: SandboxlessPod): void;
  remove(pod: SandboxlessPod): Promise<void>;
}

export const isSandboxlessPodId = (sandboxId: string): boolean => sandboxId.startsWith(PREFIX);

/**
 * Creates the registry of sandboxless Pods. `files` is the directory with one subdirectory per sandbox.
 * `containers` lists all of this node's containers in the engine.
 */
export function createSandboxlessPods(
  files: string,
  containers: () => Promise<ListedSandboxlessContainer[]>,
  log: Log,
): SandboxlessPods {
  let loading: Promise<Map<string, SandboxlessPod>> | undefined;
  let life: string | undefined;
  const machine = (): string => (life ??= `${bootId()} ${processStartTime(1)}`);

  async function load(): Promise<Map<string, SandboxlessPod>> {
    const found = new Map<string, SandboxlessPod>();
    for (const name of existsSync(files) ? readdirSync(files) : []) {
      const stored = readJsonFile<Stored>(join(files, name, FILE));
      if (stored) found.set(`${PREFIX}${name}`, { ...stored, id: `${PREFIX}${name}`, members: new Map() });
    }
    for (const { sandboxId, podUid, podName, ...member } of await containers()) {
      if (!isSandboxlessPodId(sandboxId)) continue;
      // A power cut may have lost the state file but left the container.
      const pod = found.get(sandboxId) ?? lostPod(sandboxId, { podUid, podName });
      found.set(sandboxId, pod);
      pod.members.set(member.id, member);
    }
    for (const pod of found.values()) hold(pod);
    return found;
  }

  function hold(pod: SandboxlessPod): void {
    const member = findRunningContainer(pod);
    try {
      if (member?.pid !== undefined) keepNetnsOpen(pod, member.pid);
    } catch (error) {
      log.debug('failed to keep the network namespace of a Pod open', {
        sandbox: pod.id,
        error: errorMessageOf(error),
      });
    }
  }

  /** Loads all Pods once; a failed load is retried. */
  const all = (): Promise<Map<string, SandboxlessPod>> =>
    (loading ??= load().catch((error: unknown) => {
      loading = undefined;
      throw error;
    }));

  /**
   * Looks up the PIDs that the engine could not report when this node started, and drops containers that no longer
   * exist.
   */
  async function learn(known: Map<string, SandboxlessPod>): Promise<void> {
    const uncertain = [...known.values()].filter((pod) => unknownIn(pod));
    if (uncertain.length === 0) return;
    const found = new Map((await containers()).map((member) => [member.id, member]));
    for (const pod of uncertain) {
      for (const member of pod.members.values()) {
        if (member.pid !== undefined) continue;
        if (found.has(member.id)) member.pid = found.get(member.id)?.pid;
        else pod.members.delete(member.id);
      }
      hold(pod);
    }
  }

  const directoryOf = ({ id }: SandboxlessPod): string => join(files, id.slice(PREFIX.length));

  return {
    async make(spec, directory) {
      const id = `${PREFIX}${directory.slice(files.length + 1)}`;
      const stored = { spec, createdAtMs: Date.now(), machine: machine(), isStopped: false };
      const known = await all();
      writeJsonFileAtomic(join(directory, FILE), stored);
      const before = known.get(id);
      if (before) letGo(before);
      const pod = { ...stored, id, members: new Map<string, SandboxlessPodContainer>() };
      known.set(id, pod);
      return stateOf(pod, machine());
    },
    find: async (sandboxId) => (isSandboxlessPodId(sandboxId) ? (await all()).get(sandboxId) : undefined),
    member: async (id) => [...(await all()).values()].flatMap(({ members }) => members.get(id) ?? [])[0],
    async forget(id) {
      const known = await loading?.catch(() => undefined); // A load error is reported to the caller that started the load.
      for (const pod of known?.values() ?? [])
        if (pod.members.delete(id)) rmSync(startFailureFilePath(files, pod.id, id), { force: true });
    },
    async list() {
      const known = await all();
      await learn(known);
      return [...known.values()].map((pod) => stateOf(pod, machine()));
    },
    stop(pod) {
      pod.isStopped = true;
      letGo(pod);
      const { spec, createdAtMs, machine: madeIn, isStopped } = pod;
      try {
        writeJsonFileAtomic(join(directoryOf(pod), FILE), { spec, createdAtMs, machine: madeIn, isStopped });
      } catch (error) {
        // The disk is full, or the file was removed. After a restart the node will simply stop the sandbox again.
        log.debug('failed to save the stopped state of a Pod sandbox to disk', {
          sandbox: pod.id,
          error: errorMessageOf(error),
        });
      }
    },
    async remove(pod) {
      letGo(pod);
      rmSync(directoryOf(pod), { recursive: true, force: true });
      (await all()).delete(pod.id);
    },
  };
}

/** The path of the file that records why a container failed to start, which the engine does not know. */
export const startFailureFilePath = (files: string, sandboxId: string, containerId: string): string =>
  join(files, sandboxId.slice(PREFIX.length), `start-failed-${containerId.slice(0, 12)}`);

/** A placeholder for a Pod whose state file is lost. Its settings are unknown, so the Pod is recreated. */
function lostPod(id: string, { podUid, podName }: { podUid: string; podName: string }): SandboxlessPod {
  const attempt = Number(/-(\d+)$/.exec(id)?.[1] ?? 0);
  const names = { podUid, podName, podNamespace: '', hostname: '' };
  return {
    id,
    spec: { ...names, attempt, hostNetwork: false, labels: {} },
    createdAtMs: 0,
    machine: '',
    isStopped: true,
    members: new Map(),
  };
}

function stateOf(pod: SandboxlessPod, machine: string): SandboxState {
  const { id, spec, createdAtMs, isStopped } = pod;
  const netnsPath = sandboxlessPodNetnsPath(pod);
  return {
    id,
    podUid: spec.podUid,
    attempt: spec.attempt,
    state: isStopped || pod.machine !== machine ? 'notReady' : 'ready',
    ...(netnsPath === undefined ? {} : { netnsPath }),
    ...(spec.podIp === undefined || spec.hostNetwork ? {} : { ip: spec.podIp }),
    createdAtMs,
    labels: spec.labels,
  };
}

/** A running container of the Pod. All containers of the Pod share its network. */
export function findRunningContainer({ members }: SandboxlessPod): SandboxlessPodContainer | undefined {
  // A container that has just exited may still be in its cgroup, but no longer has a network.
  const running = [...members.values()].filter(
    ({ id, pid = 0 }) => isContainerProcess(pid, id) && processStartTime(pid) !== undefined,
  );
  return running.find(({ isFirst }) => isFirst) ?? running[0];
}

const unknownIn = ({ members }: SandboxlessPod): SandboxlessPodContainer | undefined =>
  [...members.values()].find(({ pid }) => pid === undefined);

export function sandboxlessPodNetnsPath(pod: SandboxlessPod): string | undefined {
  const member = pod.spec.hostNetwork ? undefined : findRunningContainer(pod);
  return member && `/proc/${member.pid}/ns/net`;
}

export function keepNetnsOpen(pod: SandboxlessPod, pid: number): void {
  if (pod.spec.hostNetwork) return;
  const before = pod.netns;
  pod.netns = openSync(`/proc/${pid}/ns/net`, 'r');
  if (before !== undefined) closeSync(before);
}

function letGo(pod: SandboxlessPod): void {
  if (pod.netns !== undefined) closeSync(pod.netns);
  delete pod.netns;
}

/**
 * Returns the container whose network a new container must join (`mate`). If there is none, the new container creates
 * the network, and any further container waits until `settled` is called.
 * @throws RUNTIME_UNAVAILABLE.
 */
export async function joinOrClaimPodNetwork(
  pod: SandboxlessPod,
): Promise<{ mate?: SandboxlessPodContainer; settled: () => void }> {
  const late = (): Error =>
    new KontikiError(
      'RUNTIME_UNAVAILABLE',
      `another container of pod ${pod.spec.podName} is still being started`,
      'later',
    );
  while (pod.coming) await withDeadline(pod.coming, START_MS, late);
  const mate = findRunningContainer(pod);
  if (mate) return { mate, settled: () => undefined };
  // A container in an unknown state may own the Pod's network, and a second network would take the address away from
  // it.
  const unknown = unknownIn(pod);
  if (unknown) {
    const what = `container ${unknown.id.slice(0, 12)} of pod ${pod.spec.podName} cannot be inspected yet`;
    throw new KontikiError('RUNTIME_UNAVAILABLE', what, 'later');
  }
  const { promise, resolve } = Promise.withResolvers<void>();
  pod.coming = promise;
  return {
    settled() {
      if (pod.coming === promise) pod.coming = undefined;
      resolve();
    },
  };
}

export function sandboxlessPodInfo({ id, spec }: SandboxlessPod): DockerSandboxInfo {
  return {
    id,
    podUid: spec.podUid,
    podName: spec.podName,
    attempt: spec.attempt,
    hostNetwork: spec.hostNetwork,
    sharePids: false,
    ...(spec.hostPid ? { hostPid: true } : {}),
    ...(spec.hostIpc ? { hostIpc: true } : {}),
    ...(spec.podIp === undefined ? {} : { ip: spec.podIp }),
  };
}
