/**
 * Pods of one container. It has the Pod's namespaces to itself, so that the engine starts one container and not two. Everything
 * else of the sandbox is a file of the node. The node also holds the network open: packets that a program has sent leave after its
 * end, and clients that connect meanwhile are refused at once. A container that comes while another one runs (`kubectl debug`)
 * joins it; one that comes later has a new network.
 */
import { closeSync, existsSync, openSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Log } from '#src/base/ports/log.ts';
import type { SandboxSpec, SandboxState } from '#src/base/ports/runtime.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { isOfContainer } from '../engines/container-processes.ts';
import { readJson, writeJson } from '../system/json-files.ts';
import { bootId, startTimeOf } from '../system/process-identity.ts';
import { withDeadline } from './engine.ts';
import type { SandboxFacts } from './specs.ts';

/** The sandbox's file in the folder of the Pod's hosts file. */
const FILE = 'sandbox.json';
const PREFIX = 'lone-';
/** A container that hangs in its start holds up those of the same Pod for this long. */
const START_MS = 20_000;

interface Stored {
  spec: SandboxSpec;
  createdAtMs: number;
  /** The life of the machine in which it was made: mounts and namespaces end with that. */
  machine: string;
  isStopped: boolean;
}

/** A container of such a Pod. */
export interface Member {
  id: string;
  /** 0: it does not run; undefined: the engine could not tell yet. */
  pid: number | undefined;
  /** The container has joined no other one. */
  isFirst: boolean;
}

/** A container as its labels describe it. */
export interface FoundMember extends Member {
  sandboxId: string;
  podUid: string;
  podName: string;
}

export interface LonePod extends Stored {
  id: string;
  /** Containers that were started and not removed; they may have ended. */
  members: Map<string, Member>;
  /** The container that will have the network; resolves when it runs or has failed. */
  coming?: Promise<void> | undefined;
  /** An open file that keeps the network alive. */
  netns?: number;
}

export interface LonePods {
  make(spec: SandboxSpec, directory: string): Promise<SandboxState>;
  /** The Pod of this sandbox; undefined if there is none. */
  find(sandboxId: string): Promise<LonePod | undefined>;
  /** The member of this id, if it was started before. */
  member(containerId: string): Promise<Member | undefined>;
  /** The engine does not have it any more. */
  forget(containerId: string): Promise<void>;
  list(): Promise<SandboxState[]>;
  /** Called when the containers of a Pod have ended. */
  stop(lone: LonePod): void;
  remove(lone: LonePod): Promise<void>;
}

export const isLone = (sandboxId: string): boolean => sandboxId.startsWith(PREFIX);

/** `files`: the folder with one folder for each sandbox. `containers`: all that the engine has for this node. */
export function createLonePods(files: string, containers: () => Promise<FoundMember[]>, log: Log): LonePods {
  let loading: Promise<Map<string, LonePod>> | undefined;
  let life: string | undefined;
  const machine = (): string => (life ??= `${bootId()} ${startTimeOf(1)}`);

  async function load(): Promise<Map<string, LonePod>> {
    const found = new Map<string, LonePod>();
    for (const name of existsSync(files) ? readdirSync(files) : []) {
      const stored = readJson<Stored>(join(files, name, FILE));
      if (stored) found.set(`${PREFIX}${name}`, { ...stored, id: `${PREFIX}${name}`, members: new Map() });
    }
    for (const { sandboxId, podUid, podName, ...member } of await containers()) {
      if (!isLone(sandboxId)) continue;
      // A power cut may have taken the file, and left the container.
      const lone = found.get(sandboxId) ?? lostPod(sandboxId, { podUid, podName });
      found.set(sandboxId, lone);
      lone.members.set(member.id, member);
    }
    for (const lone of found.values()) hold(lone);
    return found;
  }

  function hold(lone: LonePod): void {
    const member = runningIn(lone);
    try {
      if (member?.pid !== undefined) holdNetwork(lone, member.pid);
    } catch (error) {
      log.debug('the network of a pod is not held', { sandbox: lone.id, error: messageOf(error) });
    }
  }

  /** Reads all Pods once; a failed try is made again. */
  const all = (): Promise<Map<string, LonePod>> =>
    (loading ??= load().catch((error: unknown) => {
      loading = undefined;
      throw error;
    }));

  /** Fills in what the engine could not report when this node started. */
  async function learn(known: Map<string, LonePod>): Promise<void> {
    const uncertain = [...known.values()].filter((lone) => unknownIn(lone));
    if (uncertain.length === 0) return;
    const found = new Map((await containers()).map((member) => [member.id, member]));
    for (const lone of uncertain) {
      for (const member of lone.members.values()) {
        if (member.pid !== undefined) continue;
        if (found.has(member.id)) member.pid = found.get(member.id)?.pid;
        else lone.members.delete(member.id);
      }
      hold(lone);
    }
  }

  const directoryOf = ({ id }: LonePod): string => join(files, id.slice(PREFIX.length));

  return {
    async make(spec, directory) {
      const id = `${PREFIX}${directory.slice(files.length + 1)}`;
      const stored = { spec, createdAtMs: Date.now(), machine: machine(), isStopped: false };
      const known = await all();
      writeJson(join(directory, FILE), stored);
      const before = known.get(id);
      if (before) letGo(before);
      const lone = { ...stored, id, members: new Map<string, Member>() };
      known.set(id, lone);
      return stateOf(lone, machine());
    },
    find: async (sandboxId) => (isLone(sandboxId) ? (await all()).get(sandboxId) : undefined),
    member: async (id) => [...(await all()).values()].flatMap(({ members }) => members.get(id) ?? [])[0],
    async forget(id) {
      const known = await loading?.catch(() => undefined); // The caller gets the error.
      for (const lone of known?.values() ?? [])
        if (lone.members.delete(id)) rmSync(failureFile(files, lone.id, id), { force: true });
    },
    async list() {
      const known = await all();
      await learn(known);
      return [...known.values()].map((lone) => stateOf(lone, machine()));
    },
    stop(lone) {
      lone.isStopped = true;
      letGo(lone);
      const { spec, createdAtMs, machine: madeIn, isStopped } = lone;
      try {
        writeJson(join(directoryOf(lone), FILE), { spec, createdAtMs, machine: madeIn, isStopped });
      } catch (error) {
        // The disk is full, or the file was removed: the next life of the node stops the sandbox once more.
        log.debug('that a sandbox was stopped is not noted', { sandbox: lone.id, error: messageOf(error) });
      }
    },
    async remove(lone) {
      letGo(lone);
      rmSync(directoryOf(lone), { recursive: true, force: true });
      (await all()).delete(lone.id);
    },
  };
}

