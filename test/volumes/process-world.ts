/**
 * Test fixture: volume processes, started as nodes start them, and a fake of the nodes that stores the volume records
 * and answers requests.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { GLIBC_MALLOC_SETTINGS } from '#src/local/processes.ts';
import { createClock } from '#src/drivers/clock.ts';
import { BUSY_V8_FLAGS } from '#src/drivers/companions.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createPluginCalls } from '#src/drivers/plugins/calls.ts';
import { createVolumeProcess } from '#src/drivers/volume-process.ts';
import type { ReportedVolumeState } from '#src/volumes/process/control.ts';
import { cleanUp, listMountPoints } from '#src/volumes/process/devices/device.ts';
import type { VolumeTlsCredentials } from '#src/base/ports/volume-network.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { createVolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import { createVolumeContentClient, type VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { STORAGE_REPORT_TIMEOUT_MS } from '#src/volumes/records/controller.ts';
import { RUNNING_VOLUME_WRITER_STATES } from '#src/volumes/records/reports.ts';
import type { VolumeClusterClient } from '#src/volumes/records/messages.ts';
import { memoryLog } from '../support/memory-log.ts';
import { PREFIX } from '../support/reap.ts';

const MAIN = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
const POLL_MS = 20;
const DEADLINE_MS = 60_000;

export async function until<T>(what: string, look: () => T | undefined | false): Promise<T> {
  const end = performance.now() + DEADLINE_MS;
  for (;;) {
    const found = look();
    if (found !== undefined && found !== false) return found;
    if (performance.now() > end) throw new Error(`did not come: ${what}`);
    await sleep(POLL_MS);
  }
}

interface FromProcess {
  port?: number;
  pid?: number;
  state?: Record<string, ReportedVolumeState>;
  ask?: number;
  change?: { id: string; to: VolumeRecord };
  mayOpen?: { node: string; id: string };
}

export class VolumeNode {
  readonly name: string;
  readonly directory: string;
  readonly world: VolumeWorld;
  readonly #calls = createPluginCalls();
  process!: ChildProcess;
  socket: Socket | undefined;
  port = 0;
  pid = 0;
  state: Record<string, ReportedVolumeState> = {};
  said = '';

  constructor(world: VolumeWorld, name: string, directory = join(world.directory, name)) {
    this.world = world;
    this.name = name;
    this.directory = directory;
  }

  async start(): Promise<void> {
    this.process = spawn(process.execPath, [...BUSY_V8_FLAGS, MAIN, 'volumes', this.directory], {
      stdio: ['ignore', 'ignore', 'pipe'],
      // In production the process gets these memory settings from its node.
      env: { ...GLIBC_MALLOC_SETTINGS, ...process.env },
    });
    this.process.stderr!.setEncoding('utf8').on('data', (text: string) => (this.said += text));
    // Drop the old connection: a client that was refused in the meantime would back off before its next attempt.
    this.#calls.forget(this.path('kubelet/plugins/replicated.kontiki/csi.sock'));
    await this.connect();
  }

  /** Connects to the control socket, as a node does when it starts while the volume process is already running. */
  async connect(): Promise<void> {
    const path = join(this.directory, 'volumes', 'control.sock');
    const end = performance.now() + DEADLINE_MS;
    this.port = 0;
    for (;;) {
      const socket = connect(path);
      const isOpen = await new Promise((resolve) => {
        socket.once('connect', () => resolve(true)).once('error', () => resolve(false));
      });
      if (isOpen === true) {
        this.socket = socket;
        break;
      }
      if (performance.now() > end) throw new Error(`no process of ${this.name}: ${this.said}`);
      await sleep(POLL_MS);
    }
    const { socket } = this;
    let rest = '';
    socket!.on('error', () => undefined);
    socket!.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop()!;
      for (const line of lines) this.#heard(JSON.parse(line));
    });
    this.tell({ hello: { node: this.name, tls: this.world.certificates.get(this.name), listen: 0 } });
    await until(`the port of ${this.name}`, () => this.port > 0);
    this.world.tellAll();
  }

  tell(message: object): void {
    this.socket?.write(`${JSON.stringify(message)}\n`);
  }

  async call<T = object>(method: string, request: object, signal?: AbortSignal): Promise<T> {
    const path = join(this.directory, 'kubelet/plugins/replicated.kontiki/csi.sock');
    // A test that does not care gets a volume with files, for one node.
    const required = method === 'Controller/CreateVolume' && { volumeCapabilities: [{ mount: {} }] };
    return (await this.#calls.call(path, `csi.v1.${method}`, { ...required, ...request }, DEADLINE_MS, signal)) as T;
  }

  /** The node's interface for operations on the content of volumes. */
  get content(): VolumeContentClient {
    const cluster = {
      mark: () => '',
      ask: async (question: object) => await Promise.resolve(this.world.answer(question as never)),
    };
    const records = {
      confirmed: async () =>
        await Promise.resolve({ mark: '', records: [...this.world.records.values()], places: new Map() }),
      change: async (change: object) => await Promise.resolve(this.world.answer({ change })),
    };
    const process = createVolumeProcess(this.directory, 'this release');
    return createVolumeContentClient({ process, cluster, records: records as never, clock: createClock() });
  }

  path(...names: string[]): string {
    return join(this.directory, ...names);
  }

  async stage(id: string, capability: object = { mount: { fsType: 'ext4' } }, signal?: AbortSignal): Promise<void> {
    const request = { volumeId: id, stagingTargetPath: this.path('staging', id), volumeCapability: capability };
    await this.call('Node/NodeStageVolume', request, signal);
  }

  /** Stages and publishes a volume, and returns the path at which a Pod finds it. */
  async publish(id: string, capability: object = { mount: { fsType: 'ext4' } }): Promise<string> {
    await this.stage(id, capability);
    const targetPath = this.path('pods', id);
    const request = {
      volumeId: id,
      stagingTargetPath: this.path('staging', id),
      targetPath,
      volumeCapability: capability,
    };
    await this.call('Node/NodePublishVolume', request);
    return targetPath;
  }

  async withdraw(id: string): Promise<void> {
    await this.call('Node/NodeUnpublishVolume', { volumeId: id, targetPath: this.path('pods', id) });
    await this.call('Node/NodeUnstageVolume', { volumeId: id, stagingTargetPath: this.path('staging', id) });
  }

  /** Replaces the volume process with a new one, as an upgrade does. */
  async replace(): Promise<void> {
    const ended = new Promise((resolve) => this.process.once('close', resolve));
    const { pid, world } = this;
    // Uses the real node-side code, as a node with a newer program would.
    let running = pid;
    const volumeProcess = createVolumeProcess(this.directory, 'a newer release');
    const cluster: VolumeClusterClient = {
      mark: () => 'one',
      async ask(question) {
        if ('place' in question) return undefined;
        if ('look' in question)
          return await Promise.resolve({ records: [...world.records.values()], peers: world.peers });
        return world.answer(question);
      },
    };
    const supervisor = createVolumeProcessSupervisor({
      process: {
        ...volumeProcess,
        connect: async ({ message, closed }) =>
          await volumeProcess.connect({
            closed,
            message(said) {
              running = (said as { pid?: number }).pid ?? running;
              message(said);
            },
          }),
      },
      cluster,
      clock: createClock(),
      log: memoryLog(),
      nodeName: this.name,
      host: '127.0.0.1',
      port: 0,
      certificates: () => world.certificates.get(this.name)!,
    });
    supervisor.start();
    await until('another process', () => running !== pid);
    supervisor.stop();
    this.#calls.forget(this.path('kubelet/plugins/replicated.kontiki/csi.sock'));
    await this.connect();
    void ended;
  }

  get isRunning(): boolean {
    const { exitCode, signalCode, pid } = this.process;
    // The process that took over is not a child of this test process.
    return (exitCode === null && signalCode === null) || (this.pid !== 0 && this.pid !== pid);
  }

  async kill(): Promise<void> {
    const ended = new Promise((resolve) => this.process.once('close', resolve));
    this.process.kill('SIGKILL');
    await ended;
    this.state = {};
    this.#calls.forget(this.path('kubelet/plugins/replicated.kontiki/csi.sock'));
  }

  async clean(): Promise<void> {
    this.#calls.close();
    this.socket?.destroy();
    if (this.process?.exitCode === null && this.process.signalCode === null) await this.kill();
    else if (this.pid !== 0 && this.pid !== this.process.pid) process.kill(this.pid, 'SIGKILL');
    await cleanUp(this.directory);
  }

  #heard(message: FromProcess): void {
    if (message.port !== undefined) this.port = message.port;
    if (message.pid !== undefined) this.pid = message.pid;
    if (message.state !== undefined) this.state = message.state;
    if (message.ask === undefined) return;
    void this.#answer(message);
  }

  async #answer(message: FromProcess): Promise<void> {
    try {
      await this.world.askHome(message);
      this.tell({
        answer: message.ask,
        value: message.mayOpen ? this.world.mayOpen(message.mayOpen) : this.world.answer(message),
      });
    } catch (error) {
      this.tell({ answer: message.ask, error: (error as Error).message });
    }
  }
}

