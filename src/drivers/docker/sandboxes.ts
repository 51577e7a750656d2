/**
 * Manages Pod sandboxes: the container that holds a Pod's namespaces, its files, and everything that is removed with
 * it.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerInfo } from 'dockerode';
import type { DnsSpec, HostPort, SandboxSpec, SandboxState } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isContainerProcess, remoteContainerEngineError } from '../engines/container-processes.ts';
import { createPodCgroup, removePodCgroup } from '../engines/pod-cgroup.ts';
import { buildHostsFile, buildResolvConf, hostResolvConfForPod } from '../engines/pod-files.ts';
import { RUNTIME_DRIVER_LABELS, seLinuxOptions } from '../engines/security.ts';
import { cannotBeSpared, randomNameSuffix, removeDockerContainer, signalContainer } from './containers.ts';
import { callDockerEngine, callDockerOrDefault, dockerErrorMessage } from './engine.ts';
import {
  cgroupManagerOf,
  type DockerDriverState,
  inspectDockerContainer,
  inspectListedContainer,
  listOwnContainers,
  mapInspectsConcurrently,
  sandboxFilesDirectory,
} from './host.ts';
import { supportsSandboxlessPods } from './sandboxless-containers.ts';
import { isSandboxlessPodId } from './sandboxless-pods.ts';
import { buildDockerSandboxRequest, sandboxInfoFromLabels } from './specs.ts';
import { sandboxStateFromDocker, uninspectedSandboxState } from './states.ts';
import { requireRemappedRootUser } from './user-namespace.ts';

/** As with the kubelet, the kernel kills a sandbox after every container (-997 at the least), and before the node (-999). */
const SANDBOX_OOM_SCORE = { oomScoreAdj: -998 };

function textOf(path: string): string {
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}

/**
 * Writes a sandbox's hosts and resolv.conf files. Programs may modify `hosts`, so each new container gets a fresh copy
 * of `hosts.made`.
 */
function writeFiles(host: DockerDriverState, spec: SandboxSpec, ip: string | undefined): void {
  const directory = sandboxFilesDirectory(host, spec.podUid, spec.attempt);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'hosts.made'), buildHostsFile(spec, { ip, host: textOf('/etc/hosts') }));
  // The engine provides no resolv.conf for a network that it does not manage.
  const own: DnsSpec | undefined =
    !spec.hostNetwork && host.networkMode === 'none'
      ? { nameservers: [], searches: [], options: [], fromHost: 'all' }
      : undefined;
  const dns = spec.dns ?? own;
  if (dns) writeFileSync(join(directory, 'resolv.conf'), buildResolvConf(dns, hostResolvConfForPod(spec)));
}

/**
 * Creates the sandbox of a sandboxless Pod. The container will own the Pod's namespaces, so nothing needs to be
 * started yet.
 */
async function runSandboxlessPod(host: DockerDriverState, spec: SandboxSpec): Promise<SandboxState> {
  writeFiles(host, spec, spec.hostNetwork ? undefined : spec.podIp);
  const state = await host.sandboxlessPods.make(spec, sandboxFilesDirectory(host, spec.podUid, spec.attempt));
  return await withHostPorts(host, state, spec);
}

async function withHostPorts(host: DockerDriverState, state: SandboxState, spec: SandboxSpec): Promise<SandboxState> {
  const notes = await openHostPorts(host, state, spec.hostPorts ?? []);
  return notes.length > 0 ? { ...state, notes } : state;
}

export async function runSandbox(host: DockerDriverState, spec: SandboxSpec): Promise<SandboxState> {
  const hasPlace = spec.hostNetwork || host.networkMode === 'none';
  if (spec.isSandboxless && hasPlace && (await supportsSandboxlessPods(host)))
    return await runSandboxlessPod(host, spec);
  if (spec.limits === undefined) return await runPauseContainer(host, spec);
  const { cgroupParent, notes } = await createPodCgroup(spec, await cgroupManagerOf(host), await host.podsParent?.());
  try {
    const state = await runPauseContainer(host, spec, cgroupParent);
    return notes.length === 0 ? state : { ...state, notes: [...(state.notes ?? []), ...notes] };
  } catch (error) {
    await removePodCgroup(spec);
    throw error;
  }
}