/** The file of a sandbox with the reason why a container was not started: the engine does not know it. */
export const failureFile = (files: string, sandboxId: string, containerId: string): string =>
  join(files, sandboxId.slice(PREFIX.length), `start-failed-${containerId.slice(0, 12)}`);

/** A Pod whose file is lost. Its settings are unknown, so it is recreated. */
function lostPod(id: string, { podUid, podName }: { podUid: string; podName: string }): LonePod {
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

function stateOf(lone: LonePod, machine: string): SandboxState {
  const { id, spec, createdAtMs, isStopped } = lone;
  const netnsPath = networkOf(lone);
  return {
    id,
    podUid: spec.podUid,
    attempt: spec.attempt,
    state: isStopped || lone.machine !== machine ? 'notReady' : 'ready',
    ...(netnsPath === undefined ? {} : { netnsPath }),
    ...(spec.podIp === undefined || spec.hostNetwork ? {} : { ip: spec.podIp }),
    createdAtMs,
    labels: spec.labels,
  };
}

/** A running container; all containers of the Pod are in its network. */
export function runningIn({ members }: LonePod): Member | undefined {
  // A container that has just ended may still be in its group, and has no network any more.
  const running = [...members.values()].filter(
    ({ id, pid = 0 }) => isOfContainer(pid, id) && startTimeOf(pid) !== undefined,
  );
  return running.find(({ isFirst }) => isFirst) ?? running[0];
}

const unknownIn = ({ members }: LonePod): Member | undefined =>
  [...members.values()].find(({ pid }) => pid === undefined);

export function networkOf(lone: LonePod): string | undefined {
  const member = lone.spec.hostNetwork ? undefined : runningIn(lone);
  return member && `/proc/${member.pid}/ns/net`;
}

export function holdNetwork(lone: LonePod, pid: number): void {
  if (lone.spec.hostNetwork) return;
  const before = lone.netns;
  lone.netns = openSync(`/proc/${pid}/ns/net`, 'r');
  if (before !== undefined) closeSync(before);
}

function letGo(lone: LonePod): void {
  if (lone.netns !== undefined) closeSync(lone.netns);
  delete lone.netns;
}

/**
 * The container whose network a new one joins; undefined: the new one makes it, and the next waits until `settled` is
 * called. Faults: RUNTIME_UNAVAILABLE.
 */
export async function takePlace(lone: LonePod): Promise<{ mate?: Member; settled: () => void }> {
  const late = (): Error =>
    new Fault('RUNTIME_UNAVAILABLE', `another container of pod ${lone.spec.podName} is still being started`, 'later');
  while (lone.coming) await withDeadline(lone.coming, START_MS, late);
  const mate = runningIn(lone);
  if (mate) return { mate, settled: () => undefined };
  // The unknown container may have the Pod's network, and a second one would take the address from it.
  const unknown = unknownIn(lone);
  if (unknown) {
    const what = `container ${unknown.id.slice(0, 12)} of pod ${lone.spec.podName} cannot be inspected yet`;
    throw new Fault('RUNTIME_UNAVAILABLE', what, 'later');
  }
  const { promise, resolve } = Promise.withResolvers<void>();
  lone.coming = promise;
  return {
    settled() {
      if (lone.coming === promise) lone.coming = undefined;
      resolve();
    },
  };
}

export function factsOf({ id, spec }: LonePod): SandboxFacts {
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
