/**
 * The runtime that needs no engine: a container is a process of this host under a detached shim. With privileges each
 * Pod has its own network namespace, held by a sleeping process. All state is on disk, and processes are found again
 * after kill -9 of the node by pid, start time and boot id.
 * Read next: shim.js (the supervisor of a container), start.ts, files.ts, state.ts, confinement/confinement.ts.
 */
import { existsSync, mkdirSync } from 'node:fs';
import { processRuntimeVersion } from '#src/base/process-runtime.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { DEMO_IMAGE, isDemoImage } from '#src/base/demo-image.ts';
import { dialInsideNetns } from '../engines/dial-inside.ts';
import { dialTcp, wrapConnectionInTls } from '../engines/dial.ts';
import { openCriLogFile } from '../engines/log-files.ts';
import type { ContainerEngine } from '../engines/pod-files.ts';
import { readListeningSockets } from '../engines/listeners.ts';
import { readNetworkTraffic } from '../engines/traffic.ts';
import { writeJsonFileAtomic } from '../system/json-files.ts';
import { isSameProcessAlive } from '../system/process-identity.ts';
import { bindNfsSubPath, isNfsMountPath } from '../volumes/nfs.ts';
import { callOnShare } from '../volumes/share-calls.ts';
import { findShareOnPath } from '../volumes/shares.ts';
import { openSubPath } from '../volumes/sub-path.ts';
import { fileSizeOrZero } from '../volumes/volumes.ts';
import { launchOfExec } from './container-launch.ts';
import { createProcessExitEvents } from './events.ts';
import { type ContainerRecordFile, processRuntimeFiles } from './files.ts';
import { hostProcessCommand } from './launch.ts';
import { rejectUnconfinable, setprivArguments } from './privileges.ts';
import { createProcessRuntimeRecords, type ProcessRuntimeRecords, signalContainerProcesses } from './records.ts';
import { createProcessSandboxes, newProcessRuntimeId } from './sandboxes.ts';
import { attachToHostProcess, startHostProcessExec } from './sessions.ts';
import { type ProcessRuntimeOptions, startShim } from './start.ts';
import { readProcessContainerState, readProcessSandboxState } from './state.ts';
import { readProcessContainerUsage } from './usage.ts';
import { createProcessVolumes, imagesUnsupportedError } from './volumes.ts';

/** The exit code of a removed container, as after SIGKILL. */
const KILLED = 137;

export function createProcessRuntime(options: ProcessRuntimeOptions): ContainerEngine {
  const files = processRuntimeFiles(options.directory);
  const records = createProcessRuntimeRecords(files);
  const sandboxes = createProcessSandboxes(options, records);
  const events = createProcessExitEvents(files, options.log);
  const containers = containerCalls(options, records, (id) => events.forget(id));
  return {
    volumes: createProcessVolumes(files.volumes, options.log),
    info: () =>
      Promise.resolve({
        version: processRuntimeVersion(process.versions.node, options.confinement),
        idScheme: 'kontiki',
        containers: 'hostProcess',
        network: options.namespaces ? 'netns' : 'loopback',
        limits: options.limits,
      }),
    ping: () => Promise.resolve(),
    ...sandboxes,
    async removeSandbox(id) {
      await sandboxes.stopSandbox(id);
      for (const { id: containerId, sandboxId } of records.containers())
        if (sandboxId === id) await containers.removeContainer(containerId);
      files.remove(files.sandbox(id));
      events.forget(id);
    },
    ...containers,
    traffic: (pid) => Promise.resolve(readNetworkTraffic(pid)),
    listeners: readListeningSockets,
    onEvent: events.subscribe,
    ...sessionCalls(options, records),
    ...imageCalls,
  };
}

/** The image operations. All containers use the host's files, so there are no real images. */
const imageCalls = {
  ensureImage: (image) =>
    Promise.resolve({
      imageId: isDemoImage(image) ? 'process://kontiki/demo' : 'process://host',
      pulled: false,
      bytes: 0,
      // The processes run as the node's user.
      user: String(process.getuid?.() ?? 0),
    }),
  listImages: () => Promise.resolve([{ id: 'process://kontiki/demo', names: [DEMO_IMAGE], bytes: 0 }]),
  saveImage: () => Promise.reject(imagesUnsupportedError()),
  loadImages: () => Promise.reject(imagesUnsupportedError()),
  removeUnusedImage: () => Promise.resolve(undefined),
} satisfies Partial<Runtime>;

function containerCalls(
  options: ProcessRuntimeOptions,
  records: ProcessRuntimeRecords,
  forget: (id: string) => void,
): Pick<
  ContainerEngine,
  | 'createContainer'
  | 'startContainer'
  | 'resizeContainer'
  | 'signalContainer'
  | 'removeContainer'
  | 'listContainers'
  | 'inspectContainer'
  | 'usage'
  | 'diskParts'
