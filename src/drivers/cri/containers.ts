/** Creates containerd containers in a sandbox, and starts, signals, resizes and removes them. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import type { Log } from '#src/base/ports/log.ts';
import type { ContainerMount, ContainerSpec, Runtime, SandboxSpec } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isCgroupV2, rejectMemoryLimitBelowUsage } from '../engines/cgroup.ts';
import { killContainerCgroup, setContainerPidsLimit } from '../engines/cgroup-settings.ts';
import { isContainerProcess } from '../engines/container-processes.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { createTerminationMessageFile } from '../engines/message-files.ts';
import { nodeProvidedFileMounts, rejectRecursiveReadOnly } from '../engines/mounts.ts';
import { hasCapSysResource } from '../engines/security.ts';
import { makeMountPoints } from '../volumes/mount-points.ts';
import type { SubPathMounts } from '../volumes/sub-path-mounts.ts';
import { volumeFoldersOf } from '../volumes/volumes.ts';
import type { CriEngine } from './client.ts';
import type { CriImages, LocalCriImage } from './images.ts';
import { type CriContainerReader, readContainerCgroupUsage } from './readings.ts';
import { freeCriNameOnConflict, ignoreCriNotFound } from './states.ts';
import type { CriEngineInfo } from './prepare.ts';
import { buildCriContainerConfig, toCriResources, buildCriSandboxConfig, type CriOwnerNode } from './specs.ts';

/** The sandbox that a container is created in. */
export interface CriParentSandbox {
  id: string;
  podUid: string;
  /** The Pod's own cgroup, or else that of all Pods, if there is one. */
  cgroupParent?: string | undefined;
  /** The directory of the sandbox. */
  place: string;
  spec: SandboxSpec;
}

export interface CriContainers {
  create(home: CriParentSandbox, spec: ContainerSpec): Promise<{ id: string }>;
  start: Runtime['startContainer'];
  resize: Runtime['resizeContainer'];
  signal: Runtime['signalContainer'];
  remove: Runtime['removeContainer'];
}

export interface CriContainerOptions {
  engine: CriEngine;
  owner: CriOwnerNode;
  facts: CriEngineInfo;
  images: CriImages;
  subPaths: SubPathMounts;
  readings: CriContainerReader;
  log: Log;
}

export function createCriContainers(options: CriContainerOptions): CriContainers {
  const { engine, owner, subPaths, readings, log } = options;
  /** The process limits of containers that have not started yet, keyed by container id. */
  const processesMax = new Map<string, number>();

  async function remove(id: string): Promise<void> {
    processesMax.delete(id);
    await subPaths.closeOf(id);
    await engine.call('RemoveContainer', { containerId: id }).catch(ignoreCriNotFound);
    readings.forget(id);
  }

  return {
    remove,
    async create(home, spec) {
      rejectRecursiveReadOnly(spec.mounts, canRecurse(home, options.facts));
      const key = randomBytes(4).toString('hex');
      const opened = await subPaths.open(spec.mounts, { podUid: home.podUid, key });
      try {
        const creating = engine.call<{ containerId: string }>('CreateContainer', {
          podSandboxId: home.id,
          config: await configOf(home, spec, opened, options),
          sandboxConfig: buildCriSandboxConfig(
            home.spec,
            { ...owner, cgroupParent: home.cgroupParent ?? owner.cgroupParent },
            join(home.place, 'logs'),
            spec.privileged,
          ),
        });
        const { containerId } = await freeCriNameOnConflict(creating, remove);
        subPaths.keepFor(containerId, key);
        if (spec.processesMax !== undefined && !isCgroupV2()) processesMax.set(containerId, spec.processesMax);
        return { id: containerId };
      } catch (error) {
        await subPaths.close(key);
        throw error;
      }
    },
    async start(id) {
      try {
        await engine.call('StartContainer', { containerId: id });
        const most = processesMax.get(id);
        if (most !== undefined) setContainerPidsLimit({ pid: (await readings.inspect(id)).pid, id, log }, most);
      } catch (error) {
        if (isKontikiError(error, 'RUNTIME_UNAVAILABLE') || isKontikiError(error, 'RUNTIME_NOT_FOUND')) throw error;
        const { state } = await readings.inspect(id);
        if (state === 'running') return;
        throw new KontikiError(
          'RUNTIME_START_FAILED',
          errorMessageOf(error),
          state === 'exited' ? 'never' : 'later',
          error,
        );
      } finally {
        processesMax.delete(id);
        await subPaths.closeOf(id);
      }
    },
    async resize(id, resources) {
      rejectMemoryLimitBelowUsage(readContainerCgroupUsage(await readings.inspect(id)), resources);
      await engine.call('UpdateContainerResources', { containerId: id, linux: toCriResources(resources) });
    },
    async signal(id, signal) {
      const { state, pid = 0 } = await readings.inspect(id);
      if (state !== 'running') return;
      if (signal === 'SIGKILL') killContainerCgroup(pid, id);
      // The CRI can only stop a container. Other signals are sent directly, but only after checking that the PID
      // belongs to the container.
      if (signal === 'SIGKILL' || !isContainerProcess(pid, id))
        await engine.call('StopContainer', { containerId: id, timeout: 0 });
      else process.kill(pid, signal);
    },
  };
}

