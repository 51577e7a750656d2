/**
 * The process that carries the bytes of replicated volumes (`kontiki volumes`). It outlives its node.
 * Owns: control.ts (the node asks and answers), csi.ts (the kubelet's calls), served-volume.ts (a volume that is written here) with fuse.ts and
 * device.ts, own-copies.ts (the copies that lie here) with local-copy.ts and copy-files.ts, idle-repair.ts (copies of volumes that nobody uses), links.ts (to the processes of other nodes), succession.ts (an upgrade without a gap),
 * mount-points.ts (where Pods see a volume), cuts.ts (snapshots, and volumes that are filled) with cut-files.ts.
 * Imports: std, the protocol in ../replication, the schema of CSI. A program of its own: sockets, files and mounts are its work.
 *
 * In the node's data directory: volumes/control.sock, volumes/pieces.sock, volumes/copies/ID/, volumes/removed/ID/, volumes/set-aside/ID/, volumes/files/ID/disk (the file that the kernel sees),
 * volumes/mounts.json, volumes/left-over/ID/, kubelet/plugins/replicated.kontiki/csi.sock.
 */
import { closeSync } from 'node:fs';
import { chmod, mkdir, rm, rmdir, statfs } from 'node:fs/promises';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { answer as answerPieces, type Answerer } from '#src/drivers/pieces.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { shortPath } from '#src/drivers/plugins/socket-path.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { AgentRight } from '#src/volumes/records/records.ts';
import { isOfEarlierCluster } from '#src/volumes/records/lineage.ts';
import { ProcessProblems } from '#src/volumes/records/process-problems.ts';
import { TICK_MS } from '#src/volumes/replication/core.ts';
import { AgentAccess } from './agent-access.ts';
import { Control, type FromNode, type Question, type VolumeState } from './control.ts';
import * as device from './device.ts';
import { isHalfFormatted } from './formats.ts';
import { openFuse } from './fuse.ts';
import { IdleRepair } from './idle-repair.ts';
import { Links } from './links.ts';
import { bind, isMounted, seal, takesWrites, unbind } from './mount-points.ts';
import { Mounts, type StagedVolume } from './mounts.ts';
import type { LocalCopy } from './local-copy.ts';
import { OwnCopies } from './own-copies.ts';
import { SnapshotRepair } from './snapshot-repair.ts';
import { ServedVolume } from './served-volume.ts';
import { Shares } from '#src/volumes/shared/shares.ts';
import { handOver, type Inherited } from './succession.ts';

/** The kubelet waits 120 s for a call; it should hear the reason. */
const SERVE_MS = 90_000;
const STATE_MS = 100;
/** While volumes are written, their state changes all the time. */
const BUSY_STATE_MS = 1000;
/** How many generations one call tries, until the copies know none that is newer. The kubelet calls again. */
const GENERATIONS_MAX = 50;
/** How often the room of deleted files is given back. */
const TRIM_MS = 60 * 60 * 1000;
/** How often file systems that have had errors are tried. */
const PROBE_MS = 3000;
/** A writer that is closed waits for its copies; they notice by themselves that it is gone. */
const CLOSE_MS = 5000;
/** A file system begins within it. */
const FIRST_BYTES = 4096;
/** In place of the type of a file system: only this process reads and writes the volume. */
const LENT = 'lent';

interface Served {
  volume: ServedVolume;
  /** Undefined while it is made. */
  device?: string;
}

export interface ProcessOptions {
  /** The node's data directory. */
  directory: string;
  /** Which program this is (src/host/machine.ts). */
  program: string;
  clock: Clock;
  log: (message: string) => void;
  /** Called when the process knows its node, which registers it as a driver. Returns how to end it. */
  serveCsi: () => Promise<() => Promise<void>>;
  /** Answers questions about the content of volumes (cuts.ts). */
  answerFor: (agent: string | undefined) => Answerer;
  /** Another program has all volumes now, or there are none. */
  gone: () => void;
}

/**
 * For the end of this process: to write what Pods have left, and to wait for others that do the same. Both are below the time that
 * `kontiki down` waits.
 */
const STOP_MS = 4000;
const GUESTS_MS = 2000;

const within = async (work: Promise<unknown>, ms: number): Promise<unknown> =>
  await Promise.race([work, new Promise((resolve) => setTimeout(resolve, ms).unref())]);

const emptyFault = ({ id, copies }: VolumeRecord): Fault => {
  const nodes = copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : [])).join(' and ');
  return new Fault(
    'VOLUME_EMPTY',
    `the volume ${id} had data, and its files on ${nodes} are gone: put volumes/copies/${id} back into the data directory of one of ` +
      'these nodes, or delete the claim and restore the data from a backup',
    'elsewhere',
  );
};

