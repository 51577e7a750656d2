/** Creates, starts, stops and removes containers. */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerResources, ContainerSpec } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isCgroupV2, rejectMemoryLimitBelowUsage } from '../engines/cgroup.ts';
import { killContainerCgroup, setContainerOomGroup } from '../engines/cgroup-settings.ts';
import { createTerminationMessageFile } from '../engines/message-files.ts';
import {
  hasCapSysResource,
  hasSeLinux,
  RUNTIME_DRIVER_LABELS,
  buildContainerSecurityOptions,
} from '../engines/security.ts';
import { makeMountPoints } from '../volumes/mount-points.ts';
import { containerOpenFilesMax } from './open-files.ts';
import { explainSnapFailure } from './snap.ts';
import { callDockerEngine, dockerEngineError, dockerErrorMessage, dockerErrorStatus } from './engine.ts';
import { volumeFoldersOf } from '../volumes/volumes.ts';
import {
  sandboxFilesDirectory,
  inspectDockerContainer,
  inspectContainerCached,
  type DockerDriverState,
} from './host.ts';
import {
  connectAndUngateContainer,
  createSandboxlessContainer,
  killSandboxlessContainer,
} from './sandboxless-containers.ts';
import { sandboxlessPodInfo } from './sandboxless-pods.ts';
import { checkRecursiveReadOnly } from './read-only-mounts.ts';
import {
  buildDockerContainerRequest,
  DOCKER_MEMORY_BYTES_MIN,
  sandboxInfoFromLabels,
  toDockerResourceLimits,
} from './specs.ts';
import { nodeProvidedFileMounts } from '../engines/mounts.ts';
import { findUnpropagatedVolumeMount, selectMountedVolumePaths, readMountinfo } from './hidden-mounts.ts';
import { readDockerContainerUsage } from './usage.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const MOUNTS_HIDDEN: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'Pods with replicated or CSI volumes do not start on this node.',
  remedy: "Run the node in the engine's mount namespace, or make its data directory a shared mount of both.",
  afterMs: 0,
  expiresMs: 600_000,
};

export const randomNameSuffix = (): string => randomBytes(4).toString('hex');

export async function createContainer(
  host: DockerDriverState,
  sandboxId: string,
  spec: ContainerSpec,
): Promise<{ id: string; notes?: string[] }> {
  const { engine } = host;
  const sandboxless = await host.sandboxlessPods.find(sandboxId);
  const info = sandboxless ? undefined : await inspectContainerCached(host, sandboxId);
  const sandbox = sandboxless
    ? sandboxlessPodInfo(sandboxless)
    : sandboxInfoFromLabels(info?.Id ?? '', info?.Config.Labels ?? {});
  const directory = sandboxFilesDirectory(host, sandbox.podUid, sandbox.attempt);
  await checkRecursiveReadOnly(engine, spec.mounts);
  const enforced = await host.enforced();
  const securityOpt = buildContainerSecurityOptions(spec, enforced);
  const { supplementalGroups, notes } = await groupsOf(host, spec);
  const key = randomNameSuffix();
  const opened = await host.subPaths.open(spec.mounts, { podUid: sandbox.podUid, key });
  // Host files keep their existing SELinux labels; only files in the node's own directory are relabelled.
  const own = join(host.directory, '/');
  const mounts = opened.map((mount, i) => ({ ...mount, isOwn: spec.mounts[i]?.hostPath.startsWith(own) ?? false }));
  const files = filesFor(directory, spec);
  const mayWriteCgroup = process.getuid?.() === 0 && !enforced.includes('name=rootless');
  const isOomGroup = spec.isOomGroup === true && isCgroupV2() && mayWriteCgroup;
  try {
    await makeMountPoints({
      mounts: spec.mounts,
      opened,
      files: nodeProvidedFileMounts(files, spec),
      folders: volumeFoldersOf(host.directory, sandbox.podUid),
    });
    const body = buildDockerContainerRequest(
      {
        ...spec,
        mounts,
        supplementalGroups,
        isOomGroup,
        ...(cannotBeSpared(spec, enforced) ? { oomScoreAdj: 0 } : {}),
      },
      {
        owner: { node: host.node, directory: host.directory },
        sandbox,
        ...files,
        // Docker takes the hostname from the sandbox and rejects an explicit value, whereas Podman does not inherit it.
        ...(info && (await host.isPodman()) ? { hostname: info.Config.Hostname } : {}),
        securityOptions: securityOpt,
        remaps: (await host.remapped()) !== undefined,
        relabels: hasSeLinux(enforced),
        openFilesMax: containerOpenFilesMax({ isRootless: enforced.includes('name=rootless') }),
        podsParent: await host.podsParent?.(),
        unique: key,
      },
    );
    const id = sandboxless
      ? await createSandboxlessContainer(host, sandboxless, { spec, body })
      : (await callDockerEngine(engine, 'create container', engine.calls.createContainer(body))).id;
    host.subPaths.keepFor(id, key);
    const volumes = selectMountedVolumePaths(
      opened.map(({ hostPath }) => hostPath),
      host.directory,
      readMountinfo('self'),
    );
    if (volumes.length > 0) host.mounted.set(id, volumes);
    if (isOomGroup) host.oomGroups.add(id);
    // The sandbox was removed while this container was being created, so its removal missed the container.
    if (sandboxless?.isStopped) {
      await removeDockerContainer(host, id);
      throw new KontikiError('RUNTIME_NOT_FOUND', `the sandbox of pod ${sandboxless.spec.podName} is gone`, 'later');
    }
    const { memoryBytes = Infinity } = spec.resources;
    if (memoryBytes < DOCKER_MEMORY_BYTES_MIN)
      notes.push(`the memory limit of ${memoryBytes} bytes is below what the engine takes; it is 6 MiB`);
    return notes.length === 0 ? { id } : { id, notes };
  } catch (error) {
    await host.subPaths.close(key);
    throw await explainSnapFailure(engine, error);
  }
}

