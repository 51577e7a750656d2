/**
 * The runtime that needs no engine: a container is a process of this host under a detached shim.
 * With privileges each Pod has a network namespace of its own, held by a sleeping process.
 * Everything is on disk and found again after kill -9 of the node, by pid, start time and boot.
 * Read next: shim.js (what stays with a container), start.ts, files.ts, files.ts, state.ts, drivers/engines/log-files.ts.
 */
import { existsSync, mkdirSync, watch, type FSWatcher } from 'node:fs';
import type { Log } from '#src/base/ports/clock.ts';
import type { Runtime, RuntimeEvent } from '#src/base/ports/runtime.ts';
import { dialInside, dialTcp, overTls } from '../engines/dial-inside.ts';
import { openSubPath } from '../volumes/sub-path.ts';
import { trafficOf } from '../engines/cgroup.ts';
import type { ContainerEngine } from '../engines/pod-files.ts';
import { fileBytes, createVolumeFiles, giveToGroup } from '../volumes/volumes.ts';
import {
  signal,
  runtimeFiles,
  listNames,
  ownNames,
  createRecords,
  type ContainerFile,
  type RuntimeFiles,
  type SandboxFile,
  type StateFile,
  type Records,
} from './files.ts';
import { isSame, startTimeOf, writeJson, readJson } from '../system/process-identity.ts';
import { DEMO_IMAGE, isDemo } from '../engines/demo-image.ts';
import { openLog } from '../engines/log-files.ts';
import { commandOf, environmentOf, privilegesOf } from './launch.ts';
import { type ProcessRuntimeOptions, createSandboxes, newId, RESOLV_CONF, startShim } from './start.ts';
import { attachTo, startExec } from './sessions.ts';
import { containerState, sandboxState, usageOf } from './state.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { createLoop } from '#src/base/loop.ts';
import { quietClock } from '../clock.ts';
import { diskSpace, createSecretMemory } from '../volumes/tmpfs.ts';
import { openHostPath } from '../volumes/host-path.ts';
import { join } from 'node:path';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const STATE_UNREADABLE: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'Containers that exit are noticed late.',
  remedy: 'Check the free space and the permissions of the data directory.',
  expiresMs: 30_000,
};

/** The exit code of a removed container, as after SIGKILL. */
const KILLED = 137;

