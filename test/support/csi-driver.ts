/**
 * A small CSI driver for tests. It implements the protocol's calls with their rules (idempotent, staged before
 * published) and records them. It is called in memory, or over real sockets (`serveDriver`), where a volume is a
 * directory and a mount is a symlink to it.
 */
import {
  Server,
  ServerCredentials,
  type handleUnaryCall,
  type ServiceDefinition,
  type ServiceError,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { cpSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { PLUGIN_SERVICES } from '#src/drivers/plugins/schema.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';

type Request = Record<string, unknown> & {
  name: string;
  volumeId: string;
  targetPath: string;
  stagingTargetPath: string;
  nodeId: string;
  capacityRange: { requiredBytes: number };
  sourceVolumeId: string;
  snapshotId: string;
  volumeContentSource?: { snapshot?: { snapshotId: string } | null; volume?: { volumeId: string } | null } | null;
};

const INVALID_ARGUMENT = 3;
const NOT_FOUND = 5;
const FAILED_PRECONDITION = 9;
const refuse = (code: number, details: string): never => {
  throw Object.assign(new Error(details), { code, details });
};

export class TestDriver {
  readonly name: string;
  /** The size of each volume in bytes, keyed by id. */
  readonly volumes = new Map<string, number>();
  /** The content of each volume or snapshot, keyed by id. */
  readonly data = new Map<string, string>();
  /** The snapshots, keyed by id. */
  readonly snapshots = new Map<string, { volume: string; bytes: number; isReady: boolean }>();
  /** Whether a snapshot becomes ready only when it is requested a second time. */
  isSlow = false;
  readonly attached = new Set<string>();
  readonly staged = new Set<string>();
  /** The id of the volume published at each target path. */
  readonly published = new Map<string, string>();
  /** The file system that is mounted at each target path. */
  readonly fileSystems = new Map<string, string>();
  #mounts = 0;
  readonly calls: string[] = [];
  /** The secrets of the last request, keyed by method. */
  readonly secrets = new Map<string, unknown>();
  /** The last request, keyed by method. */
  readonly requests = new Map<string, Request>();
  volumesMax = 0;
  /** Selects the calls that never get a response. */
  hangs: (method: string, request: Request) => boolean = () => false;
  /** The directory in which volumes are stored, or undefined to keep them only in memory. */
  directory: string | undefined;

  constructor(name: string) {
    this.name = name;
  }

  answer(method: string, request: Request): object {
    this.calls.push(method);
    this.secrets.set(method, request['secrets']);
    this.requests.set(method, request);
    const { volumeId } = request;
    const known = (): void => {
      if (!this.volumes.has(volumeId)) refuse(NOT_FOUND, `there is no volume ${volumeId}`);
    };
    switch (method) {
      case 'GetPluginInfo':
        return { name: this.name, vendorVersion: '1' };
      case 'GetPluginCapabilities':
        return { capabilities: [{ service: { type: 1 } }] };
      case 'ControllerGetCapabilities':
        return { capabilities: [1, 2, 5, 6, 7, 9].map((type) => ({ rpc: { type } })) };
      case 'NodeGetCapabilities':
        return { capabilities: [1, 3, 5].map((type) => ({ rpc: { type } })) };
      case 'NodeGetInfo':
        return { nodeId: 'id-of-n1', maxVolumesPerNode: this.volumesMax, accessibleTopology: null };
      case 'CreateVolume': {
        const id = `vol-${request.name}`;
        const bytes = this.volumes.get(id) ?? request.capacityRange.requiredBytes;
        const contentSource = request.volumeContentSource ?? null;
        const source = contentSource?.snapshot?.snapshotId ?? contentSource?.volume?.volumeId;
        if (source !== undefined && !this.volumes.has(source) && !this.snapshots.has(source))
          refuse(NOT_FOUND, `there is no ${source}`);
        this.volumes.set(id, bytes);
        if (this.directory !== undefined) mkdirSync(join(this.directory, id), { recursive: true });
        if (source !== undefined) this.#copy(source, id);
        const volumeContext = { made: 'here' };
        return { volume: { volumeId: id, capacityBytes: bytes, volumeContext, contentSource, accessibleTopology: [] } };
      }
      case 'CreateSnapshot': {
        const id = `snap-${request.name}`;
        const volume = request.sourceVolumeId;
        const bytes = this.volumes.get(volume) ?? refuse(NOT_FOUND, `there is no volume ${volume}`);
        const isNew = !this.snapshots.has(id);
        this.snapshots.set(id, { volume, bytes, isReady: !isNew || !this.isSlow });
        if (isNew) this.#copy(volume, id);
        return { snapshot: this.#shown(id) };
      }
      case 'ListSnapshots': {
        const { snapshotId } = request;
        return {
          entries: this.snapshots.has(snapshotId) ? [{ snapshot: this.#shown(snapshotId) }] : [],
          nextToken: '',
        };
      }
      case 'DeleteSnapshot':
        this.snapshots.delete(request.snapshotId);
        this.#remove(request.snapshotId);
        return {};
      case 'DeleteVolume':
        if ([...this.published.values()].includes(volumeId)) refuse(FAILED_PRECONDITION, `${volumeId} is in use`);
        this.volumes.delete(volumeId);
        this.#remove(volumeId);
        return {};
      case 'ControllerPublishVolume':
        known();
        this.attached.add(`${volumeId} ${request.nodeId}`);
        return { publishContext: { device: 'sdx' } };
      case 'ControllerUnpublishVolume':
        this.attached.delete(`${volumeId} ${request.nodeId}`);
        return {};
      case 'ControllerExpandVolume':
        known();
        this.volumes.set(volumeId, request.capacityRange.requiredBytes);
        return { capacityBytes: request.capacityRange.requiredBytes, nodeExpansionRequired: true };
      case 'NodeStageVolume':
        known();
        this.staged.add(request.stagingTargetPath);
        return {};
      case 'NodePublishVolume':
        known();
        if (!this.staged.has(request.stagingTargetPath)) refuse(FAILED_PRECONDITION, `${volumeId} is not staged`);
        if (this.directory !== undefined && !this.published.has(request.targetPath))
          symlinkSync(join(this.directory, volumeId), request.targetPath);
        this.published.set(request.targetPath, volumeId);
        if (!this.fileSystems.has(request.targetPath)) this.fileSystems.set(request.targetPath, `7:${this.#mounts++}`);
        return {};
      case 'NodeUnpublishVolume':
        this.published.delete(request.targetPath);
        this.fileSystems.delete(request.targetPath);
        if (this.directory !== undefined) rmSync(request.targetPath, { force: true });
        return {};
      case 'NodeUnstageVolume':
        if ([...this.published.values()].includes(volumeId)) refuse(FAILED_PRECONDITION, `${volumeId} is in use`);
        this.staged.delete(request.stagingTargetPath);
        return {};
      case 'NodeExpandVolume':
        return { capacityBytes: request.capacityRange.requiredBytes };
      default:
        return refuse(INVALID_ARGUMENT, `no such call: ${method}`);
    }
  }

  #shown(id: string): object {
    const { volume = '', bytes = 0, isReady = false } = this.snapshots.get(id) ?? {};
    const creationTime = { seconds: 1_700_000_000, nanos: 5 };
    return { snapshotId: id, sourceVolumeId: volume, sizeBytes: bytes, creationTime, readyToUse: isReady };
  }

  #copy(from: string, to: string): void {
    const data = this.data.get(from);
    if (data !== undefined) this.data.set(to, data);
    if (this.directory !== undefined) cpSync(join(this.directory, from), join(this.directory, to), { recursive: true });
  }

  #remove(id: string): void {
    this.data.delete(id);
    if (this.directory !== undefined) rmSync(join(this.directory, id), { recursive: true, force: true });
  }
}

/** Implements the `Plugins` port with in-process drivers and an in-memory state folder that outlives the node. */
export function memoryPlugins(drivers: readonly TestDriver[]): (clock: SimNodeClock) => Plugins {
  const notes = new Map<string, string>();
  return (clock) => ({
    watch({ register }) {
      for (const { name } of drivers) {
        const info: PluginInfo = { type: 'CSIPlugin', name, endpoint: `/${name}`, versions: ['1.0.0'] };
        clock.after(100, () => void register(info).catch(() => undefined));
      }
      return () => undefined;
    },
    call: (plugin, method, request, timeoutMs, signal) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted();
        signal?.addEventListener('abort', () => reject(new Error('cancelled')));
        const driver = drivers.find(({ name }) => name === plugin.name);
        const call = method.slice(method.indexOf('/') + 1);
        if (driver?.hangs(call, request as Request) === true) {
          driver.calls.push(`${call} hangs`);
          clock.after(timeoutMs, () => reject(new Error(`the plug-in does not answer ${call}`)));
          return;
        }
        clock.soon(() => {
          try {
            resolve(driver?.answer(call, request as Request) ?? {});
          } catch (error) {
            reject(error as Error);
          }
        });
      }),
    folder: {
      hostPath: (path) => `/node/${path}`,
      ownPath: (path) => path,
      pathFor: (_plugin, path) => `/node/${path}`,
      make: () => Promise.resolve(),
      removeEmpty: () => Promise.resolve(),
      fileSystemAt: (path) =>
        drivers.map((one) => one.fileSystems.get(`/node/${path}`)).find((name) => name !== undefined),
      giveToGroup: () => Promise.resolve(),
      save: (name, note) => Promise.resolve(void notes.set(name, JSON.stringify(note))),
      forget: (name) => Promise.resolve(void notes.delete(name)),
      notes: () => Promise.resolve([...notes.values()].map((text) => JSON.parse(text) as unknown)),
    },
  });
}

