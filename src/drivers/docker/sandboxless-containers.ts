/**
 * The containers of sandboxless Pods, which are created with the Pod's namespaces and connected to the network
 * once they run.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerCreateOptions } from 'dockerode';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ContainerSpec, RuntimeContainerState } from '#src/base/ports/runtime.ts';
import {
  isContainerProcess,
  killContainerProcess,
  remoteContainerEngineError,
} from '../engines/container-processes.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import { callDockerEngine, dockerEngineError, withDeadline } from './engine.ts';
import {
  type DockerDriverState,
  inspectContainerCached,
  inspectDockerContainer,
  inspectListedContainer,
  listOwnContainers,
  mapInspectsConcurrently,
  type PendingContainerStart,
} from './host.ts';
import {
  isSandboxlessPodId,
  joinOrClaimPodNetwork,
  keepNetnsOpen,
  type ListedSandboxlessContainer,
  type SandboxlessPod,
  startFailureFilePath,
} from './sandboxless-pods.ts';
import { buildSandboxlessCreateRequest, resolveContainerCommand } from './sandboxless-specs.ts';
import { CONTAINER_START_GATE_PATH, installContainerStartGate, openContainerStartGate } from './start-gate.ts';

/** How long to wait for a killed container to exit. */
const END_MS = 10_000;

/** Returns true if single-container Pods can run without a sandbox container on this engine. */
export async function supportsSandboxlessPods(host: DockerDriverState): Promise<boolean> {
  if (process.platform !== 'linux' || (await host.isPodman())) return false;
  // SELinux does not let a container execute a host file such as the start gate.
  if ((await host.enforced()).some((option) => option.startsWith('name=selinux'))) return false;
  return (await host.gate()) !== undefined;
}

export const installHostStartGate = async (host: Pick<DockerDriverState, 'files'>): Promise<string | undefined> =>
  await installContainerStartGate(join(host.files, '..'));

/** All containers that the engine has for this node, whatever their sandboxes. */
export async function listSandboxlessContainers(host: DockerDriverState): Promise<ListedSandboxlessContainer[]> {
  const found = await mapInspectsConcurrently(
    await listOwnContainers(host, 'container'),
    async (listed): Promise<ListedSandboxlessContainer[]> => {
      const { Id: id, Labels } = listed;
      const isFirst = Labels[RUNTIME_DRIVER_LABELS.isFirst] === 'true';
      const [sandboxId = '', podUid = '', podName = ''] = [
        RUNTIME_DRIVER_LABELS.sandbox,
        RUNTIME_DRIVER_LABELS.podUid,
        RUNTIME_DRIVER_LABELS.podName,
      ].map((label) => Labels[label]);
      const member = { id, pid: undefined, isFirst, sandboxId, podUid, podName };
      try {
        const info = await inspectListedContainer(host, listed);
        return info ? [{ ...member, pid: info.State.Running ? info.State.Pid : 0 }] : [];
      } catch {
        return [member]; // The container hangs in the engine, and is inspected again later.
      }
    },
  );
  return found.flat();
}

export async function createSandboxlessContainer(
  host: DockerDriverState,
  pod: SandboxlessPod,
  { spec, body }: { spec: ContainerSpec; body: ContainerCreateOptions },
): Promise<string> {
  const { mate, settled } = await joinOrClaimPodNetwork(pod);
  try {
    const path = mate || pod.spec.hostNetwork ? undefined : await host.gate();
    const command =
      path === undefined
        ? []
        : resolveContainerCommand(spec, await host.images.commandOf(spec.engineImage ?? spec.image));
    // Without a command the start gate is not used, so that the engine reports the error.
    const gate = path === undefined || command.length === 0 ? undefined : { path, command };
    const joined = mate && { id: mate.id, sharesMemory: mate.isFirst && !(await hasOwnMemory(host, mate.id)) };
    const wanted = buildSandboxlessCreateRequest(body, { pod: pod.spec, mate: joined, gate });
    const { id } = await make(host, wanted, path);
    host.coming.set(id, { pod, isFirst: !mate, program: gate?.command[0], settled });
    return id;
  } catch (error) {
    settled();
    throw error;
  }
}

/**
 * Returns true if a container has a volume at /dev/shm. The engine lets no container join the shared memory of such a
 * container, or of a container that has itself joined another.
 */
async function hasOwnMemory(host: DockerDriverState, id: string): Promise<boolean> {
  const { Mounts } = await inspectContainerCached(host, id);
  return Mounts.some(({ Destination }) => Destination === '/dev/shm');
}

async function make(
  { engine }: DockerDriverState,
  wanted: ContainerCreateOptions,
  gatePath: string | undefined,
): Promise<{ id: string }> {
  try {
    return await callDockerEngine(engine, 'create container', engine.calls.createContainer(wanted));
  } catch (error) {
    const isAbsent = gatePath !== undefined && errorMessageOf(error).endsWith(`does not exist: ${gatePath}`);
    throw isAbsent ? remoteContainerEngineError(engine, `${gatePath} is not there`) : error;
  }
}

