/**
 * A model of a cluster's replicated volumes, as backups see them. A page is one number, which its first four bytes hold;
 * the rest is zeros. The model remembers every snapshot, so that a restore can be compared with it. It shares its contract
 * with the real volume process (test/backups/volume-contract.sim.test.ts).
 */
import type { CompressionCodec } from '#src/backups/format/sealed-files.ts';
import type { BackedUpVolumeContent } from '#src/backups/volume-backups.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeSnapshotRecord, VolumeView } from '#src/volumes/record.ts';
import {
  combineHashes,
  type RegionDigestRequest,
  type RegionDigests,
  UNKNOWN_DIGEST,
} from '#src/volumes/replication/region-digests.ts';
import { requireRoomForSnapshot } from '#src/volumes/snapshot-limit.ts';

const PAGE_BYTES = 4096;
const REGION_PAGES = 256;
const CALL_MS = 50;
/** The page in which both claims of a Pod have the number of its last commit. */
export const COMMIT_PAGE = 0;
/** The number of a restored page that is reported as lost. */
export const LOST_PAGE = 0xffff_ffff;

export interface SimVolumeSnapshot {
  record: VolumeSnapshotRecord;
  /** The time of the world, which no clock's jump changes. */
  takenMs: number;
  pages: Uint32Array;
  lost: Set<number>;
  /** The volume's `marks` at that time, and the mark of the writes that follow. */
  marks: number[];
  mark: number;
  /** True once no copy has passed this snapshot any more, so that none serves a difference from it. */
  isForgotten?: boolean;
}

export interface SimBackedUpVolume {
  readonly id: string;
  claim: string | undefined;
  writer: string;
  pages: Uint32Array;
  /** For each region, the mark of its last write. A difference is looked for only where they show one. */
  marks: number[];
  mark: number;
  /** The pages that no copy has now, and those of which that was ever true. */
  readonly lost: Set<number>;
  readonly everLost: Set<number>;
  isAway: boolean;
  /** True while snapshots can be taken, but not read, as when the link to the uploading node fails. */
  isUnreadable: boolean;
  readonly snapshots: Map<string, SimVolumeSnapshot>;
  /** All snapshots that it ever had, by their `at`. */
  readonly history: Map<string, SimVolumeSnapshot>;
  /** When the newest snapshot that was read to its end was taken; at first, when the volume was created. */
  readMs: number;
}

export class SimBackedUpVolumes {
  readonly all = new Map<string, SimBackedUpVolume>();
  /** The claims that an interrupted restore has deleted and not created again, with their filled volumes. */
  readonly unrestored: { id: string; claim: string; writer: string; pages: Uint32Array }[] = [];
  /** Pods with two claims. Each writes a number to its log and then to its data, between any two calls about them. */
  readonly #pods: { log: SimBackedUpVolume; data: SimBackedUpVolume }[] = [];
  readonly #nowMs: () => number;
  /** True for a volume process of an earlier release, which fails on a lost block in either snapshot. */
  readonly #isEarlierRelease: boolean;
  readonly #snapshotsMax: number | undefined;
  #writes = 0;

  constructor(nowMs: () => number, isEarlierRelease: boolean, snapshotsMax?: number) {
    this.#snapshotsMax = snapshotsMax;
    this.#nowMs = nowMs;
    this.#isEarlierRelease = isEarlierRelease;
  }

  get claimed(): SimBackedUpVolume[] {
    return [...this.all.values()].filter(({ claim }) => claim !== undefined);
  }

  /** The claim groups, as volume ids. A Pod ends with either of its claims. */
  get groups(): string[][] {
    return this.#livePods.map(({ log, data }) => [log.id, data.id]);
  }