export function createProcessRuntime(options: ProcessRuntimeOptions): ContainerEngine {
  const files = runtimeFiles(options.directory);
  const records = createRecords(files);
  const sandboxes = createSandboxes(options, records);
  const events = createEvents(files, options.log);
  const containers = containerCalls(options, records, (id) => events.forget(id));
  return {
    volumes: createProcessVolumes(files.volumes),
    info: () =>
      Promise.resolve({
        version: `kontiki-process://${process.versions.node}`,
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
    traffic: (pid) => Promise.resolve(trafficOf(pid)),
    onEvent: events.subscribe,
    ...sessionCalls(options, records),
    ...imageCalls,
  };
}

/** All containers use the files of the host: there is no other image. */
const imageCalls = {
  ensureImage: (image) =>
    Promise.resolve({
      imageId: isDemo(image) ? 'process://kontiki/demo' : 'process://host',
      pulled: false,
      bytes: 0,
      // The processes have the user of the node.
      user: String(process.getuid?.() ?? 0),
    }),
  listImages: () => Promise.resolve([{ id: 'process://kontiki/demo', names: [DEMO_IMAGE], bytes: 0 }]),
  saveImage: () => Promise.reject(noImages()),
  loadImages: () => Promise.reject(noImages()),
  removeUnusedImage: () => Promise.resolve(undefined),
} satisfies Partial<Runtime>;

function containerCalls(
  options: ProcessRuntimeOptions,
  records: Records,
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
  return {
    async createContainer(sandboxId, spec) {
      records.sandbox(sandboxId);
      commandOf(spec);
      privilegesOf(spec);
      const mounts = spec.mounts.map(({ subPath, ...mount }) =>
        subPath ? { ...mount, hostPath: openedAt(mount.hostPath, subPath) } : mount,
      );
      const id = newId();
      mkdirSync(files.container(id), { recursive: true, mode: 0o711 });
      const file: ContainerFile = {
        id,
        sandboxId,
        spec: { ...spec, mounts },
        createdAtMs: Date.now(),
        started: false,
      };
      writeJson(files.container(id, 'container.json'), file);
      return { id };
    },
    async startContainer(id) {
      const file = records.container(id);
      const { namespaces, log } = options;
      await startShim(files, { file, sandbox: records.sandbox(file.sandboxId), namespaces, log });
    },
    // No limits are enforced, so there is nothing to change.
    resizeContainer: () => Promise.resolve(),
    async signalContainer(id, name) {
      records.container(id);
      const state = records.state(id);
      if (state) signal(state, name as NodeJS.Signals);
    },
    removeContainer(id) {
      records.kill(id);
      files.remove(files.container(id));
      forget(id);
      return Promise.resolve();
    },
    listContainers: () => Promise.resolve(records.containers().map((file) => containerState(files, file))),
    inspectContainer: (id) => Promise.resolve().then(() => containerState(files, records.container(id))),
    async usage(ids) {
      const running = ids.flatMap((containerId) => {
        const state = records.state(containerId);
        return isSame(state) ? [{ containerId, pid: state?.pid ?? 0 }] : [];
      });
      return await usageOf(running);
    },
    // The container's processes write anywhere on the host: only the log is its own.
    diskParts: (id) => Promise.resolve().then(() => ({ logBytes: fileBytes(files.container(id, 'log')) })),
  };
}

/** The programs of a container follow the path by themselves: there is no mount that would hold it. */
function openedAt(root: string, subPath: string): string {
  const opened = openSubPath(root, subPath);
  opened.close();
  return opened.path;
}

function sessionCalls(
  options: ProcessRuntimeOptions,
  records: Records,
): Pick<ContainerEngine, 'logs' | 'exec' | 'attach' | 'dial'> {
  const { files } = records;
  return {
    async logs(id, logOptions) {
      const file = records.container(id);
      return openLog(
        files.container(id, 'log'),
        logOptions,
        () => !existsSync(files.container(id)) || containerState(files, file).state === 'exited',
      );
    },
    exec: (id, execOptions) =>
      Promise.resolve().then(() => {
        const file = records.container(id);
        const sandbox = records.sandbox(file.sandboxId);
        return startExec({
          ...execOptions,
          env: environmentOf(file.spec, sandbox, options),
          cwd: file.spec.workingDir ?? '/',
          privileges: [...ownNames(sandbox.spec.dns, files.container(id, RESOLV_CONF)), ...privilegesOf(file.spec)],
          netnsPath: sandboxState(sandbox).netnsPath,
        });
      }),
    attach: async (id, { stdin }) => {
      const { spec } = records.container(id);
      const exitCodeOf = (): number | undefined => {
        if (!existsSync(files.container(id))) return KILLED;
        const state = containerState(files, records.container(id));
        return state.state === 'exited' ? (state.exitCode ?? KILLED) : undefined;
      };
      return await attachTo({
        directory: files.container(id),
        hasShimSocket: spec.stdin || spec.tty,
        stdin,
        exitCodeOf,
      });
    },
    async dial(sandboxId, port, { tls } = { tls: false }) {
      const { netnsPath, ip } = sandboxState(records.sandbox(sandboxId));
      const connection = await dialTcp(ip ?? '127.0.0.1', port).catch((error: unknown) => {
        // A server may listen on the Pod's loopback only, where Kubernetes' port-forward looks.
        if (netnsPath === undefined) throw error;
        return dialInside(netnsPath, ['127.0.0.1'], port);
      });
      return tls ? await overTls(connection) : connection;
    },
  };
}

/** The volumes of Pods whose containers are processes of this host. */
const noImages = (): Fault =>
  new Fault('RUNTIME_UNSUPPORTED', 'this node runs programs of its host, and has no images', 'never');

export function createProcessVolumes(directory: string): Volumes {
  const files = createVolumeFiles(directory);
  const secrets = createSecretMemory({ volumes: directory, isEngineApart: false });
  // An async function, so that what the file system refuses rejects the promise.
  return {
    async write(volume) {
      const made = files.write({ ...volume, memory: volume.isSecret ? await secrets.folder() : undefined });
      if (volume.fsGroup !== undefined) giveToGroup(made.hostPath, volume.fsGroup, 'read');
      return made;
    },
    left: async (volume) => files.left(volume),
    async makeEmptyDir(volume) {
      const { isNew, hostPath } = files.emptyDir(volume);
      if (isNew && volume.fsGroup !== undefined) giveToGroup(hostPath, volume.fsGroup, 'write');
      return { hostPath };
    },
    mountImage: () => Promise.reject(noImages()),
    emptyDirBytes: (volume) => files.bytes(volume),
    owners: () => files.owners(),
    openHostPath: async (volume) => openHostPath(volume),
    diskSpace,
    remove: async (podUid) => files.remove(podUid),
  };
}

/** Processes whose shim was killed as well write no file: their end is found by looking. */
const LOOK_MS = 1000;

interface Events {
  subscribe: Runtime['onEvent'];
  /** A container or sandbox was removed. */
  forget(id: string): void;
}

/** Tells when containers and sandboxes of the process runtime have ended, from the files that their shims write. */
function createEvents(files: RuntimeFiles, log: Log): Events {
  const listeners = new Set<(event: RuntimeEvent) => void>();
  const reported = new Set<string>();
  /**
   * The processes of containers and sandboxes that ran at the last look: as long as they live, no file has to be read. Undefined: a sandbox
   * without a process, which never ends by itself.
   */
  const running = new Map<string, { pid: number; started: string } | undefined>();
  let watcher: FSWatcher | undefined;
  const loop = createLoop({ clock: quietClock, look: () => quietly(look), pauseMs: LOOK_MS });

  function report(id: string): void {
    if (reported.has(id)) return;
    const file = readJson<ContainerFile>(files.container(id, 'container.json'));
    if (!file?.started) return;
    const { state } = containerState(files, file);
    const program = state === 'running' ? readJson<StateFile>(files.container(id, 'state.json')) : undefined;
    if (program !== undefined) running.set(id, program);
    if (state !== 'exited') return;
    reported.add(id);
    const sandbox = readJson<SandboxFile>(files.sandbox(file.sandboxId));
    for (const listener of listeners)
      listener({
        type: 'containerExited',
        podUid: sandbox?.spec.podUid ?? '',
        sandboxId: file.sandboxId,
        containerId: id,
      });
  }

  function runsStill(id: string): boolean {
    if (!running.has(id)) return false;
    const program = running.get(id);
    if (program === undefined || startTimeOf(program.pid) === program.started) return true;
    running.delete(id);
    return false;
  }

  function look(): void {
    for (const id of listNames(files.containers)) if (!runsStill(id)) report(id);
    for (const name of listNames(files.sandboxes)) {
      if (runsStill(name.replace(/\.json$/, ''))) continue;
      const file = readJson<SandboxFile>(join(files.sandboxes, name));
      if (!file || file.stopped || reported.has(file.id)) continue;
      if (sandboxState(file).state === 'ready') {
        running.set(file.id, file.holder);
        continue;
      }
      reported.add(file.id);
      for (const listener of listeners)
        listener({ type: 'sandboxExited', podUid: file.spec.podUid, sandboxId: file.id });
    }
  }

  /** Timers and the kernel call this, and cannot handle errors: what fails now is seen at the next look. */
  function quietly(act: () => void): void {
    try {
      act();
    } catch (error) {
      log.warn('the state of containers cannot be read; looking again', { error: messageOf(error) }, STATE_UNREADABLE);
    }
  }

  function watchAll(): void {
    if (watcher) return;
    watcher = watch(files.containers, { recursive: true }, (_event, name) => {
      if (name?.endsWith('exit.json')) quietly(() => report(name.split('/')[0] ?? ''));
    });
    watcher.unref();
    // The look below finds what a failed watch does not.
    watcher.on('error', () => undefined);
    loop.start();
  }

  return {
    subscribe(handle) {
      listeners.add(handle);
      watchAll();
      return () => {
        listeners.delete(handle);
        if (listeners.size > 0) return;
        watcher?.close();
        watcher = undefined;
        loop.stop();
      };
    },
    forget(id) {
      reported.delete(id);
      running.delete(id);
    },
  };
}