> {
  const { files } = records;
  const confinement = options.confinement === 'unconfined' ? undefined : options.confinement;
  return {
    async createContainer(sandboxId, spec) {
      records.sandbox(sandboxId);
      hostProcessCommand(spec);
      setprivArguments(spec);
      if (confinement !== undefined) rejectUnconfinable(spec);
      const mounts = await Array.fromAsync(spec.mounts, async ({ subPath, ...mount }) =>
        subPath ? { ...mount, hostPath: await openedAt(mount.hostPath, subPath) } : mount,
      );
      const id = newProcessRuntimeId();
      mkdirSync(files.container(id), { recursive: true, mode: 0o711 });
      const file: ContainerRecordFile = {
        id,
        sandboxId,
        spec: { ...spec, mounts },
        createdAtMs: Date.now(),
        started: false,
      };
      writeJsonFileAtomic(files.container(id, 'container.json'), file);
      return { id };
    },
    async startContainer(id) {
      const file = { ...records.container(id), confinement };
      const { namespaces, log } = options;
      await startShim(files, { file, sandbox: records.sandbox(file.sandboxId), namespaces, log });
    },
    // No limits are enforced, so there is nothing to change.
    resizeContainer: () => Promise.resolve(),
    async signalContainer(id, name) {
      records.container(id);
      const state = records.state(id);
      if (state) signalContainerProcesses(state, name as NodeJS.Signals);
    },
    removeContainer(id) {
      records.kill(id);
      files.remove(files.container(id));
      forget(id);
      return Promise.resolve();
    },
    listContainers: () => Promise.resolve(records.containers().map((file) => readProcessContainerState(files, file))),
    inspectContainer: (id) => Promise.resolve().then(() => readProcessContainerState(files, records.container(id))),
    async usage(ids) {
      const running = ids.flatMap((containerId) => {
        const state = records.state(containerId);
        return isSameProcessAlive(state) ? [{ containerId, pid: state?.pid ?? 0 }] : [];
      });
      return await readProcessContainerUsage(running);
    },
    // A container has no writable layer on disk, so only its log is counted.
    diskParts: (id) => Promise.resolve().then(() => ({ logBytes: fileSizeOrZero(files.container(id, 'log')) })),
  };
}

/**
 * Resolves a subPath to a host path. The container's programs follow that path themselves, because there is no mount
 * that would pin it.
 */
async function openedAt(root: string, subPath: string): Promise<string> {
  if (isNfsMountPath(root)) return await bindNfsSubPath(root, subPath);
  const share = findShareOnPath(`${root}/${subPath}`);
  if (share !== undefined) return await callOnShare(share, 'openSubPath', { root, subPath });
  const opened = openSubPath(root, subPath);
  opened.close();
  return opened.path;
}

function sessionCalls(
  options: ProcessRuntimeOptions,
  records: ProcessRuntimeRecords,
): Pick<ContainerEngine, 'logs' | 'exec' | 'attach' | 'dial'> {
  const { files } = records;
  return {
    async logs(id, logOptions) {
      const file = records.container(id);
      return openCriLogFile(
        files.container(id, 'log'),
        logOptions,
        () => !existsSync(files.container(id)) || readProcessContainerState(files, file).state === 'exited',
      );
    },
    exec: (id, execOptions) =>
      Promise.resolve().then(() => {
        const file = records.container(id);
        const sandbox = records.sandbox(file.sandboxId);
        return startHostProcessExec({
          ...execOptions,
          launch: launchOfExec({ files, file, sandbox, namespaces: options.namespaces }, execOptions.command[0] ?? ''),
          netnsPath: readProcessSandboxState(sandbox).netnsPath,
        });
      }),
    attach: async (id, { stdin }) => {
      const { spec } = records.container(id);
      const exitCodeOf = (): number | undefined => {
        if (!existsSync(files.container(id))) return KILLED;
        const state = readProcessContainerState(files, records.container(id));
        return state.state === 'exited' ? (state.exitCode ?? KILLED) : undefined;
      };
      return await attachToHostProcess({
        directory: files.container(id),
        hasShimSocket: spec.stdin || spec.tty,
        stdin,
        exitCodeOf,
      });
    },
    async dial(sandboxId, port, { tls } = { tls: false }) {
      const { netnsPath, ip } = readProcessSandboxState(records.sandbox(sandboxId));
      const connection = await dialTcp(ip ?? '127.0.0.1', port).catch((error: unknown) => {
        // A server may listen only on the Pod's loopback, which Kubernetes' port-forward connects to.
        if (netnsPath === undefined) throw error;
        return dialInsideNetns(netnsPath, ['127.0.0.1'], port);
      });
      return tls ? await wrapConnectionInTls(connection) : connection;
    },
  };
}