  get #livePods(): { log: SimBackedUpVolume; data: SimBackedUpVolume }[] {
    return this.#pods.filter(({ log, data }) => log.claim !== undefined && data.claim !== undefined);
  }

  startPod(log: SimBackedUpVolume, data: SimBackedUpVolume): void {
    this.#pods.push({ log, data });
    this.#commit();
  }

  #commit(): void {
    for (const { log, data } of this.#livePods) {
      this.write(log, COMMIT_PAGE);
      this.write(data, COMMIT_PAGE);
      data.pages[COMMIT_PAGE] = log.pages[COMMIT_PAGE]!;
    }
  }

  create(
    writer: string,
    pages: Uint32Array,
    claim = `shop/db-${this.all.size}`,
    id = `pvc-${this.all.size}`,
  ): SimBackedUpVolume {
    const volume: SimBackedUpVolume = {
      id,
      claim,
      writer,
      pages,
      marks: Array.from({ length: Math.ceil(pages.length / REGION_PAGES) }, () => 1),
      mark: 1,
      lost: new Set(),
      everLost: new Set(),
      isAway: false,
      isUnreadable: false,
      snapshots: new Map(),
      history: new Map(),
      readMs: this.#nowMs(),
    };
    this.all.set(volume.id, volume);
    return volume;
  }

  write(volume: SimBackedUpVolume, page: number, isZeros = false): void {
    volume.pages[page] = isZeros ? 0 : (this.#writes += 1);
    volume.marks[Math.floor(page / REGION_PAGES)] = volume.mark;
    volume.lost.delete(page);
  }

  /**
   * Puts the volume back to an earlier state, with the marks of that time. Its copy serves no difference from the snapshots
   * that were taken since, unless `isUnnoticed`, which stands for any mistake in the marks.
   */
  rollBack(volume: SimBackedUpVolume, to: SimVolumeSnapshot, isUnnoticed: boolean): void {
    volume.pages.fill(0).set(to.pages);
    volume.marks = [...to.marks];
    volume.lost.clear();
    for (const snapshot of isUnnoticed ? [] : volume.snapshots.values())
      snapshot.isForgotten ||= snapshot.mark > to.mark;
    this.#commit();
  }

  /** Loses a block on every copy, and in the snapshots that share it. */
  lose(volume: SimBackedUpVolume, page: number): void {
    if (volume.pages[page] === 0) return;
    volume.lost.add(page);
    volume.everLost.add(page);
    for (const { pages, lost } of volume.snapshots.values()) if (pages[page] === volume.pages[page]) lost.add(page);
  }

  /** A deleted volume is listed until its last snapshot is dropped. */
  views(): VolumeView[] {
    return [...this.all.values()]
      .filter(({ claim, snapshots }) => claim !== undefined || snapshots.size > 0)
      .map(
        ({ id, claim, writer, snapshots }) => ({ id, claim, writer, snapshots: snapshots.size, copies: [] }) as never,
      );
  }

  contentFor(clock: Clock): Omit<BackedUpVolumeContent, 'fill'> {
    const recorded = async (id: string): Promise<SimBackedUpVolume> => {
      await pause(clock, CALL_MS);
      this.#commit();
      const volume = this.all.get(id);
      if (volume !== undefined && (volume.claim !== undefined || volume.snapshots.size > 0)) return volume;
      throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    };
    const read = this.#read.bind(this);
    const cut = (volume: SimBackedUpVolume, name: string): VolumeSnapshotRecord => {
      const snapshots = [...volume.snapshots.values()].map(({ record }) => record);
      if (!volume.snapshots.has(name)) requireRoomForSnapshot({ id: volume.id, snapshots }, name, this.#snapshotsMax);
      const at = new Date(clock.wallMs()).toISOString();
      const snapshot = volume.snapshots.getOrInsertComputed(name, () => ({
        record: { id: name, at, bytes: volume.pages.length * PAGE_BYTES, nodes: [volume.writer] },
        takenMs: this.#nowMs(),
        pages: volume.pages.slice(),
        lost: new Set(volume.lost),
        marks: [...volume.marks],
        mark: (volume.mark += 1),
      }));
      volume.history.set(snapshot.record.at, snapshot);
      return snapshot.record;
    };
    return {
      snapshot: async (id, name) => cut(reachable(await recorded(id)), name),
      snapshotTogether: async (ids, name) => {
        const volumes = await Promise.all(ids.map(recorded));
        this.#commit();
        return volumes.map(reachable).map((volume) => cut(volume, name));
      },
      list: async (id) => [...(await recorded(id)).snapshots.values()].map(({ record }) => record),
      drop: async (id, name) => {
        await pause(clock, CALL_MS);
        this.all.get(id)?.snapshots.delete(name);
      },
      release: async (id, name) => {
        const snapshot = (await recorded(id)).snapshots.get(name);
        if (snapshot !== undefined) snapshot.record.isReleased = true;
      },
      digests: async (of) => (this.#isEarlierRelease ? undefined : digestsOf(await recorded(of.volume), of)),
      async *read(of) {
        yield* read(await recorded(of.volume), of);
      },
    };
  }

  *#read(volume: SimBackedUpVolume, of: Parameters<BackedUpVolumeContent['read']>[0]): Generator<VolumeExtent> {
    const { name, since, reportsLost, regions } = this.#isEarlierRelease ? { name: of.name, since: of.since } : of;
    const [{ pages, lost, marks, takenMs }, older] = readablePair(volume, name, since);
    const bytes = new Uint8Array(PAGE_BYTES);
    for (let page = 0; page < pages.length; page += 1) {
      if (pages[page] === (older?.pages[page] ?? 0)) continue;
      if ((marks[Math.floor(page / REGION_PAGES)] ?? 0) < (older?.mark ?? 0)) continue;
      if (regions?.includes(Math.floor(page / REGION_PAGES)) === false) continue;
      snapshotOf(reachable(volume), name);
      const isLost = lost.has(page);
      if ((isLost && reportsLost !== true) || (this.#isEarlierRelease && older?.lost.has(page) === true))
        throw new KontikiError('VOLUME_DAMAGED', `page ${page} of the snapshot ${name} is damaged`, 'later');
      new DataView(bytes.buffer).setUint32(0, isLost ? 0 : pages[page]!, true);
      yield { offset: page * PAGE_BYTES, bytes, ...(isLost && { isLost }) };
    }
    volume.readMs = Math.max(volume.readMs, takenMs);
  }
}

function readablePair(
  volume: SimBackedUpVolume,
  name: string,
  since: string | undefined,
): [SimVolumeSnapshot, SimVolumeSnapshot | undefined] {
  const older = since === undefined ? undefined : snapshotOf(volume, since);
  const snapshot = snapshotOf(volume, name);
  if (snapshot.record.isReleased === true)
    throw new KontikiError('VOLUME_CUT', `the snapshot ${name} was released`, 'never');
  if (older !== undefined && older.mark > snapshot.mark)
    throw new KontikiError('VOLUME_CUT', `${volume.id} has no snapshot ${since} that is older than ${name}`, 'never');
  if (volume.isUnreadable) throw new KontikiError('VOLUME_LINK', `the link to ${volume.id} has ended`, 'later');
  if (older?.isForgotten === true)
    throw new KontikiError('VOLUME_CUT_BASE', `no copy has both ${name} and ${since}`, 'never');
  return [snapshot, older];
}

function digestsOf(volume: SimBackedUpVolume, { name, since, first, count }: RegionDigestRequest): RegionDigests {
  const [snapshot, older] = readablePair(reachable(volume), name, since);
  const digestsIn = (choose: (region: number) => SimVolumeSnapshot | undefined): BigUint64Array =>
    BigUint64Array.from({ length: count }, (_, at) => {
      const { pages = new Uint32Array(), lost = [] } = choose(first + at) ?? {};
      if ([...lost].some((page) => Math.floor(page / REGION_PAGES) === first + at)) return UNKNOWN_DIGEST;
      const own = pages.subarray((first + at) * REGION_PAGES, (first + at + 1) * REGION_PAGES);
      return combineHashes(Array.from(own, (page) => BigInt(page) ** 3n * 0x9e37_79b9_7f4a_7c15n));
    });
  if (since === undefined) volume.readMs = Math.max(volume.readMs, snapshot.takenMs);
  const isUnmarked = (region: number): boolean => (snapshot.marks[region] ?? 0) < (older?.mark ?? 0);
  return { now: digestsIn(() => snapshot), before: digestsIn((region) => (isUnmarked(region) ? snapshot : older)) };
}

function reachable(volume: SimBackedUpVolume): SimBackedUpVolume {
  if (volume.isAway) throw new KontikiError('VOLUME_CUT', `no copy of ${volume.id} answers`, 'later');
  return volume;
}

function snapshotOf({ id, snapshots }: SimBackedUpVolume, name: string): SimVolumeSnapshot {
  const snapshot = snapshots.get(name);
  if (snapshot === undefined) throw new KontikiError('VOLUME_CUT', `the volume ${id} has no snapshot ${name}`, 'never');
  if (snapshot.record.nodes?.length === 0)
    throw new KontikiError('VOLUME_CUT_LOST', `the snapshot ${name} is lost`, 'never');
  return snapshot;
}

/** Returns the pages that a restore writes to a new volume. */
export async function collectPages(bytes: number, pieces: AsyncIterable<VolumeExtent>): Promise<Uint32Array> {
  const pages = new Uint32Array(bytes / PAGE_BYTES);
  for await (const piece of pieces) {
    const view = new DataView(piece.bytes.buffer, piece.bytes.byteOffset);
    for (let at = 0; at < piece.bytes.length; at += PAGE_BYTES)
      pages[(piece.offset + at) / PAGE_BYTES] = piece.isLost ? LOST_PAGE : view.getUint32(at, true);
  }
  return pages;
}

const ZEROS = new Uint8Array(PAGE_BYTES - 4);

/** Stores each of the model's pages in four bytes, so that packs of the shipped size cost little. */
export const SIM_PAGE_COMPRESSION: CompressionCodec = {
  async pack(bytes) {
    if (bytes.length % PAGE_BYTES !== 0 || Buffer.compare(bytes.subarray(4, PAGE_BYTES), ZEROS) !== 0) return bytes;
    const packed = new Uint8Array((bytes.length / PAGE_BYTES) * 4);
    for (let at = 0; at < packed.length; at += 1) packed[at] = bytes[(at >> 2) * PAGE_BYTES + (at & 3)]!;
    return packed;
  },
  async unpack(packed) {
    const bytes = new Uint8Array((packed.length / 4) * PAGE_BYTES);
    for (let at = 0; at < packed.length; at += 1) bytes[(at >> 2) * PAGE_BYTES + (at & 3)] = packed[at]!;
    return bytes;
  },
};