export class VolumesProcess {
  readonly #folder: string;
  readonly #control: Control;
  readonly #links: Links;
  readonly #log: (message: string) => void;
  #node = '';
  #cluster: string | undefined;
  #mounts!: Mounts;
  readonly #records = new Map<string, VolumeRecord>();
  readonly #copies: OwnCopies;
  readonly #served = new Map<string, Served>();
  /** Calls for one volume come one after the other. */
  readonly #turns = new Map<string, Promise<unknown>>();
  /** How many there are for each volume, with the one that is carried out. */
  readonly #calls = new Map<string, number>();
  readonly #idleRepair: IdleRepair;
  readonly #snapshotRepair: SnapshotRepair;
  readonly #problems = new ProcessProblems();
  #isGivingWay = false;
  /** Who waits for the next records. */
  #learning = Promise.withResolvers<void>();
  readonly #shares: Shares;
  #ticking: NodeJS.Timeout | undefined;
  #telling: NodeJS.Timeout | undefined;
  #trimming: NodeJS.Timeout | undefined;
  #probing: NodeJS.Timeout | undefined;
  #told = '';
  #doing = '';
  #hasStarted = false;
  readonly #started = Promise.withResolvers<void>();

  readonly #program: string;
  readonly #serveCsi: ProcessOptions['serveCsi'];
  readonly #gone: () => void;
  #csi: ReturnType<ProcessOptions['serveCsi']> | undefined;
  #inherited: readonly Inherited[] = [];
  readonly #answerFor: ProcessOptions['answerFor'];
  /** For questions about the content of volumes. */
  readonly #pieces = createServer((socket) => void answerPieces(socket, this.#answerFor(undefined)));

