/**
 * The container runtime for containerd, over the Container Runtime Interface (CRI). All state is in labels and in one
 * file per sandbox, so that a node killed with -9 finds everything again. It needs root, on the machine that runs
 * containerd.
 * Read next: prepare.ts (setup and networks), containers.ts, specs.ts (what is created), states.ts (what is read),
 * sessions.ts (exec).
 */
import { join } from 'node:path';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ImageVerification, Runtime, RuntimeEvent, SandboxState } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { HostPortRules } from '../dataplane/host-port-rules.ts';
import { dialSandbox, wrapConnectionInTls } from '../engines/dial.ts';
import { hasCapSysResource } from '../engines/security.ts';
import { commonVolumeMethods } from '../volumes/common-calls.ts';
import { createSecretTmpfs } from '../volumes/secret-memory.ts';
import { unmountNfsVolumes } from '../volumes/nfs.ts';
import { createSubPathMounts, type SubPathMounts } from '../volumes/sub-path-mounts.ts';
import { createHostPorts } from '../host-ports/host-ports.ts';
import { openCriLogFile } from '../engines/log-files.ts';
import type { ContainerEngine } from '../engines/pod-files.ts';
import { findStrayData } from '../engines/stray-data.ts';
import type { CriEngine } from './client.ts';
import { createCriContainers } from './containers.ts';
import { execSyncWithTimeout } from './exec-sync.ts';
import { mountImageVolume, unmountImageVolumes } from './image-volumes.ts';
import { createCriImages, type CriImages } from './images.ts';
import type { CriEngineInfo } from './prepare.ts';
import { createCriContainerReader, type CriContainerReader } from './readings.ts';
import { createCriSandboxes, type CriSandboxes } from './sandboxes.ts';
import {
  containerStateFromCriList,
  type CriContainerListItem,
  type CriContainerStatus,
  type CriSandbox,
  sandboxStateFromCri,
} from './states.ts';
import { killExecCommand, openCriStreamSession } from './sessions.ts';
import { criOwnerLabels } from './specs.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { createMemoryVolumes } from '../volumes/tmpfs.ts';
import { applyFsGroupSync, createVolumeFiles } from '../volumes/volumes.ts';

export interface CriRuntimeOptions {
  engine: CriEngine;
  node: string;
  /** The node's data directory. */
  directory: string;
  log: Log;
  facts: CriEngineInfo;
  /**
   * The policy that decides which Pods must present registry credentials before they may use an image that is already
   * present.
   */
  imageVerification?: ImageVerification | undefined;
  /** The hostPort rules of the data plane that connects these Pods. */
  hostPorts?: HostPortRules | undefined;
  /** True if Pods go into the cgroup of all Pods. */
  hasPodsCgroup?: boolean | undefined;
}