/** Returns certificates for the given nodes, keyed by node name. */
export async function certificatesOf(...names: string[]): Promise<Map<string, VolumeTlsCredentials>> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'peers', validityDays: 1 });
  const all = new Map<string, VolumeTlsCredentials>();
  for (const commonName of names) {
    const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
    const about = {
      commonName,
      organizations: [commonName.startsWith('agent') ? 'kontiki:agents' : 'kontiki:nodes'],
      publicKeyPem,
      validityDays: 1,
      usages: ['server', 'client'] as const,
    };
    const cert = await crypto.issueCertificate(authority, about as never);
    all.set(commonName, { ca: authority.certificatePem, cert, key: privateKeyPem });
  }
  return all;
}

export class VolumeWorld {
  /** The temporary directory. Its name lets `reap` find the process that owns its mounts and devices. */
  readonly directory = mkdtempSync(join(tmpdir(), `${PREFIX}${process.pid}-`));
  readonly records = new Map<string, VolumeRecord>();
  readonly certificates = new Map<string, VolumeTlsCredentials>();
  readonly nodes: VolumeNode[] = [];
  cluster = 'cluster';
  #revision = 100;

  static async start(...names: string[]): Promise<VolumeWorld> {
    return await VolumeWorld.startIn({}, ...names);
  }