/**
 * Connects the network of a started container and releases its start gate. Its program is running when this resolves.
 * @throws RUNTIME_START_FAILED.
 */
export async function connectAndUngateContainer(
  host: DockerDriverState,
  id: string,
  { pod, isFirst, program }: PendingContainerStart,
  connect: ((netnsPath: string) => Promise<void>) | undefined,
): Promise<void> {
  const { State } = await inspectDockerContainer(host, id);
  if (!State.Running) return;
  const pid = State.Pid;
  const bringsNetwork = isFirst && !pod.spec.hostNetwork;
  if (bringsNetwork && !isContainerProcess(pid, id)) {
    // The container may have exited between the two inspections.
    if (!(await inspectDockerContainer(host, id)).State.Running) return;
    await killSandboxlessContainer(host, id, pid);
    throw remoteContainerEngineError(host.engine, `process ${pid} here is another one, or none`);
  }
  pod.members.set(id, { id, pid, isFirst });
  const giveUp = async (): Promise<void> => {
    await killSandboxlessContainer(host, id, pid);
    // An unreachable engine cannot report the exit, and the process may linger for a moment. It is marked as stopped so
    // that no container joins it.
    pod.members.set(id, { id, pid: 0, isFirst });
  };
  if (!bringsNetwork) return;
  keepNetnsOpen(pod, pid);
  if (!connect) return;
  try {
    await connect(`/proc/${pid}/ns/net`);
  } catch (error) {
    await giveUp();
    throw new KontikiError(
      'RUNTIME_START_FAILED',
      `its network cannot be connected: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  }
  const wrong = program === undefined ? undefined : await openContainerStartGate(pid, program);
  if (wrong === undefined) return;
  // The failure is recorded before the container's exit can be observed.
  writeFileSync(startFailureFilePath(host.files, pod.id, id), wrong);
  await giveUp();
  throw new KontikiError('RUNTIME_START_FAILED', wrong, 'never');
}

/**
 * Kills a container that another client has restarted (`docker restart`), because it would wait for a network that is
 * never connected. The Pod then gets a new container.
 */
export async function killRestartedContainer(host: DockerDriverState, id: string): Promise<void> {
  try {
    const member = await host.sandboxlessPods.member(id);
    if (!member?.isFirst || member.pid === undefined || isContainerProcess(member.pid, id)) return;
    const { Config, State } = await inspectDockerContainer(host, id);
    if (!State.Running || State.Pid === member.pid || Config.Entrypoint?.[0] !== CONTAINER_START_GATE_PATH) return;
    host.log.info('a container was restarted by another program; recreating it', { container: id.slice(0, 12) });
    await killSandboxlessContainer(host, id, State.Pid);
  } catch (error) {
    host.log.debug('failed to inspect a restarted container', {
      container: id,
      error: errorMessageOf(error),
    });
  }
}

/**
 * Kills a container, directly by PID if possible. An unreachable or hanging engine must not leave it running, because
 * the next container would join a network that is never connected.
 */
export async function killSandboxlessContainer(host: DockerDriverState, id: string, pid: number): Promise<void> {
  const container = host.engine.calls.getContainer(id);
  const ended = container.wait() as Promise<unknown>;
  ended.catch(() => undefined); // The call may still fail after the deadline.
  const isKilled = killed(pid, id);
  if (!isKilled) await container.kill({ signal: 'SIGKILL' }).catch(() => undefined); // The container has already exited.
  const late = (): Error =>
    new KontikiError('RUNTIME_UNAVAILABLE', `container ${id.slice(0, 12)} does not end`, 'later');
  await withDeadline(ended, END_MS, late).catch((error: unknown) => {
    if (!isKilled) throw dockerEngineError(host.engine, error, `end of container ${id.slice(0, 12)}`);
  });
  host.known.delete(id);
}

function killed(pid: number, id: string): boolean {
  try {
    return killContainerProcess(pid, id);
  } catch {
    return false; // The process has just exited, or this process is not allowed to kill it.
  }
}

/**
 * Adds a recorded start failure to a container's state. The engine treats the start gate as the program, so it cannot
 * report that the exec failed.
 */
export function withStartFailure({ files }: DockerDriverState, state: RuntimeContainerState): RuntimeContainerState {
  if (state.state !== 'exited' || !isSandboxlessPodId(state.sandboxId)) return state;
  const path = startFailureFilePath(files, state.sandboxId, state.id);
  if (!existsSync(path)) return state;
  return { ...state, exitCode: 128, reason: 'StartError', message: readFileSync(path, 'utf8') };
}