export function createCriRuntime(options: CriRuntimeOptions): ContainerEngine {
  const { engine, log, node, directory, facts } = options;
  const owner = { node, directory, cgroupParent: facts.cgroupParent };
  const runtimeDirectory = join(directory, 'runtime');
  const subPaths = createSubPathMounts(join(runtimeDirectory, 'sub-paths'), log);
  // Kontiki's hostPort rules are used only with its own data plane. If another CNI plug-in connects the Pods, that
  // plug-in also provides the routes to them.
  const hostPorts = createHostPorts(log, facts.network === 'netns' ? options.hostPorts : undefined);
  const images = createCriImages(engine, log, runtimeDirectory, options.imageVerification);
  const { version, network } = facts;
  const readings = createCriContainerReader(engine, log);
  const containers = createCriContainers({ engine, owner, facts, images, subPaths, readings, log });
  const sandboxes = createCriSandboxes({
    engine,
    owner,
    network,
    cni: facts.cni,
    hasPodsCgroup: options.hasPodsCgroup,
    directory: join(runtimeDirectory, 'cri'),
    hostPorts,
    images,
    removeContainer: containers.remove,
  });

  /** This poll runs constantly, so it makes only two calls, however many containers there are. */
  const events = createEventPoller(async () => {
    const filter = { labelSelector: criOwnerLabels(owner) };
    const { items } = await engine.call<{ items: CriSandbox[] }>('ListPodSandbox', { filter });
    const listed = await engine.call<{ containers: CriContainerListItem[] }>('ListContainers', { filter });
    return [
      items.map((raw) => sandboxStateFromCri(raw, { pid: undefined, ip: undefined })),
      listed.containers.map(containerStateFromCriList),
    ] as const;
  }, log);

  return {
    volumes: createCriVolumes({
      directory,
      socketPath: engine.socketPath,
      images,
      subPaths,
      log,
      removed: (podUid) => sandboxes.sweep(podUid),
    }),
    info: () =>
      Promise.resolve({
        version,
        idScheme: 'containerd',
        containers: 'isolated',
        network,
        limits: hasCapSysResource()
          ? []
          : ['this host lacks CAP_SYS_RESOURCE: privileged containers cannot be started'],
      }),
    ping: async (timeoutMs) => void (await engine.call('Version', {}, timeoutMs)),

    runSandbox: sandboxes.run,
    stopSandbox: sandboxes.stop,
    removeSandbox: sandboxes.remove,
    listSandboxes: sandboxes.list,

    async createContainer(sandboxId, spec) {
      const { state } = await sandboxes.at(sandboxId);
      return await containers.create({ id: sandboxId, podUid: state.podUid, ...sandboxes.kept(state) }, spec);
    },
    startContainer: containers.start,
    resizeContainer: containers.resize,
    signalContainer: containers.signal,
    removeContainer: containers.remove,
    listContainers: () => readings.list(criOwnerLabels(owner)),
    inspectContainer: readings.inspect,
    usage: async (ids) => (await Promise.all(ids.map((id) => readings.usage(id)))).flatMap((usage) => usage ?? []),
    async diskBytes(id) {
      const { writtenBytes, logBytes } = await readings.diskParts(id);
      return writtenBytes + logBytes;
    },
    diskParts: readings.diskParts,
    strayData: findStrayData,
    onEvent: events,
    ...sessionCalls(engine, { readings, sandboxes, events }),

    ensureImage: (image, policy, credentials) => images.ensure(image, policy, credentials),
    listImages: images.list,
    saveImage: images.save,
    loadImages: images.load,
    removeImage: images.remove,
    imageReceipts: images.receipts,
    removeUnusedImage: images.removeUnused,
    imageDirectory: images.directory,
  };
}

function sessionCalls(
  engine: CriEngine,
  {
    readings,
    sandboxes,
    events,
  }: { readings: CriContainerReader; sandboxes: CriSandboxes; events: Runtime['onEvent'] },
): Pick<Runtime, 'logs' | 'exec' | 'attach' | 'dial'> {
  return {
    async logs(id, logOptions) {
      const { status } = await engine.call<{ status: CriContainerStatus }>('ContainerStatus', { containerId: id });
      let isOver = status.state !== 1;
      let off = (): void => undefined;
      if (logOptions.follow && !isOver) {
        off = events(({ containerId, type }) => {
          if (containerId !== id || type !== 'containerExited') return;
          isOver = true;
          off();
        });
      }
      const output = openCriLogFile(status.logPath, logOptions, () => isOver);
      return {
        pump: (handle) => output.pump(handle).finally(off),
        cancel() {
          off();
          output.cancel();
        },
      };
    },
    async exec(id, { command, tty, stdin, timeoutMs }) {
      if (timeoutMs !== undefined) return execSyncWithTimeout(engine, { containerId: id, command, timeoutMs });
      const { state, pid = 0 } = await readings.inspect(id);
      if (state !== 'running') throw new KontikiError('RUNTIME_NOT_FOUND', `container ${id} is not running`, 'never');
      const wanted = { containerId: id, cmd: command, tty, stdin, stdout: true, stderr: !tty };
      const { url } = await engine.call<{ url: string }>('Exec', wanted);
      return await openCriStreamSession(url, { tty, stdin, onCancel: () => killExecCommand(id, pid, command) });
    },
    async attach(id, { tty, stdin }) {
      const { url } = await engine.call<{ url: string }>('Attach', {
        containerId: id,
        tty,
        stdin,
        stdout: true,
        stderr: !tty,
      });
      return await openCriStreamSession(url, { tty, stdin, onCancel: () => undefined });
    },
    async dial(sandboxId, port, { tls } = { tls: false }) {
      const { ip, netnsPath } = (await sandboxes.at(sandboxId)).state;
      const connection = await dialSandbox({ ip, netnsPath }, port);
      return tls ? await wrapConnectionInTls(connection) : connection;
    },
  };
}