  constructor({ directory, program, clock, log, serveCsi, answerFor, gone }: ProcessOptions) {
    this.#program = program;
    this.#serveCsi = serveCsi;
    this.#answerFor = answerFor;
    this.#gone = gone;
    this.#folder = join(directory, 'volumes');
    this.#log = log;
    const node = (): string => this.#node;
    this.#shares = new Shares(this.#folder, {
      get node() {
        return node();
      },
      newest: async (id) => (await this.ask({ record: id })) ?? (await this.record(id)),
      stage: (volume) => this.#stageDisk(volume),
      unstage: (id, path) => this.#unstageDisk(id, path),
      unbind: (id, path) => this.#unbind(id, path),
      seal: (id, path) => this.#seal(id, path),
      inTurn: (id, work) => this.#inTurn(`${id}/files`, work),
      isWriter: (id) => this.#served.get(id)?.volume.hasEnded === false,
      wantLinks: () => this.#wantLinks(),
      isLinked: (name) => this.#links.isOpen(name),
      send: (name, id, data) => this.#links.ask(name, id, data),
      warn: (message) => this.#tell(message),
      log,
    });
    this.#control = new Control((message) => void this.#heard(message).catch((error) => log(messageOf(error))));
    this.#copies = new OwnCopies(this.#folder, {
      recordOf: (id) => this.#records.get(id),
      newest: (id) => this.ask({ record: id }),
      cluster: () => this.#cluster,
      isKnowing: () => this.#control.isConnected && this.#hasStarted,
      opened: (id) => {
        this.#served.get(id)?.volume.linked(this.#node);
        this.#snapshotRepair.wake();
      },
      problems: this.#problems,
      changed: () => this.#tellState(),
      log: (message) => this.#tell(message),
    });
    this.#idleRepair = new IdleRepair({
      node,
      records: this.#records,
      isWanted: (id) => this.#isGivingWay || this.#calls.get(id)! > 1,
      lend: (id, work) => this.lend(id, work),
      log,
    });
    this.#snapshotRepair = new SnapshotRepair({
      records: this.#records,
      snapshotsOf: (id) => this.#copies.open.get(id)?.cuts,
      read: (read) => answerFor(undefined)({ read }, (async function* () {})()),
      problems: this.#problems,
      changed: () => this.#tellState(BUSY_STATE_MS),
    });
    const agents = new AgentAccess({
      clock,
      problems: this.#problems,
      recordOf: (id) => this.#records.get(id),
      ask: (agent, id) => this.agentsMay({ node: agent, id }),
    });
    this.#links = new Links({
      received: (from, id, message, answer, isAgent) => {
        const deliver = (): void => this.#copies.received(from, id, message, answer);
        // A writer that was replaced learns it by this answer.
        const refuse = (): void => answer({ type: 'refused', generation: this.#records.get(id)?.generation ?? 0 });
        if (isAgent) agents.take(from, id, { deliver, refuse });
        else deliver();
      },
      answered: (node, id, message) => this.#served.get(id)?.volume.receive(node, message),
      opened: (node) => {
        for (const { volume } of this.#served.values()) volume.linked(node);
        this.#shares.linked(node);
      },
      contentAsked: (agent, socket) => void answerPieces(socket, answerFor(agent)),
      lost: (node) => this.#shares.unlinked(node),
      left: (node) => {
        agents.left(node);
        this.#shares.closed(node);
      },
      asked: (from, id, data, answer, isAgent) => {
        const deliver = (): void => this.#shares.received(from, id, data, answer);
        // It says hello again while it waits for a home.
        if (isAgent) agents.take(from, id, { deliver, refuse: () => undefined });
        else deliver();
      },
      told: (node, id, data) => this.#shares.answered(node, id, data),
      log,
    });
  }

  /** `inherited`: volumes that are mounted already, from the process before this one. They are not touched before they are served. */
  async start(inherited?: readonly Inherited[]): Promise<void> {
    const missing = device.missingHere();
    if (missing !== undefined) throw new Fault('VOLUME_MACHINE', missing, 'elsewhere');
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    this.#mounts = await Mounts.open(join(this.#folder, 'mounts.json'));
    await this.#shares.open();
    if (inherited === undefined) {
      for (const { id, published } of this.#mounts.all) for (const { path } of published) await this.#seal(id, path);
      await this.#shares.sealAll();
      await device.cleanUp(join(this.#folder, 'files'));
    }
    this.#inherited = inherited ?? [];
    const pieces = join(this.#folder, 'pieces.sock');
    await rm(pieces, { force: true });
    const address = await shortPath(pieces);
    await new Promise<void>((resolve, reject) => this.#pieces.once('error', reject).listen(address, resolve));
    await chmod(pieces, 0o600);
    await this.#control.listen(join(this.#folder, 'control.sock'));
    this.#copies.start();
    this.#trimming = setInterval(() => void this.#trim(), TRIM_MS).unref();
    this.#probeLater();
  }

  /** Unmounts all and forgets nothing: the next process mounts them again. */
  async stop(): Promise<void> {
    this.#snapshotRepair.stop();
    await this.#endCsi();
    const ended = this.#endVolumes().catch((error: unknown) => this.#log(messageOf(error)));
    await within(ended, STOP_MS);
    // What could not be written by now gets errors, so that nothing waits for ever for copies that are gone.
    await device.cleanUp(join(this.#folder, 'files'));
    await within(ended, CLOSE_MS);
    // All nodes may stop at once: others still write to the copies here what their Pods have left.
    for (const endMs = performance.now() + GUESTS_MS; this.#links.hasGuests && performance.now() < endMs;)
      await new Promise((resolve) => setTimeout(resolve, 20));
    clearInterval(this.#ticking);
    clearTimeout(this.#telling);
    clearInterval(this.#trimming);
    clearTimeout(this.#probing);
    this.#links.close();
    this.#control.close();
    this.#pieces.close();
    await this.#copies.close();
  }

  async #endVolumes(): Promise<void> {
    await this.#shares.stop();
    const end = async (id: string): Promise<void> => {
      await this.syncFiles(id).catch((error: unknown) => this.#log(`${id} was not synced: ${messageOf(error)}`));
      await this.#inTurn(id, () => this.#withdraw(id, true)).catch((error: unknown) =>
        this.#tell(`failed to unmount ${id}: ${messageOf(error)}`),
      );
    };
    await Promise.all([...this.#served.keys()].map(end));
  }

  async #endCsi(): Promise<void> {
    await (
      await this.#csi
    )?.();
  }

  /** Gives all volumes to a new program. Resolves when it has them. */
  async #succeed(program: readonly string[]): Promise<void> {
    // What the process before this one has left is taken up first, and calls that have begun are finished.
    await this.#started.promise;
    this.#isGivingWay = true;
    await Promise.all(this.#turns.values());
    this.#isGivingWay = false;
    const held: Inherited[] = [
      ...[...this.#served.values()].flatMap(({ volume, device: loop }) =>
        loop === undefined || volume.hasEnded
          ? []
          : [{ id: volume.id, descriptor: volume.file.descriptor, device: loop }],
      ),
      ...this.#shares.held,
    ];
    const letGo = async (): Promise<void> => {
      const volumes = [...this.#served.values()].map(({ volume }) => volume);
      await this.#shares.letGo(held);
      try {
        await Promise.all(volumes.map((volume) => volume.letGo()));
      } catch (error) {
        this.#shares.goBack();
        throw error;
      }
      clearInterval(this.#ticking);
      this.#snapshotRepair.stop();
      this.#links.close();
      this.#control.close();
      this.#pieces.close();
      await this.#endCsi();
      await this.#copies.close();
    };
    await handOver(program, dirname(this.#folder), { held: () => held, letGo });
    this.#gone();
  }

  get node(): string {
    return this.#node;
  }

  async ask(question: Question): Promise<VolumeRecord | undefined> {
    const value = ((await this.#control.ask(question)) ?? undefined) as VolumeRecord | undefined;
    if (typeof value?.id === 'string') this.#learn(value);
    return value;
  }

  /** Servers of earlier releases do not know the question, and allow everything. */
  async agentsMay(mayOpen: AgentRight): Promise<boolean> {
    return ((await this.#control.ask({ mayOpen })) as { isAllowed?: boolean } | null)?.isAllowed !== false;
  }

  /** The newest record. Faults: VOLUME_UNKNOWN. */
  async record(id: string): Promise<VolumeRecord> {
    const record = this.#records.get(id) ?? (await this.ask({ record: id }));
    if (record === undefined) throw new Fault('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    return record;
  }

  /** The record as the cluster has it. Faults: VOLUME_UNKNOWN. */
  async newest(id: string): Promise<VolumeRecord> {
    const record = await this.ask({ record: id });
    if (!record) throw new Fault('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    return record;
  }

  /** Changes the record as it is now; repeated when somebody else was faster. `to` returns undefined if nothing is to be done. */
  async change(id: string, to: (record: VolumeRecord) => VolumeRecord | undefined): Promise<VolumeRecord> {
    for (let attempt = 1; ; attempt += 1) {
      const record = await this.record(id);
      const wished = to(record);
      if (wished === undefined) return record;
      try {
        return (await this.ask({ change: { id, revision: record.revision ?? 0, to: wished } })) ?? wished;
      } catch (error) {
        if (attempt === 3) throw error;
        await this.ask({ record: id });
      }
    }
  }

  // ── the calls of CSI ────────────────────────────────────────────────────────────────────────

  /** Mounts the file system of a volume; a new volume gets one. */
  async stage(wanted: Omit<StagedVolume, 'published'>): Promise<void> {
    if ((await this.record(wanted.id)).shared === true)
      await this.#inTurn(`${wanted.id}/files`, () => this.#shares.stage(wanted));
    else await this.#stageDisk(wanted);
  }

  async #stageDisk(wanted: Omit<StagedVolume, 'published'>): Promise<void> {
    await this.#inTurn(wanted.id, async () => {
      const { id, path } = wanted;
      const before = this.#mounts.of(id);
      const served = this.#served.get(id);
      const isStaged = before !== undefined && isMounted(before.path);
      if (served?.device !== undefined && !served.volume.hasEnded && (isStaged || wanted.type === '')) return;
      if (served !== undefined) await this.#withdraw(id, true);
      await this.#serve(wanted, before !== undefined);
      await this.#mounts.set({ ...wanted, published: before?.path === path ? before.published : [] });
    });
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    if (this.#shares.has(id)) {
      await this.#inTurn(`${id}/files`, () => this.#shares.publish(id, path, isReadOnly));
      this.#problems.ended('mountPoints', path);
      return;
    }
    await this.#inTurn(id, async () => {
      const staged = this.#mounts.of(id);
      const served = this.#served.get(id);
      if (staged === undefined || served?.device === undefined || served.volume.hasEnded)
        throw new Fault('VOLUME_UNSTAGED', `the volume ${id} is not staged on this node`, 'later');
      await this.#bind(staged, served.device, path, isReadOnly);
      const others = staged.published.filter((other) => other.path !== path);
      await this.#mounts.set({ ...staged, published: [...others, { path, isReadOnly }] });
    });
  }

  async unpublish(id: string, path: string): Promise<void> {
    if (this.#shares.has(id)) {
      await this.#inTurn(`${id}/files`, () => this.#shares.unpublish(id, path));
      return;
    }
    await this.#inTurn(id, async () => {
      await this.#unbind(id, path);
      const staged = this.#mounts.of(id);
      if (staged !== undefined)
        await this.#mounts.set({ ...staged, published: staged.published.filter((other) => other.path !== path) });
    });
  }

  async #unbind(id: string, path: string): Promise<void> {
    const kept = await unbind(path, join(this.#folder, 'left-over', id));
    this.#problems.ended('mountPoints', path);
    this.#tellLeftOver(id, kept);
  }

  /** A path that cannot be blocked is a problem of the node. The volume is withdrawn all the same, unless it is still mounted there. */
  async #seal(id: string, path: string): Promise<void> {
    try {
      this.#tellLeftOver(id, await seal(path, join(this.#folder, 'left-over', id)));
      this.#problems.ended('mountPoints', path);
    } catch (error) {
      this.#log(`failed to block ${path}: ${messageOf(error)}`);
      this.#problems.failed('mountPoints', path, messageOf(error));
      if (isMounted(path)) throw error;
    }
  }

  #tellLeftOver(id: string, kept: string | undefined): void {
    if (kept === undefined) return;
    this.#tell(`files that were written below the mount point of ${id}, and not to the volume, are kept in ${kept}`);
  }

  /** Also in the log of the node. */
  #tell(log: string): void {
    this.#log(log);
    this.#control.tell({ log });
  }

  async unstage(id: string, path: string): Promise<void> {
    // The home goes on while others use the files.
    if (this.#shares.has(id)) await this.#inTurn(`${id}/files`, () => this.#shares.unstage(id, path));
    else await this.#unstageDisk(id, path);
  }

  async #unstageDisk(id: string, path: string): Promise<void> {
    await this.#inTurn(id, async () => {
      await this.#withdraw(id, false);
      await device.unmount(path);
      await this.#mounts.delete(id);
      // If this fails, the volume is released when it is detached from this node.
      await this.release(id, this.#node).catch((error: unknown) =>
        this.#log(`${id} is still recorded as written here: ${messageOf(error)}`),
      );
    });
  }

  /** The node writes this volume no more. */
  async release(id: string, node: string): Promise<void> {
    const free = ({ writer, isLent: _isLent, ...others }: VolumeRecord): VolumeRecord | undefined =>
      writer === node ? others : undefined;
    await this.change(id, free).catch((error: unknown) => {
      if (!isFault(error, 'VOLUME_UNKNOWN')) throw error;
    });
  }

  async expand(id: string, bytes: number): Promise<number> {
    return await this.#inTurn(id, async () => {
      const until = performance.now() + SERVE_MS;
      // Its home may be elsewhere, where it grows as soon as the record does.
      if (this.#shares.has(id)) await this.ask({ record: id });
      while ((this.#records.get(id)?.bytes ?? 0) < bytes) {
        if (performance.now() > until) throw new Fault('VOLUME_SMALL', `the volume ${id} has not grown yet`, 'later');
        await Promise.race([this.#learning.promise, new Promise((resolve) => setTimeout(resolve, 1000))]);
      }
      const [staged, served] = [this.#mounts.of(id), this.#served.get(id)];
      if (staged !== undefined && served?.device !== undefined)
        await device.grow(this.#fileFolder(id), served.device, staged.type === '' ? undefined : staged);
      return this.#records.get(id)!.bytes;
    });
  }

  async #trim(): Promise<void> {
    // What a snapshot has would only move to it.
    const hasSnapshot = (id: string): boolean => (this.#records.get(id)?.snapshots.length ?? 0) > 0;
    for (const { id, path, type } of this.#mounts.all)
      if (type !== '' && this.#served.get(id)?.device !== undefined && !hasSnapshot(id))
        await device.trim(path).catch((error: unknown) => this.#log(messageOf(error)));
  }

  #probeLater(): void {
    this.#probing = setTimeout(() => void this.#probe().finally(() => this.#probeLater()), PROBE_MS).unref();
  }

  /** Gives up file systems that refuse writes since their disks have failed or were full. */
  async #probe(): Promise<void> {
    for (const { id, path, type, flags } of this.#mounts.all) {
      const served = this.#served.get(id);
      if (served?.device === undefined || !served.volume.hasFailed || type === '' || flags.includes('ro')) continue;
      if (!(await takesWrites(path))) this.#giveUp(served.volume, 'its file system refuses writes');
    }
  }

  /**
   * Unmounts a volume that no longer works. The kubelet notices that, stops the containers, and asks for the volume again if it is still
   * attached to this node (src/kubelet/pod/mount-watch.ts).
   */
  #giveUp(volume: ServedVolume, why: string): void {
    const { id } = volume;
    this.#log(`${id} can no longer be written here: ${why}`);
    this.#shares.diskEnded(id);
    if (this.#records.get(id)?.shared === true) return;
    this.#inTurn(id, async () => {
      if (this.#served.get(id)?.volume === volume) await this.#withdraw(id, true);
    }).catch((error: unknown) => this.#log(`${id} is still mounted here: ${messageOf(error)}`));
  }

  // ── the content of whole volumes ────────────────────────────────────────────────────────────

  /** Of this node. */
  async copyOf(id: string): Promise<LocalCopy | undefined> {
    return await this.#copies.of(id);
  }

  async dial(node: string): Promise<TLSSocket> {
    return await this.#links.dial(node);
  }

  /** What the Pods of this node have written to the volume, and not synced, goes to the copies. */
  async syncFiles(id: string): Promise<void> {
    const [staged, served] = [this.#mounts.of(id), this.#served.get(id)];
    if (staged === undefined || served?.device === undefined) return;
    await device.command('sync', staged.type === '' ? [served.device] : ['-f', staged.path]);
  }

  /** For work with a volume that is written here, or by nobody: then this process writes it meanwhile. */
  async lend<T>(id: string, work: (volume: ServedVolume) => Promise<T>): Promise<T> {
    return await this.#inTurn(id, async () => {
      const known = this.#served.get(id);
      if (known?.device !== undefined && !known.volume.hasEnded) return await work(known.volume);
      if (known !== undefined) await this.#withdraw(id, true);
      await this.#serve({ id, path: '', type: LENT, flags: [] }, false);
      try {
        return await work(this.#served.get(id)!.volume);
      } finally {
        await this.#withdraw(id, false);
        await this.release(id, this.#node);
      }
    });
  }

  // ── serving ─────────────────────────────────────────────────────────────────────────────────

  #fileFolder(id: string): string {
    return join(this.#folder, 'files', id);
  }

  /** `isUsed`: a Pod has had the volume, whatever an older record says. */
  async #serve(wanted: Omit<StagedVolume, 'published'>, isUsed: boolean, attempt = 1): Promise<void> {
    const { id, path, type, flags } = wanted;
    const record = await this.#claim(id, isUsed, type === LENT);
    const folder = this.#fileFolder(id);
    const descriptor = openFuse();
    await device.mountFuse(descriptor, folder);
    const volume = this.#begin(descriptor, record);
    const served: Served = { volume };
    try {
      await volume.file.serve();
      const late = Promise.withResolvers<never>();
      const timer = setTimeout(
        () =>
          late.reject(
            new Fault('VOLUME_LATE', `the copies of ${id} do not answer: ${this.#whoIsSilent(record)}`, 'later'),
          ),
        SERVE_MS,
      );
      const first = await Promise.race([volume.read(0, FIRST_BYTES), late.promise]).finally(() => clearTimeout(timer));
      if (type === LENT) return;
      const loop = await device.attach(folder);
      if (type !== '') {
        const isBlank = first.every((byte) => byte === 0);
        if (isBlank && record.formatted === true) throw emptyFault(record);
        if (isBlank || (record.formatted !== true && isHalfFormatted(first, type))) await device.format(loop, type);
        else await device.growUnmounted(loop, type, Buffer.from(first), record.bytes);
      }
      // From here on new, empty copies are a loss.
      await this.change(id, (now) => (now.formatted === true ? undefined : { ...now, formatted: true }));
      if (type !== '') await device.mountDevice(loop, type, path, flags);
      served.device = loop;
      this.#served.set(id, served);
    } catch (error) {
      const { state } = volume;
      await this.#withdraw(id, true);
      const now = this.#records.get(id);
      const isOurs = now?.writer === this.#node && now.generation === record.generation;
      // Nobody has replaced it: the record of a restored cluster is older than the copies.
      if (state !== 'replaced' || !isOurs || attempt === GENERATIONS_MAX)
        throw state === 'empty' ? emptyFault(record) : error;
      await this.#serve(wanted, isUsed, attempt + 1);
    }
  }

  /** This node becomes the writer. */
  async #claim(id: string, isUsed: boolean, isLent = false): Promise<VolumeRecord> {
    return await this.change(id, ({ isLent: wasLent, ...now }) => {
      if (now.writer !== undefined && now.writer !== this.#node && wasLent !== true && now.shared !== true)
        throw new Fault('VOLUME_IN_USE', `the volume ${id} is written by the node ${now.writer}`, 'later');
      if (now.source !== undefined && !isLent)
        throw new Fault('VOLUME_UNFILLED', `the volume ${id} does not have all of its content yet`, 'later');
      const claimed = { ...now, generation: now.generation + 1, writer: this.#node };
      return { ...claimed, ...(isUsed && { formatted: true }), ...(isLent && { isLent }) };
    });
  }

  #whoIsSilent({ copies }: VolumeRecord): string {
    return copies
      .filter(({ node, state }) => state === 'whole' && node !== this.#node && !this.#links.isOpen(node))
      .map(({ node }) => `no link to ${node}`)
      .join(', ');
  }

  #begin(descriptor: number, record: VolumeRecord): ServedVolume {
    const { id } = record;
    const volume = new ServedVolume(descriptor, {
      node: this.#node,
      record: this.#records.get(id) ?? record,
      send: (to, message) => {
        if (to === this.#node) this.#copies.open.get(id)?.receive(to, message, (answer) => volume.receive(to, answer));
        else this.#links.send(to, id, message);
      },
      change: (revision, to) => {
        this.ask({ change: { id, revision, to } }).catch((error: unknown) => this.#log(`${id}: ${messageOf(error)}`));
      },
      ended: (reason) => {
        if (reason !== 'closed') this.#giveUp(volume, reason);
      },
    });
    this.#served.set(id, { volume });
    this.#wantLinks();
    for (const { node } of record.copies)
      if (node === this.#node ? this.#copies.open.has(id) : this.#links.isOpen(node)) volume.linked(node);
    this.#ticking ??= setInterval(() => {
      let doing = '';
      for (const served of this.#served.values()) {
        served.volume.tick();
        doing += served.volume.doing;
      }
      if (doing !== this.#doing) this.#tellState(BUSY_STATE_MS);
      this.#doing = doing;
    }, TICK_MS);
    return volume;
  }

  #wantLinks(): void {
    const nodes = new Set(this.#shares.homes.filter((node) => node !== this.#node));
    for (const id of this.#served.keys())
      for (const { node } of this.#records.get(id)?.copies ?? []) if (node !== this.#node) nodes.add(node);
    this.#links.wanted = nodes;
  }

  /** Ends to write a volume here. `isForced`: also if somebody still uses it, who then gets errors. */
  async #withdraw(id: string, isForced: boolean): Promise<void> {
    const served = this.#served.get(id);
    const staged = this.#mounts.of(id);
    const folder = this.#fileFolder(id);
    // Nobody can flush to a writer that has ended.
    const isDead = served === undefined || served.volume.hasEnded;
    if (isDead) served?.volume.file.close();
    // An unmount writes nothing while others still have the file system (device.ts).
    else if (!isForced) await this.syncFiles(id);
    if (isForced || isDead) for (const { path } of staged?.published ?? []) await this.#seal(id, path);
    if (staged !== undefined) await device.unmount(staged.path, ...(isForced || isDead ? ['-l'] : []));
    if (isForced || isDead) await device.cleanUp(folder);
    else await device.detach(folder);
    await rmdir(folder).catch(() => undefined);
    if (served === undefined) return;
    served.volume.closeWriter();
    const until = performance.now() + CLOSE_MS;
    while (!served.volume.hasEnded && performance.now() < until)
      await new Promise((resolve) => setTimeout(resolve, 10));
    served.volume.file.close();
    this.#served.delete(id);
    this.#tellState();
    this.#wantLinks();
    if (this.#served.size > 0) return;
    clearInterval(this.#ticking);
    this.#ticking = undefined;
  }

  async #bind({ path, type }: StagedVolume, loop: string, target: string, isReadOnly: boolean): Promise<void> {
    await bind(type === '' ? loop : path, target, { isReadOnly, isFile: type === '' });
    this.#problems.ended('mountPoints', target);
  }

  /** What was asked meanwhile waits in the kernel. */
  async #goOn(): Promise<void> {
    await Promise.all(
      this.#inherited
        .filter(({ device: loop }) => loop !== '')
        .map(({ id, descriptor, device: loop }) =>
          this.#inTurn(id, async () => {
            const volume = this.#begin(descriptor, await this.#claim(id, true));
            this.#served.set(id, { volume, device: loop });
            await volume.file.serve();
          }).catch((error: unknown) => {
            this.#log(`${id} is not taken over: ${messageOf(error)}`);
            // Whoever waits for it gets errors. It is mounted again below.
            closeSync(descriptor);
          }),
        ),
    );
  }

  /** A process before this one was killed: its volumes are mounted again. The kubelet restarts their containers. */
  async #mountAgain(): Promise<void> {
    // The homes of shared volumes begin again when somebody asks for their files.
    for (const { id } of this.#mounts.all.filter(({ path }) => !this.#shares.isHomePath(path)))
      await this.#inTurn(id, async () => {
        // The kubelet may have unstaged it meanwhile.
        const staged = this.#mounts.of(id);
        if (staged === undefined || this.#served.has(id)) return;
        await this.#serve(staged, true);
        const loop = this.#served.get(staged.id)!.device!;
        for (const { path, isReadOnly } of staged.published) {
          await this.#seal(id, path);
          await this.#bind(staged, loop, path, isReadOnly);
        }
      }).catch((error: unknown) => this.#log(`${id} is not mounted again: ${messageOf(error)}`));
  }

  async #inTurn<T>(id: string, work: () => Promise<T>): Promise<T> {
    const before = this.#turns.get(id) ?? Promise.resolve();
    const turn = before.then(work, work);
    const settled = turn.catch(() => undefined);
    this.#turns.set(id, settled);
    this.#calls.set(id, (this.#calls.get(id) ?? 0) + 1);
    try {
      return await turn;
    } finally {
      const left = this.#calls.get(id)! - 1;
      if (left > 0) this.#calls.set(id, left);
      else this.#calls.delete(id);
      if (this.#turns.get(id) === settled) this.#turns.delete(id);
    }
  }

  // ── the node ────────────────────────────────────────────────────────────────────────────────

  async #heard({ hello, records, cluster, peers, succeed, end, ping }: FromNode): Promise<void> {
    if (ping === true) {
      // The threads that read and write the copies may hang while this one still runs.
      await statfs(this.#folder);
      this.#control.tell({ problems: this.#problems.report });
    }
    if (succeed !== undefined) await this.#succeed(succeed.program);
    // A volume may have come since the node decided that.
    if (end === true && this.#copies.open.size + this.#served.size === 0) {
      await this.#endCsi();
      this.#gone();
    }
    if (hello !== undefined) {
      this.#node = hello.node;
      await (this.#csi ??= this.#serveCsi());
      this.#control.tell({
        port: await this.#links.listen(hello.tls, hello.listen),
        pid: process.pid,
        program: this.#program,
      });
      this.#told = '';
      this.#tellState();
    }
    if (peers !== undefined) this.#links.addresses = peers;
    if (records === undefined) return;
    // The records of a restored cluster have older revisions.
    if (cluster !== undefined && (this.#cluster ?? cluster) !== cluster) this.#records.clear();
    this.#cluster = cluster ?? this.#cluster;
    const ids = new Set(records.map(({ id }) => id));
    for (const id of this.#records.keys()) if (!ids.has(id) && !this.#served.has(id)) this.#records.delete(id);
    for (const record of records) this.#learn(record);
    this.#wantLinks();
    if (this.#hasStarted) return;
    this.#hasStarted = true;
    await this.#goOn();
    await this.#shares.goOn(this.#inherited);
    await this.#mountAgain();
    this.#started.resolve();
    await this.#shares.mountAgain();
  }

  #learn(record: VolumeRecord): void {
    const { id } = record;
    const known = this.#records.get(id);
    if (known !== undefined && (known.revision ?? 0) > (record.revision ?? 0)) return;
    this.#records.set(id, record);
    this.#copies.learn(record, this.#node);
    this.#idleRepair.learn(record);
    if (known?.revision !== record.revision && record.snapshots.length + (known?.snapshots.length ?? 0) > 0)
      this.#snapshotRepair.wake();
    if (isOfEarlierCluster(record, this.#cluster)) this.#served.get(id)?.volume.abandon();
    else this.#served.get(id)?.volume.learn(record);
    // The kubelet of this node may have no Pod that uses it.
    if (record.shared === true && this.#served.has(id) && record.bytes > (known?.bytes ?? record.bytes))
      void this.expand(id, record.bytes)
        // A mounted ext4 does not grow on every machine (device.ts).
        .catch(() => this.#shares.mountAnew(id))
        .catch((error: unknown) => this.#log(`${id} has not grown: ${messageOf(error)}`));
    this.#learning.resolve();
    this.#learning = Promise.withResolvers();
  }

  /** What status and metrics show, when it changes. */
  #tellState(afterMs = STATE_MS): void {
    this.#telling ??= setTimeout(() => {
      this.#telling = undefined;
      void this.#state().then(
        (state) => {
          const text = JSON.stringify(state);
          if (text === this.#told || !this.#control.isConnected) return;
          this.#told = text;
          this.#control.tell({ state });
          // A copy may be closed meanwhile; nobody who writes should lose this process for that.
        },
        (error: unknown) => this.#log(`the state of the copies is not known: ${messageOf(error)}`),
      );
    }, afterMs);
    this.#telling.unref();
  }

  async #state(): Promise<Record<string, VolumeState>> {
    const state = await this.#copies.states();
    for (const [id, { volume }] of this.#served)
      state[id] = { ...state[id], missing: volume.missing, state: volume.state };
    for (const [id, received] of this.#snapshotRepair.receivedMiB)
      if (state[id] !== undefined) state[id] = { ...state[id], receivedMiB: Math.ceil(received) };
    // Others would take its place (../records/keeper.ts).
    for (const id of this.#shares.renewed) state[id] = { ...state[id], state: 'greeting' };
    return state;
  }
}