/** Serves a driver on real sockets under `directory`, with a registration socket like that of node-driver-registrar. */
export async function serveDriver(
  driver: TestDriver,
  directory: string,
): Promise<{ stop(): void; refusals: string[] }> {
  const home = join(directory, 'plugins', driver.name);
  const registry = join(directory, 'plugins_registry');
  mkdirSync(home, { recursive: true });
  mkdirSync(registry, { recursive: true });
  driver.directory = join(home, 'volumes');
  mkdirSync(driver.directory, { recursive: true });
  const endpoint = join(home, 'csi.sock');
  const refusals: string[] = [];
  const handlersOf = (service: string, answer: (method: string, request: Request) => object) => {
    const definition = PLUGIN_SERVICES[service] as unknown as ServiceDefinition;
    const handlers: UntypedServiceImplementation = {};
    for (const method of Object.keys(definition)) {
      const handle: handleUnaryCall<Request, object> = ({ request }, done) => {
        if (driver.hangs(method, request)) return;
        try {
          done(null, answer(method, request));
        } catch (error) {
          done(error as ServiceError);
        }
      };
      handlers[method] = handle;
    }
    return [definition, handlers] as const;
  };
  const bind = async (server: Server, path: string): Promise<Server> => {
    rmSync(path, { force: true });
    await new Promise<void>((resolve, reject) => {
      server.bindAsync(`unix://${path}`, ServerCredentials.createInsecure(), (error) =>
        error === null ? resolve() : reject(error),
      );
    });
    return server;
  };
  const main = new Server();
  for (const name of ['Identity', 'Controller', 'Node'])
    main.addService(...handlersOf(`csi.v1.${name}`, (method, request) => driver.answer(method, request)));
  const registrar = new Server();
  const info = { type: 'CSIPlugin', name: driver.name, endpoint, supportedVersions: ['1.0.0'] };
  registrar.addService(
    ...handlersOf('pluginregistration.Registration', (method, request) => {
      if (method === 'GetInfo') return info;
      if (request['pluginRegistered'] !== true) refusals.push(String(request['error']));
      return {};
    }),
  );
  const registration = join(registry, `${driver.name}-reg.sock`);
  const servers = [await bind(main, endpoint), await bind(registrar, registration)];
  return {
    refusals,
    stop() {
      for (const server of servers) server.forceShutdown();
      rmSync(registration, { force: true });
    },
  };
}