/**
 * Returns the Pod's supplementary groups, plus the image's groups that the engine would drop. A container still runs if
 * its image's groups cannot be read.
 */
async function groupsOf(
  host: DockerDriverState,
  spec: ContainerSpec,
): Promise<{ supplementalGroups: number[]; notes: string[] }> {
  const { user, supplementalGroups = [] } = spec;
  if (user?.gid === undefined) return { supplementalGroups, notes: [] };
  try {
    const ofImage = await host.imageGroups(spec.engineImage ?? spec.image, user);
    return { supplementalGroups: [...new Set([...ofImage, ...supplementalGroups])], notes: [] };
  } catch (error) {
    if (isKontikiError(error, 'RUNTIME_UNAVAILABLE')) throw error;
    return {
      supplementalGroups,
      notes: [`the user lacks the groups that the image gives it: ${errorMessageOf(error)}`],
    };
  }
}

/**
 * Returns true if the container asks for a negative OOM score adjustment that cannot be granted, because
 * CAP_SYS_RESOURCE is missing or the engine is rootless.
 */
export function cannotBeSpared(
  { oomScoreAdj = 0 }: Pick<ContainerSpec, 'oomScoreAdj'>,
  enforced: readonly string[],
): boolean {
  return oomScoreAdj < 0 && (!hasCapSysResource() || enforced.includes('name=rootless'));
}

/**
 * Prepares a container's files: the sandbox's hosts and resolv.conf as originally generated, and its own termination
 * message file.
 */
function filesFor(directory: string, spec: ContainerSpec): { hosts?: string; resolv?: string; message?: string } {
  const [made, hosts, resolv] = ['hosts.made', 'hosts', 'resolv.conf'].map((name) => join(directory, name)) as [
    string,
    string,
    string,
  ];
  const message = join(directory, `message-${spec.name}-${spec.attempt}`);
  // The file is overwritten in place and not replaced, because the other containers of the Pod have this same file
  // mounted.
  if (existsSync(made)) writeFileSync(hosts, readFileSync(made));
  const hasMessage = spec.terminationMessage !== undefined && existsSync(directory);
  if (hasMessage) createTerminationMessageFile(message);
  return {
    ...(existsSync(hosts) ? { hosts } : {}),
    ...(existsSync(resolv) ? { resolv } : {}),
    ...(hasMessage ? { message } : {}),
  };
}