const canRecurse = ({ spec }: CriParentSandbox, { recursiveHandlers }: CriEngineInfo): boolean =>
  recursiveHandlers?.includes(spec.runtimeHandler ?? '') === true;

/** Writes the files that the container needs in its sandbox's directory. Returns their paths. */
function writeFiles(
  { place }: CriParentSandbox,
  spec: ContainerSpec,
): { hosts: string; resolv?: string; message?: string } {
  const hosts = join(place, 'hosts');
  const resolv = join(place, 'resolv.conf');
  // The file is overwritten in place and not replaced, because the other containers of the Pod have this same file
  // mounted.
  writeFileSync(hosts, readFileSync(join(place, 'hosts.made')));
  const message = spec.terminationMessage && join(place, `message-${spec.name}-${spec.attempt}`);
  if (message !== undefined) createTerminationMessageFile(message);
  return { hosts, ...(existsSync(resolv) ? { resolv } : {}), ...(message === undefined ? {} : { message }) };
}

/** Builds the CRI configuration of a container. `opened` holds the mounts with their subPaths already resolved. */
async function configOf(
  home: CriParentSandbox,
  spec: ContainerSpec,
  opened: ContainerMount[],
  { owner, facts, images }: CriContainerOptions,
): Promise<object> {
  const own = writeFiles(home, spec);
  const image = await images.present(spec.engineImage ?? spec.image);
  const files = nodeProvidedFileMounts(own, spec);
  await makeMountPoints({ mounts: spec.mounts, opened, files, folders: volumeFoldersOf(owner.directory, home.podUid) });
  // Host files keep their existing SELinux labels; only files in the node's own directory are relabelled.
  const isOwn = ({ hostPath = '' }: Partial<ContainerMount> = {}): boolean =>
    hostPath.startsWith(join(owner.directory, '/'));
  const stopSignal = spec.stopSignal ?? image.stopSignal;
  return buildCriContainerConfig(
    {
      ...spec,
      user: spec.user ?? userOf(image),
      ...(stopSignal === undefined ? {} : { stopSignal }),
      mounts: opened.map((mount, i) => ({ ...mount, isOwn: isOwn(spec.mounts[i]) })),
      env: [...demoVariables(home, spec, owner), ...spec.env],
    },
    {
      owner,
      sandbox: { id: home.id, spec: home.spec },
      image: image.imageId,
      files,
      message: own.message,
      logPath: `${spec.name}-${spec.attempt}.log`,
      canSpare: hasCapSysResource(),
      isUnified: isCgroupV2(),
      canRecurse: canRecurse(home, facts),
    },
  );
}

/** Without a user in the request, containerd 1.6 runs the image's user with the supplementary groups of root. */
function userOf({ user, group }: LocalCriImage): NonNullable<ContainerSpec['user']> {
  const name = user || '0';
  if (group === undefined) return { name };
  return /^\d+$/.test(group) ? { name, gid: Number(group) } : { name: `${name}:${group}` };
}

/** Environment variables with which the demo image shows where it runs. */
function demoVariables(
  home: CriParentSandbox,
  { image, env }: ContainerSpec,
  { node }: CriOwnerNode,
): { name: string; value: string }[] {
  const all = [
    { name: 'POD_NAME', value: home.spec.podName },
    { name: 'NODE_NAME', value: node },
  ];
  return isDemoImage(image) ? all.filter(({ name }) => !env.some((variable) => variable.name === name)) : [];
}