/** The polling interval, used only while there are listeners. */
const POLL_MS = 500;

/** containerd 1.6 has no CRI events, so they are derived by comparing two polls of its lists. */
function createEventPoller(
  look: () => Promise<readonly [SandboxState[], ReturnType<typeof containerStateFromCriList>[]]>,
  log: Log,
): Runtime['onEvent'] {
  const listeners = new Set<(event: RuntimeEvent) => void>();
  let before = new Map<string, { state: string; event: RuntimeEvent }>();

  async function round(): Promise<void> {
    const [sandboxes, containers] = await look();
    const now: typeof before = new Map();
    for (const { id, podUid, state } of sandboxes)
      now.set(id, { state, event: { type: 'sandboxExited', podUid, sandboxId: id } });
    for (const { id, podUid, sandboxId, state } of containers)
      now.set(id, { state, event: { type: 'containerExited', podUid, sandboxId, containerId: id } });
    const emit = (event: RuntimeEvent): void => {
      for (const listener of listeners) listener(event);
    };
    for (const [id, { state, event }] of now) {
      const was = before.get(id)?.state;
      if (was === state) continue;
      if (state === 'exited' || state === 'notReady') emit(event);
      if (state === 'running') emit({ ...event, type: 'containerStarted' });
    }
    for (const [id, { state, event }] of before)
      if (!now.has(id) && (state === 'running' || state === 'ready')) emit(event);
    before = now;
  }

  const loop = createLoop({
    clock: unrefClock,
    run: round,
    pauseMs: POLL_MS,
    failed: (error) => log.debug('failed to query the container runtime', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'container-runtime',
      effect: 'Containers that exit are noticed late.',
      remedy: 'Check that containerd runs.',
    },
  });

  return (handle) => {
    listeners.add(handle);
    loop.start();
    return () => {
      listeners.delete(handle);
      if (listeners.size === 0) loop.stop();
    };
  };
}

/** The volumes of Pods whose containers run on containerd. */
function createCriVolumes(options: {
  /** The node's data directory. */
  directory: string;
  /** The socket of containerd. */
  socketPath: string;
  images: CriImages;
  subPaths: SubPathMounts;
  log: Log;
  /** Called when the volumes of a Pod were removed. */
  removed: (podUid: string) => void;
}): Volumes {
  const { images, socketPath, subPaths } = options;
  const directory = join(options.directory, 'runtime/volumes');
  const files = createVolumeFiles(directory, join(options.directory, 'kubelet/pods'));
  const memory = createMemoryVolumes(options.log);
  const secrets = createSecretTmpfs({ volumes: directory, isEngineApart: true, log: options.log });
  return {
    ...commonVolumeMethods(files),
    async write(volume) {
      const written = files.write({
        ...volume,
        memory: volume.isSecret ? await secrets.folder(volume.podUid) : undefined,
      });
      if (volume.fsGroup !== undefined) applyFsGroupSync(written.hostPath, volume.fsGroup, 'read');
      return written;
    },
    async makeEmptyDir(volume) {
      const { hostPath, isNew } = files.emptyDir(volume);
      if (volume.medium === 'Memory') await memory.mount(hostPath, volume.sizeBytes);
      if (isNew && volume.fsGroup !== undefined) applyFsGroupSync(files.at(volume), volume.fsGroup, 'write');
      return { hostPath };
    },
    async mountImage({ podUid, name, image }) {
      const hostPath = join(directory, podUid, name);
      const found = await images.present(image);
      await mountImageVolume(socketPath, found.name, hostPath);
      return { hostPath };
    },
    async remove(podUid) {
      await subPaths.clear(podUid);
      await unmountNfsVolumes(podUid);
      await unmountImageVolumes(socketPath, join(directory, podUid));
      for (const folder of files.folders(podUid)) await memory.unmountBelow(folder);
      files.remove(podUid);
      options.removed(podUid);
    },
  };
}
