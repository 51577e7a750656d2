/**
 * Manages the volume copies on this node. Each copy is compared with its record periodically, whenever the record
 * changes, and before any writer reaches it.
 *
 * The invariant is that a copy that is newer than the volume is set aside, never overwritten. This happens, for
 * example, when the cluster was restored from a backup, or the volume continued from a rolled-back disk. If such a copy
 * were simply resynced, the only copy of writes that were acknowledged as synced would be destroyed. A copy that the
 * record no longer names is removed.
 * Read next: src/volumes/records/lineage.ts (the comparison), copy-label.ts, set-aside.ts, removed-copies.ts.
 */
import { join } from 'node:path';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { assert, errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import { oldestValidGeneration, type VolumeRecord } from '#src/volumes/record.ts';
import { isCopyWithinLineage, type VolumeCopyMetadata } from '#src/volumes/records/lineage.ts';
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import type { VolumeCopyReport } from '#src/volumes/records/messages.ts';
import type { MessageFromVolumeCopy, MessageToVolumeCopy } from '#src/volumes/replication/messages.ts';
import { watchClockJumps, type ClockReading } from '#src/base/stored-time.ts';
import { createChecksumPageCache } from '../checksums/checksum-file.ts';
import {
  buildVolumeCopyMetadata,
  readVolumeCopyMetadata,
  volumeCopyIdentityFor,
  readVolumeCopyLabel,
  writeVolumeCopyIdentity,
  type VolumeCopyIdentity,
} from './copy-label.ts';
import { VolumeCopyFiles } from './copy-files.ts';
import { reportDiskHealth } from '../disk-health.ts';
import { listFolderIfExists, pathExists, undefinedIfFilesDamaged } from '../folders.ts';
import { LocalVolumeCopy } from './local-copy.ts';
import type { VolumeStoragePorts } from '../machine.ts';
import { RemovedVolumeCopies } from './removed-copies.ts';
import { SCRUB_STEP_MS } from '../checksums/scrub.ts';
import { QuarantinedVolumeCopies } from './set-aside.ts';
import type { SnapshotHolders } from '../snapshots/snapshot-healing.ts';

/** A volume copy is removed when the volume records from the node have not listed it for this long. */
const FORGOTTEN_MS = 60_000;
/** The interval at which all volume copies are compared with their volume records. */
const COMPARE_MS = 10_000;
const EARLY_MAX = 10_000;
/** How long a report waits for the disk. */
const MEASURE_MS = 2000;

export interface NodeVolumeCopiesEvents {
  recordOf(id: string): VolumeRecord | undefined;
  /**
   * Fetches the newest volume record from the cluster, and also passes it to `learn`. Returns undefined if there is no
   * such volume.
   */
  newest(id: string): Promise<VolumeRecord | undefined>;
  /** Returns the cluster id, or undefined if the servers run an earlier release. */
  cluster(): string | undefined;
  /** Returns the node's incarnation, which changes when the node rejoins or is restored. */
  incarnation(): string;
  /** Whether this process is currently receiving volume records from its node. */
  isKnowing(): boolean;
  opened(id: string): void;
  /** Called while a copy has damage that only a writer can repair. */
  needsWriter(id: string): void;
  holdersOf(id: string): SnapshotHolders;
  /** Called when the result of `states` may have changed. */
  changed(): void;
  log(message: string): void;
  problems: VolumeProcessProblems;
}

interface Held {
  copy: LocalVolumeCopy;
  label: VolumeCopyIdentity | undefined;
  /** The epoch of the volume record that this copy was last found consistent with. */
  epoch?: string | undefined;
}

export class NodeVolumeCopies {
  readonly #storage: VolumeStoragePorts;
  readonly #checksumPages = createChecksumPageCache();
  readonly #disk: VolumeDisk;
  readonly #clock: Clock;
  readonly #readClock: () => ClockReading;
  readonly #folder: string;
  readonly #on: NodeVolumeCopiesEvents;
  readonly #held = new Map<string, Held>();
  /** The copies that writers may use, a subset of those in `#held`. */
  readonly open = new Map<string, LocalVolumeCopy>();
  /**
   * For each volume, the outcome of the last comparison of its copy with the volume record, and the record's revision.
   */
  readonly #compared = new Map<string, { revision: number; trouble?: string }>();
  /** The cached metadata of volume copies that no volume record lists. Their files do not change. */
  readonly #unnamed = new Map<string, VolumeCopyMetadata>();
  readonly #removed: RemovedVolumeCopies;
  readonly #setAside: QuarantinedVolumeCopies;
  /** Serializes opening, closing and moving the files of each volume. */
  readonly #serialized = createPerKeyTaskQueue();
  /** Messages from the writer of a volume whose record has not arrived yet. */
  readonly #early = new Map<string, () => void>();
  /** For each volume copy that no volume record lists, the time since which it has been unlisted. */
  readonly #unnamedMs = new Map<string, number>();
  #lastStates: Record<string, VolumeCopyReport> = {};
  #stalledMeasurement: Promise<void> | undefined;
  #node = '';
  #isClosed = false;
  #comparing: Timer | undefined;
  readonly #scrubbing: PeriodicLoop;

  /** `folder` is the `volumes` folder in the data directory. */
  constructor(storage: VolumeStoragePorts, folder: string, on: NodeVolumeCopiesEvents) {
    this.#storage = storage;
    this.#scrubbing = createLoop({ clock: storage.clock, pauseMs: SCRUB_STEP_MS, run: () => this.#scrub() });
    this.#disk = storage.disk;
    this.#clock = storage.clock;
    this.#readClock = watchClockJumps(storage.clock);
    this.#folder = join(folder, 'copies');
    this.#on = on;
    this.#removed = new RemovedVolumeCopies(storage.disk, folder);
    this.#setAside = new QuarantinedVolumeCopies(storage, folder);
  }

  start(): void {
    this.#compareLater();
    this.#scrubbing.start();
  }

  #compareLater(): void {
    this.#comparing = this.#clock.after(COMPARE_MS, () => {
      void this.#compareAll().then(() => this.#isClosed || this.#compareLater());
    });
  }

  async #compareAll(): Promise<void> {
    const failures = new Map<string, string>();
    const attempt = (key: string, work: Promise<unknown>): Promise<unknown> =>
      work.catch((error: unknown) => failures.set(key, errorMessageOf(error)));
    await attempt('volumes/removed', this.#removed.clean(this.#readClock()));
    await attempt('volumes/copies', this.#compareEach(attempt));
    this.#on.problems.replace('copies', failures);
    this.#on.changed();
  }

  async #compareEach(attempt: (id: string, work: Promise<unknown>) => Promise<unknown>): Promise<void> {
    const stored = [...(await listFolderIfExists(this.#disk, this.#folder)), ...(await this.#setAside.list()).keys()];
    for (const id of new Set([...stored, ...this.#compared.keys()])) {
      if (this.#isNamed(this.#on.recordOf(id))) await this.#reconcile(id);
      if (this.#isNamed(this.#on.recordOf(id)) || !this.#on.isKnowing()) this.#unnamedMs.delete(id);
      else if (!this.#unnamedMs.has(id)) this.#unnamedMs.set(id, this.#clock.monotonicMs());
      else if (this.#clock.monotonicMs() - this.#unnamedMs.get(id)! >= FORGOTTEN_MS)
        await attempt(id, this.#forget(id));
    }
  }

  /** Copies are scrubbed one at a time, since concurrent reads would each need a buffer. */
  async #scrub(): Promise<void> {
    for (const [id, copy] of this.open) {
      await copy.scrub();
      if (copy.files.blocks.damaged.hasAny) this.#on.needsWriter(id);
    }
  }

  /** Updates the problems of the disk. It uses only what is in memory, so it also works while the disk hangs. */
  checkHealth(): void {
    const copies = new Map([...this.#held].map(([id, { copy }]) => [id, copy]));
    reportDiskHealth(this.#on.problems, copies, this.#clock.wallMs());
  }

  /** How long the oldest operation on any copy has been waiting for the disk. */
  get stalledMs(): number {
    return Math.max(0, ...[...this.#held.values()].map(({ copy }) => copy.stalledMs));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#comparing?.cancel();
    this.#scrubbing.stop();
    for (const id of [...this.#held.keys()]) await this.#serialized(id, () => this.#close(id));
  }

  /** Returns this node's copy of a volume, waiting for one that is still being opened. */
  async of(id: string): Promise<LocalVolumeCopy | undefined> {
    return await this.#serialized(id, async () => await Promise.resolve(this.open.get(id)));
  }

  learn(record: VolumeRecord, node: string): void {
    const { id, lineage, discarded = [] } = record;
    this.#node = node;
    const held = this.#held.get(id);
    if (held !== undefined && (this.#isUncompared(record, held) || held.epoch !== lineage?.epoch)) this.open.delete(id);
    if (this.#compared.get(id)?.revision !== record.revision && this.#isNamed(record)) void this.#reconcile(id);
    for (const { name } of discarded.filter((one) => one.node === node))
      void this.#serialized(id, () => this.#setAside.discard(id, name)).then(
        () => this.#on.changed(),
        (error: unknown) => this.#on.log(`failed to discard a replica of volume ${id}: ${errorMessageOf(error)}`),
      );
    this.#takeEarly(id);
  }

  /**
   * Called when the node no longer sends the record of a volume. If the volume was deleted, its copy is removed now
   * rather than after FORGOTTEN_MS. That delay restarts with every restart of this process, and a cluster that is
   * recovered meanwhile would mistake the copy for a volume missing from its state.
   */
  async removeIfDeleted(id: string): Promise<void> {
    const cluster = this.#on.cluster();
    if (cluster === undefined || this.#held.get(id)?.label?.cluster !== cluster) return;
    try {
      if ((await this.#on.newest(id)) !== undefined) return;
      await this.#forget(id);
      this.#on.changed();
    } catch {
      // The periodic comparison tries again, and reports a lasting failure.
    }
  }

  #isNamed(record: VolumeRecord | undefined): record is VolumeRecord {
    return record?.copies.some(({ node }) => node === this.#node) === true;
  }

  /**
   * Whether the cluster was restored and has not yet compared this volume record with the volume's copies. Until it
   * has, no copy is modified.
   */
  #isUncompared(record: VolumeRecord, { label }: Pick<Held, 'label'>): boolean {
    const cluster = this.#on.cluster();
    return cluster !== undefined && (record.cluster ?? label?.cluster ?? cluster) !== cluster;
  }

  /** Reconciles the volume copy with the newest volume record. Never rejects. */
  async #reconcile(id: string): Promise<void> {
    await this.#serialized(id, async () => {
      const record = this.#on.recordOf(id);
      if (this.#isClosed || !this.#isNamed(record)) return;
      const { revision = 0 } = record;
      try {
        await this.#admit(record);
        this.#compared.set(id, { revision });
      } catch (error) {
        const trouble = errorMessageOf(error);
        if (this.#compared.get(id)?.trouble !== trouble)
          this.#on.log(`failed to open the local replica of volume ${id}: ${trouble}`);
        this.#compared.set(id, { revision, trouble });
      }
      this.#on.changed();
    });
  }

  async #admit(record: VolumeRecord): Promise<void> {
    const { id, bytes, lineage, copies } = record;
    const { from, setAsideAt } = copies.find(({ node }) => node === this.#node)!;
    if (from !== undefined && (await this.#setAside.has(id, from))) {
      await this.#moveAside(id, 'another one was chosen');
      const hasFiles = await pathExists(this.#disk, join(this.#folder, id));
      assert(!hasFiles, 'invariant: a chosen copy of % replaces no files', id);
      await this.#setAside.takeBack(id, from);
    }
    let held = await this.#openFiles(record);
    if (this.#isUncompared(record, held)) return;
    const isOther = (held.label?.volume ?? id) !== id;
    const isNewer = held.copy.head.syncedMark === setAsideAt;
    if (
      isOther ||
      isNewer ||
      (!this.open.has(id) && !isCopyWithinLineage(await this.#factsOf(held), record, this.#node))
    ) {
      await this.#moveAside(
        id,
        isOther ? `it is of ${held.label!.volume}` : 'it has writes that the cluster does not know',
      );
      held = await this.#openFiles(record);
    }
    held.copy.incarnation = this.#on.incarnation();
    const label = volumeCopyIdentityFor(record);
    const isGone = (await held.copy.files.measure()).isGone;
    if (label !== undefined && !isGone && JSON.stringify(label) !== JSON.stringify(held.label)) {
      await writeVolumeCopyIdentity(this.#disk, held.copy.files.folder, label);
      held.label = label;
    }
    if (!isGone) await held.copy.grow(bytes);
    held.copy.snapshots.learn(record);
    held.epoch = lineage?.epoch;
    const now = this.#on.recordOf(id) ?? record;
    if (this.open.has(id) || now.lineage?.epoch !== held.epoch || this.#isUncompared(now, held)) return;
    this.open.set(id, held.copy);
    this.#on.opened(id);
    this.#takeEarly(id);
  }

  /** Opens the files, creating them if they are missing. */
  async #openFiles(record: VolumeRecord): Promise<Held> {
    const { id, bytes, copies } = record;
    const known = this.#held.get(id);
    const folder = join(this.#folder, id);
    if (known !== undefined) {
      if (!(await known.copy.files.measure()).isGone || (await this.#mayBeLast(known.copy, record))) return known;
      this.#on.log(`the files of volume ${id} on this node were deleted or replaced`);
      await this.#close(id);
    }
    this.#unnamed.delete(id);
    if (await this.#removed.takeBack(record, this.#node))
      this.#on.log(`restored the previously removed local replica of volume ${id}`);
    const isBehind = copies.some(({ node, state }) => node === this.#node && state === 'behind');
    await readVolumeCopyMetadata(this.#disk, folder).catch(async (error: unknown) => {
      if (!isBehind || !isKontikiError(error, 'VOLUME_DAMAGED')) throw error;
      await this.#moveAside(id, errorMessageOf(error));
    });
    const labelFile = await readVolumeCopyLabel(this.#disk, folder);
    const label = labelFile.state === 'intact' ? labelFile.value : undefined;
    const hasLostData = await VolumeCopyFiles.hasLostDataIn(this.#disk, folder);
    if (hasLostData) this.#on.log(`the data file of volume ${id} on this node is missing or empty`);
    const copy = await LocalVolumeCopy.open(this.#storage, {
      folder,
      bytes,
      incarnation: this.#on.incarnation(),
      checksumPages: this.#checksumPages,
      holders: this.#on.holdersOf(id),
      changed: () => this.#on.changed(),
      log: (message) => this.#on.log(message),
    });
    const held = { label, copy };
    if (labelFile.state === 'damaged' || (hasLostData && this.#hasOtherCopy(record))) copy.damage.noteRepairedFile();
    assert(!this.#held.has(id), 'invariant: the files of % are open once', id);
    this.#held.set(id, held);
    return held;
  }

  #hasOtherCopy({ copies }: VolumeRecord): boolean {
    return copies.some(({ node, state, isEmpty }) => node !== this.#node && state === 'whole' && !isEmpty);
  }

  /**
   * Whether the open descriptors of a copy whose files were deleted may be all that is left of the volume. Closing them
   * cannot be undone, so the cluster is asked: another copy may just have been removed, or have fallen behind.
   */
  async #mayBeLast(copy: LocalVolumeCopy, record: VolumeRecord): Promise<boolean> {
    const isPutBack = record.writer === undefined && (await pathExists(this.#disk, join(copy.files.folder, 'marks')));
    if (isPutBack || copy.head.syncedMark === 0) return false;
    if (!this.#hasOtherCopy(record)) return true;
    const newest = await this.#on.newest(record.id).catch(() => undefined);
    return newest === undefined || !this.#hasOtherCopy(newest);
  }

  async #close(id: string): Promise<void> {
    const held = this.#held.get(id);
    this.open.delete(id);
    this.#held.delete(id);
    await held?.copy.close();
  }

  /** Moves a copy out of use, so that this node has no copy of the volume afterwards. */
  async #moveAside(id: string, why: string): Promise<void> {
    await this.#close(id);
    const folder = join(this.#folder, id);
    if (!(await pathExists(this.#disk, folder))) return;
    // Damaged files may still hold the data, so they are set aside too.
    const facts = await readVolumeCopyMetadata(this.#disk, folder).catch(() => undefined);
    if (facts?.even === 0) await this.#removed.add(id, this.#clock.wallMs());
    else
      this.#on.log(
        `moved the local replica of volume ${id} to ${await this.#setAside.add(id, this.#on.cluster())}: ${why}`,
      );
  }

  /**
   * Closes and removes or sets aside a copy that no record lists: its volume was deleted, has its copies on other
   * nodes, or is unknown to a restored cluster.
   */
  async #forget(id: string): Promise<void> {
    const record = await this.#on.newest(id);
    const cluster = this.#on.cluster();
    await this.#serialized(id, async () => {
      if (this.#isClosed || this.#isNamed(this.#on.recordOf(id))) return;
      await this.#close(id);
      this.#compared.delete(id);
      this.#unnamed.delete(id);
      this.#unnamedMs.delete(id);
      if (record === undefined && cluster !== undefined) await this.#setAside.discardAll(id, cluster);
      if (!(await pathExists(this.#disk, join(this.#folder, id)))) return;
      const facts = await undefinedIfFilesDamaged(readVolumeCopyMetadata(this.#disk, join(this.#folder, id)));
      // A copy from another cluster is left in place. The restored cluster finds it through this node's report
      // (src/volumes/records/audit.ts).
      const isOfOther = cluster !== undefined && (record?.cluster ?? facts?.cluster ?? cluster) !== cluster;
      if (isOfOther && facts?.even !== 0) return;
      if (record === undefined || facts === undefined || isCopyWithinLineage(facts, record, this.#node))
        await this.#removed.add(id, this.#clock.wallMs());
      else await this.#moveAside(id, 'it has writes that the cluster does not know');
    });
  }

  async #factsOf({ copy, label }: Held): Promise<VolumeCopyMetadata> {
    const { bytes, isGone } = await copy.files.measure();
    return buildVolumeCopyMetadata(
      label,
      isGone
        ? { head: undefined, bytes, cuts: [] }
        : { head: copy.head, isMoved: copy.isMoved, bytes, cuts: copy.snapshots.names },
    );
  }

  /**
   * Returns the state of each volume copy on this node. While the disk does not respond, it returns the last known
   * states, because the same report carries the states of the writers.
   */
  async states(): Promise<Record<string, VolumeCopyReport>> {
    if (this.#stalledMeasurement !== undefined) return { ...this.#lastStates };
    const measuring = this.#measure().then((states) => void (this.#lastStates = states));
    const late = Promise.withResolvers<void>();
    const timer = this.#clock.after(MEASURE_MS, () => {
      const resume = (): void => {
        this.#stalledMeasurement = undefined;
        this.#on.changed();
      };
      this.#stalledMeasurement = measuring.then(resume, resume);
      late.resolve();
    });
    await Promise.race([measuring, late.promise]).finally(() => timer.cancel());
    return { ...this.#lastStates };
  }

  async #measure(): Promise<Record<string, VolumeCopyReport>> {
    const states: Record<string, VolumeCopyReport> = {};
    for (const id of new Set([...(await this.#disk.list(this.#folder).catch(() => [])), ...this.#compared.keys()]))
      states[id] = await this.#serialized(id, () => this.#stateOf(id));
    for (const [id, removed] of await this.#removed.usedBytes()) states[id] = { ...states[id], removed };
    for (const [id, setAside] of await this.#setAside.list()) states[id] = { ...states[id], setAside };
    return states;
  }

  async #stateOf(id: string): Promise<VolumeCopyReport> {
    const held = this.#held.get(id);
    const compared = this.#compared.get(id);
    if (held === undefined && compared !== undefined) return compared;
    if (held === undefined) {
      const copy =
        this.#unnamed.get(id) ??
        (await readVolumeCopyMetadata(this.#disk, join(this.#folder, id)).catch(() => undefined));
      if (copy !== undefined) this.#unnamed.set(id, copy);
      return { ...(copy && { copy }) };
    }
    const { usedBytes: used } = await held.copy.files.measure();
    // A snapshot may be removed meanwhile.
    const cuts = await held.copy.snapshots.usedBytes().catch(() => ({}));
    const copy = await this.#factsOf(held);
    const { report: damage } = held.copy.damage;
    return { ...compared, used, copy, ...(Object.keys(cuts).length > 0 && { cuts }), ...(damage && { damage }) };
  }

  /**
   * Handles a message from a volume's writer on any node.
   *
   * A message reaches the copy only if this node's record is at least as new as the writer's generation. A newer record
   * may say that this copy must be set aside, and a writer that reached the copy first could overwrite the only copy of
   * synced writes. So a `hello` from a newer generation is held until the record arrives. A writer from which the record
   * has taken the volume is refused here, because the copy itself learns of that only from a successor.
   */
  received(
    from: string,
    id: string,
    message: MessageToVolumeCopy,
    answer: (message: MessageFromVolumeCopy) => void,
    mayAsk = true,
  ): void {
    const record = this.#on.recordOf(id);
    const copy = this.open.get(id);
    const { generation } = message;
    if (record !== undefined && generation < oldestValidGeneration(record)) {
      answer({ type: 'refused', generation: oldestValidGeneration(record) });
      return;
    }
    const isFromWriter = (newest: VolumeRecord): boolean =>
      generation === newest.generation && (newest.writer === from || newest.copies.some(({ node }) => node === from));
    if (record !== undefined && copy !== undefined && isFromWriter(record)) copy.receive(from, message, answer);
    // The volume record has not arrived yet. The `hello` is kept, because a writer sends it only once per link.
    else if (message.type === 'hello' && this.#early.size < EARLY_MAX) {
      this.#early.set(id, () => this.received(from, id, message, answer, false));
      // A failed request needs no retry: if the node is down, it sends all volume records when it reconnects.
      if (mayAsk && record !== undefined && generation > record.generation) this.#on.newest(id).catch(() => undefined);
    }
  }

  #takeEarly(id: string): void {
    const early = this.#early.get(id);
    this.#early.delete(id);
    early?.();
  }
}