  /** Starts the nodes. `folders` has the data folders of nodes that do not use the common directory. */
  static async startIn(folders: Readonly<Record<string, string>>, ...names: string[]): Promise<VolumeWorld> {
    const world = new VolumeWorld();
    for (const [name, certificates] of await certificatesOf(...names)) {
      world.certificates.set(name, certificates);
      world.nodes.push(new VolumeNode(world, name, folders[name]));
    }
    try {
      await Promise.all(world.nodes.map((node) => node.start()));
    } catch (error) {
      await world.end();
      throw error;
    }
    return world;
  }

  /** The volumes that are attached to agents, each as `ID NODE`. */
  readonly attached = new Set<string>();

  mayOpen({ node, id }: { node: string; id: string }): { isAllowed: boolean } {
    return { isAllowed: this.attached.has(`${id} ${node}`) };
  }

  tellAll(): void {
    const { peers } = this;
    for (const node of this.nodes) node.tell({ peers, cluster: this.cluster, records: [...this.records.values()] });
  }

  get peers(): Record<string, string> {
    return Object.fromEntries(this.nodes.map(({ name, port }) => [name, `127.0.0.1:${port}`]));
  }

  /**
   * Rejects a change of a shared volume's writer while its file server still serves. Like `checkHome` in
   * src/volumes/records/controller.ts, it waits for the report timeout if that machine is unreachable.
   */
  async askHome({ change }: { change?: { id: string; to: VolumeRecord } }): Promise<void> {
    const before = this.records.get(change?.id ?? '');
    const home = this.nodes.find(({ name }) => before?.shared === true && name === before.writer);
    if (home === undefined || (change?.to.writer ?? home.name) === home.name) return;
    const state = home.state[before!.id]?.state;
    if (state === undefined) await sleep(STORAGE_REPORT_TIMEOUT_MS);
    else if (RUNNING_VOLUME_WRITER_STATES.has(state)) throw new Error(`${before!.id} is served by ${home.name}`);
  }

  answer(question: object): VolumeRecord | undefined {
    const { create, change, remove, record } = question as {
      create?: { id: string; bytes: number; copies: number; node?: string; source?: object; shared?: boolean };
      change?: { id: string; revision: number; to: VolumeRecord };
      remove?: string;
      record?: string;
    };
    if (record !== undefined) return this.records.get(record);
    if (remove !== undefined) this.records.delete(remove);
    else if (create !== undefined) {
      const { id, bytes, copies, node, source, shared } = create;
      const names = this.nodes.map(({ name }) => name).toSorted((a, b) => Number(b === node) - Number(a === node));
      const places = names.slice(0, copies).map((name) => ({ node: name, state: 'whole' as const }));
      const record = { id, bytes, wanted: copies, generation: 0, copies: places, snapshots: [] };
      if (!this.records.has(id)) this.#set({ ...record, ...(source && { source }), ...(shared && { shared }) });
    } else if (change !== undefined) {
      if (this.records.get(change.id)?.revision !== change.revision) throw new Error(`${change.id} has changed`);
      if (change.to.isDeleted === true && change.to.snapshots.length === 0) this.records.delete(change.id);
      else this.#set(change.to);
    }
    this.tellAll();
    return this.records.get(create?.id ?? change?.id ?? '');
  }

  #set(record: VolumeRecord): void {
    this.records.set(record.id, { ...record, revision: this.#revision++ });
  }

  /** Ends all processes, and returns the paths that were still mounted. A test that ran to its end leaves none. */
  async end(): Promise<string[]> {
    const left = this.left();
    for (const node of this.nodes) {
      await node.clean();
      rmSync(node.directory, { recursive: true, force: true });
    }
    rmSync(this.directory, { recursive: true, force: true });
    return left;
  }

  /** Returns the current mount points under this fixture's directory. */
  left(): string[] {
    return listMountPoints().flatMap(({ path }) => (path.startsWith(this.directory) ? [path] : []));
  }
}