async function runPauseContainer(
  host: DockerDriverState,
  spec: SandboxSpec,
  cgroupParent?: string,
): Promise<SandboxState> {
  const { engine, log } = host;
  const { image, command } = await host.images.pause();
  const owner = { node: host.node, directory: host.directory };
  const remapped = await host.remapped();
  if (spec.userNamespace) requireRemappedRootUser(remapped);
  const common = { owner, image, command, networkMode: host.networkMode, remaps: remapped !== undefined };
  const enforced = await host.enforced();
  const securityOptions = seLinuxOptions(spec, enforced);
  const body = buildDockerSandboxRequest(spec, {
    ...common,
    securityOptions,
    cgroupParent,
    ...(cannotBeSpared(SANDBOX_OOM_SCORE, enforced) ? {} : SANDBOX_OOM_SCORE),
    unique: randomNameSuffix(),
  });
  const made = await callDockerEngine(engine, 'create sandbox', engine.calls.createContainer(body));
  try {
    await callDockerEngine(engine, 'start sandbox', made.start());
    const state = sandboxStateFromDocker(await inspectDockerContainer(host, made.id));
    if (state.state !== 'ready') throw new KontikiError('RUNTIME_START_FAILED', 'the sandbox ended at once', 'later');
    const pid = Number(/\d+/.exec(state.netnsPath ?? '')?.[0]);
    if (state.netnsPath !== undefined && !isContainerProcess(pid, made.id)) {
      throw remoteContainerEngineError(engine, `process ${pid} here is another one, or none`);
    }
    writeFiles(host, spec, state.ip);
    return await withHostPorts(host, state, spec);
  } catch (error) {
    await made.remove({ force: true }).catch((failure: unknown) =>
      log.warn('failed to remove a Pod sandbox that did not start', {
        sandbox: made.id,
        error: dockerErrorMessage(failure),
      }),
    );
    throw error;
  }
}

async function membersOf({ engine }: DockerDriverState, sandboxId: string, all: boolean): Promise<ContainerInfo[]> {
  const filters = { label: [`${RUNTIME_DRIVER_LABELS.sandbox}=${sandboxId}`] };
  return callDockerEngine(engine, 'list', engine.calls.listContainers({ all, filters }));
}

/** Opens the host ports of a sandbox, even if an earlier process of this node created the sandbox. */
export async function openHostPorts(
  host: DockerDriverState,
  state: SandboxState,
  ports: HostPort[],
): Promise<string[]> {
  if (ports.length === 0 || state.state !== 'ready' || state.ip === undefined) return [];
  return await host.hostPorts.open(state.id, { ip: state.ip, ports });
}

export async function stopSandbox(host: DockerDriverState, id: string): Promise<void> {
  host.hostPorts.close(id);
  const members = await membersOf(host, id, false);
  for (const target of [...members.map((member) => member.Id), ...(isSandboxlessPodId(id) ? [] : [id])]) {
    await signalContainer(host, target, 'SIGKILL').catch((error: unknown) => {
      if (!(error instanceof KontikiError && error.code === 'RUNTIME_NOT_FOUND')) throw error;
    });
  }
  const sandboxless = await host.sandboxlessPods.find(id);
  if (sandboxless) host.sandboxlessPods.stop(sandboxless);
}

async function removeSandboxlessPod(host: DockerDriverState, id: string): Promise<void> {
  const sandboxless = await host.sandboxlessPods.find(id);
  // Mark the Pod as stopped before its containers are listed, so that a container that is being created removes itself.
  if (sandboxless) sandboxless.isStopped = true;
  for (const member of await membersOf(host, id, true)) await removeDockerContainer(host, member.Id);
  if (sandboxless) await host.sandboxlessPods.remove(sandboxless);
}

export async function removeSandbox(host: DockerDriverState, id: string): Promise<void> {
  host.hostPorts.close(id);
  if (isSandboxlessPodId(id)) return await removeSandboxlessPod(host, id);
  const info = await callDockerOrDefault(
    host.engine,
    'sandbox',
    host.engine.calls.getContainer(id).inspect(),
    undefined,
  );
  for (const member of await membersOf(host, id, true)) await removeDockerContainer(host, member.Id);
  await removeDockerContainer(host, id);
  if (!info) return;
  const { podUid, attempt, cgroupParent } = sandboxInfoFromLabels(id, info.Config.Labels);
  if (cgroupParent !== undefined) await removePodCgroup({ podUid, attempt });
  if (podUid !== '') rmSync(sandboxFilesDirectory(host, podUid, attempt), { recursive: true, force: true });
}

/**
 * Lists the sandboxes. Also opens the host ports of ready sandboxes, and closes the host ports of removed sandboxes.
 */
export async function listSandboxes(host: DockerDriverState): Promise<SandboxState[]> {
  const all = await listOwnContainers(host, 'sandbox');
  const infos = await mapInspectsConcurrently(all, (listed) =>
    inspectListedContainer(host, listed).catch(() => listed),
  );
  // This list is read last, so that a sandbox created in the meantime keeps its ports.
  const sandboxless = await host.sandboxlessPods.list();
  host.hostPorts.keepOnly(new Set([...all.map(({ Id }) => Id), ...sandboxless.map(({ id }) => id)]));
  const states: SandboxState[] = [...sandboxless];
  for (const state of sandboxless)
    await openHostPorts(host, state, (await host.sandboxlessPods.find(state.id))?.spec.hostPorts ?? []);
  for (const info of infos) {
    if (!info) continue;
    // A sandbox that cannot be inspected is still reported, because otherwise its Pod would be created a second time.
    if (!('Config' in info)) {
      states.push(uninspectedSandboxState(info));
      continue;
    }
    const state = sandboxStateFromDocker(info);
    states.push(state);
    await openHostPorts(
      host,
      state,
      JSON.parse(info.Config.Labels[RUNTIME_DRIVER_LABELS.hostPorts] ?? '[]') as HostPort[],
    );
  }
  return states;
}