export async function startDockerContainer(
  host: DockerDriverState,
  id: string,
  connect?: (netnsPath: string) => Promise<void>,
): Promise<void> {
  const coming = host.coming.get(id);
  host.coming.delete(id);
  try {
    await startOnEngine(host, id);
    if (host.oomGroups.delete(id))
      setContainerOomGroup({ pid: (await inspectDockerContainer(host, id)).State.Pid, id, log: host.log });
    await requireVolumes(host, id);
    if (coming) await connectAndUngateContainer(host, id, coming, connect);
  } finally {
    coming?.settled();
  }
}

/**
 * Verifies that a started container really got its volumes, which is visible only once it runs. At that point a Pod's
 * first container is still blocked in the start gate program; later containers may have run for a moment.
 */
async function requireVolumes(host: DockerDriverState, id: string): Promise<void> {
  const volumes = host.mounted.get(id);
  host.mounted.delete(id);
  if (volumes === undefined) return;
  const { Pid: pid } = (await inspectDockerContainer(host, id)).State;
  const hidden = findUnpropagatedVolumeMount(volumes, readMountinfo(pid));
  if (hidden === undefined) return;
  await killSandboxlessContainer(host, id, pid);
  const why = `the container engine does not see the volume that this node has mounted at ${join(host.directory, hidden)}`;
  host.log.problems.failed(MOUNTS_HIDDEN, why);
  throw new KontikiError('RUNTIME_START_FAILED', why, 'never');
}

async function startOnEngine(host: DockerDriverState, id: string): Promise<void> {
  const { engine, known } = host;
  known.delete(id);
  try {
    await engine.calls.getContainer(id).start();
  } catch (error) {
    const status = dockerErrorStatus(error);
    if (status === 304) return; // The container is already running.
    const said = dockerErrorMessage(error);
    if (status === undefined || /no such container/i.test(said))
      throw dockerEngineError(engine, error, 'start container');
    // 409 means that the sandbox has died. Any other error is caused by the command, its working directory or a mount.
    throw new KontikiError('RUNTIME_START_FAILED', said, status === 409 ? 'later' : 'never', error);
  } finally {
    // Release the node's subPath bind mounts. A started container has its own copies of them.
    await host.subPaths.closeOf(id);
  }
}

export async function resizeContainer(
  host: DockerDriverState,
  id: string,
  resources: ContainerResources,
): Promise<void> {
  const { engine } = host;
  rejectMemoryLimitBelowUsage(await readDockerContainerUsage(host, id), resources);
  await callDockerEngine(engine, 'resize', engine.calls.getContainer(id).update(toDockerResourceLimits(resources)));
}

export async function signalContainer(host: DockerDriverState, id: string, signal: string): Promise<void> {
  const { engine, known } = host;
  // The engine may be slow to answer when memory or process ids have run out.
  if (signal === 'SIGKILL' && host.podsParent) killContainerCgroup(known.get(id)?.State.Pid ?? 0, id);
  try {
    await engine.calls.getContainer(id).kill({ signal });
  } catch (error) {
    // The container has already exited; Podman reports that with status 500.
    if (dockerErrorStatus(error) === 409 || /can only kill running containers/.test(dockerErrorMessage(error))) return;
    throw dockerEngineError(engine, error, `signal ${signal}`);
  } finally {
    known.delete(id);
  }
}

export async function removeDockerContainer(host: DockerDriverState, id: string): Promise<void> {
  const { engine, known, subPaths, coming, sandboxlessPods } = host;
  const message = known.get(id)?.Config.Labels[RUNTIME_DRIVER_LABELS.message];
  known.delete(id);
  coming.get(id)?.settled();
  coming.delete(id);
  host.mounted.delete(id);
  host.oomGroups.delete(id);
  await subPaths.closeOf(id);
  try {
    await engine.calls.getContainer(id).remove({ force: true, v: true });
  } catch (error) {
    // 409 means that another client is removing the container right now.
    if (dockerErrorStatus(error) !== 404 && dockerErrorStatus(error) !== 409)
      throw dockerEngineError(engine, error, 'remove container');
  }
  if (message !== undefined) rmSync(message, { force: true });
  await sandboxlessPods.forget(id);
}
