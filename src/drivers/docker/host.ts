/**
 * The state that the parts of the Docker driver share: the engine, the cache of its objects, and the functions that
 * inspect them.
 */
import { join } from 'node:path';
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode';
import type { BoundedCache } from '#src/base/bounded-cache.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import type { HostPorts } from '../host-ports/host-ports.ts';
import type { CgroupManager } from '../pods-cgroup/parent.ts';
import type { SubPathMounts } from '../volumes/sub-path-mounts.ts';
import { callDockerEngine, type DockerEngine, withDeadline } from './engine.ts';
import type { ImageUserGroupLookup } from './image-groups.ts';
import type { DockerImages } from './images.ts';
import type { SandboxlessPod, SandboxlessPods } from './sandboxless-pods.ts';
import type { TerminationMessages } from './termination-messages.ts';
import type { RemappedRootUser } from './user-namespace.ts';

/**
 * The default timeout for list and inspect calls. A container that cannot be inspected must not block a list
 * (moby#44300), and a list must not block all Pods.
 */
export const DOCKER_INSPECT_TIMEOUT_MS = 5000;
const INSPECTS_AT_ONCE = 8;

export interface DockerDriverState {
  node: string;
  /** The node's data directory. */
  directory: string;
  log: Log;
  engine: DockerEngine;
  images: DockerImages;
  imageGroups: ImageUserGroupLookup;
  hostPorts: HostPorts;
  terminationMessages: TerminationMessages;
  subPaths: SubPathMounts;
  /** Security options that the engine enforces: `name=seccomp,profile=default` and the like. */
  enforced: () => Promise<readonly string[]>;
  /** The host user that root in containers is mapped to, if the engine uses user namespaces. */
  remapped: () => Promise<RemappedRootUser | undefined>;
  /** Returns true if the engine is Podman, which also speaks Docker's API. */
  isPodman: () => Promise<boolean>;
  /** Returns the cgroup of all Pods, as the engine names it; absent if the engine chooses. */
  podsParent?: (() => Promise<string | undefined>) | undefined;
  /** The Pods that consist of one container. */
  sandboxlessPods: SandboxlessPods;
  /** The containers of sandboxless Pods that are created but not started yet. */
  coming: Map<string, PendingContainerStart>;
  /** The node-mounted volumes of each container, keyed by container id and kept until it starts (hidden-mounts.ts). */
  mounted: Map<string, string[]>;
  /** The ids of the containers that get `memory.oom.group` when they start. */
  oomGroups: Set<string>;
  /**
   * Returns the path of the start gate, the program that delays a sandboxless Pod until its network is connected;
   * undefined if it cannot be used here.
   */
  gate: () => Promise<string | undefined>;
  /** The directory of the Pods' hosts and resolv.conf files. */
  files: string;
  /** The Docker network mode of sandboxes. */
  networkMode: string;
  /**
   * Cached inspect results that cannot have changed: the results for exited containers, and for running containers for
   * which no event has arrived.
   */
  known: BoundedCache<string, ContainerInspectInfo>;
  /** The inspect calls in progress. A call that hangs is not repeated until it returns. */
  inspecting: Map<string, Promise<ContainerInspectInfo>>;
  /** The timeout for one list or inspect call. */
  answerTimeoutMs: number;
}

/** A container between its creation and its start. */
export interface PendingContainerStart {
  pod: SandboxlessPod;
  isFirst: boolean;
  /** The program that the start gate will exec; absent if the container has no gate. */
  program?: string | undefined;
  /** Called once this container has started or failed, to unblock the Pod's other containers. */
  settled: () => void;
}

/** Maps all items through an async function, with limited concurrency. */
export async function mapInspectsConcurrently<T, R>(items: T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index] as T);
  };
  await Promise.all(Array.from({ length: Math.min(INSPECTS_AT_ONCE, items.length) }, worker));
  return results;
}

export async function listOwnContainers(
  { engine, directory, node, answerTimeoutMs }: DockerDriverState,
  kind: 'sandbox' | 'container',
): Promise<ContainerInfo[]> {
  const label = [
    `${RUNTIME_DRIVER_LABELS.node}=${node}`,
    `${RUNTIME_DRIVER_LABELS.directory}=${directory}`,
    `${RUNTIME_DRIVER_LABELS.kind}=${kind}`,
  ];
  const asked = callDockerEngine(engine, 'list', engine.calls.listContainers({ all: true, filters: { label } }));
  asked.catch(() => undefined); // The call may still fail after the deadline.
  const late = (): Error =>
    new KontikiError(
      'RUNTIME_UNAVAILABLE',
      `the engine did not list its containers within ${answerTimeoutMs} ms`,
      'later',
    );
  const listed: unknown = await withDeadline(asked, answerTimeoutMs, late);
  if (!Array.isArray(listed)) throw nonsense(engine, 'a list of containers');
  return listed as ContainerInfo[];
}

const nonsense = ({ where }: DockerEngine, wanted: string): KontikiError =>
  new KontikiError(
    'RUNTIME_UNAVAILABLE',
    `what answers at ${where} is no container engine: it was asked for ${wanted}`,
    'later',
  );

export async function inspectDockerContainer(host: DockerDriverState, id: string): Promise<ContainerInspectInfo> {
  const { engine, known } = host;
  const info = await callDockerEngine(engine, `container ${id.slice(0, 12)}`, engine.calls.getContainer(id).inspect());
  if (!(info as Partial<ContainerInspectInfo>).State?.Status || !info.Id) throw nonsense(engine, 'one container');
  if (info.State.Running || info.State.Status === 'exited') known.set(info.Id, info);
  return info;
}

export const inspectContainerCached = (host: DockerDriverState, id: string): Promise<ContainerInspectInfo> => {
  const known = host.known.get(id);
  return known ? Promise.resolve(known) : inspectDockerContainer(host, id);
};

/**
 * Inspects a listed container. An inspect costs the engine 10 ms, so the cached result is used if the list shows an
 * unchanged state.
 */
export async function inspectListedContainer(
  host: DockerDriverState,
  listed: ContainerInfo,
): Promise<ContainerInspectInfo | undefined> {
  const known = host.known.get(listed.Id);
  if (known && known.State.Status === listed.State) return known;
  const late = (): Error =>
    new KontikiError('RUNTIME_UNAVAILABLE', `container ${listed.Id.slice(0, 12)} cannot be inspected`, 'later');
  let work = host.inspecting.get(listed.Id);
  if (!work) {
    work = inspectDockerContainer(host, listed.Id).finally(() => host.inspecting.delete(listed.Id));
    work.catch(() => undefined); // The call may still fail after the deadline.
    host.inspecting.set(listed.Id, work);
  }
  try {
    return await withDeadline(work, host.answerTimeoutMs, late);
  } catch (error) {
    if (error instanceof KontikiError && error.code === 'RUNTIME_NOT_FOUND') return undefined;
    throw error;
  }
}

export async function cgroupManagerOf({ engine, enforced }: DockerDriverState): Promise<CgroupManager> {
  if ((await enforced()).includes('name=rootless')) return 'none';
  const { CgroupDriver } = (await callDockerEngine(engine, 'info', engine.calls.info())) as { CgroupDriver?: string };
  return CgroupDriver === 'systemd' || CgroupDriver === 'cgroupfs' ? CgroupDriver : 'none';
}

/** The folder of one sandbox: its Pod's hosts, resolv.conf and termination messages. */
export const sandboxFilesDirectory = (host: DockerDriverState, podUid: string, attempt: number): string =>
  join(host.files, `${podUid}-${attempt}`);
