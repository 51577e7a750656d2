/**
 * Operations on the entire content of a volume. A snapshot is taken by the process that writes the volume, read from any copy
 * that has it, and restored into a new volume, which this process writes meanwhile. Requests come from the node, and from the
 * processes of other nodes.
 */
import type { DivertedDisksRequest } from '#src/base/crash-states.ts';
import type { DeviceFaultRequest } from '#src/base/pod-faults.ts';
import type { SnapshotReadOptions, VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeContentHandler } from '#src/base/ports/volume-network.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import {
  cloneSourceSnapshotName,
  isBackupSnapshot,
  nodeWritesOrStoresVolume,
  type VolumeRecord,
  type VolumeSnapshotRecord,
} from '#src/volumes/record.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import {
  combineHashes,
  decodeDigests,
  DIGESTS_AT_ONCE_MAX,
  encodeDigests,
  type RegionDigestRequest,
  UNKNOWN_DIGEST,
  ZERO_REGION_DIGEST,
} from '#src/volumes/replication/region-digests.ts';
import type { FilledRegions } from '#src/volumes/records/volume-content.ts';
import { createBlockHasher } from './blocks.ts';
import { BLOCKS_PER_REGION } from './checksums/checksum-page.ts';
import { LOST_BLOCKS_TRAVEL } from './snapshots/snapshot-healing.ts';
import type { VolumesProcess } from './process.ts';
import type { ServedVolume } from './devices/served-volume.ts';
import { findSnapshotIn, lostVolumeSnapshotError, takeSnapshotsHere } from './snapshots/take-snapshots.ts';

/** A request about a volume's content, with exactly one operation set. The result of `make` is a VolumeSnapshot. */
export interface VolumeContentRequest {
  /** Returns the volume's record, once this process and its node are connected. */
  look?: { volume: string };
  make?: { volume: string; name: string };
  /** Takes snapshots of several volumes at one moment. They must not have different writers. */
  makeTogether?: { volumes: string[]; name: string };
  /** Reads a snapshot. With `since`, only the differences from that older snapshot are returned. */
  read?: { volume: string; name: string; since?: string } & SnapshotReadOptions;
  /** Returns the digests of some regions of a snapshot, from the copy that would serve `read`. */
  digest?: RegionDigestRequest;
  /** Reads the intact blocks of one region of this node's snapshot, to repair the caller's. */
  readRegion?: { volume: string; name: string; region: number };
  /** Fills a new volume with the data that the caller sends. */
  fill?: { volume: string; kept?: FilledRegions };
  /** Counts the regions from `first` on that an interrupted `fill` has given these digests. */
  countFilled?: { volume: string; first: number; digests: string };
  /** Fills a new volume from the source that its record names. */
  copy?: { volume: string };
  /** Fails if the volume is mounted on any node. */
  requireUnmounted?: { volume: string };
  /** Repairs the volume's file system on the node that writes it, or else on `node`, or else here. */
  repair?: { volume: string; node?: string | undefined };
  /** Begins or ends an injected fault of volumes that are mounted here. */
  fault?: DeviceFaultRequest;
  /** A step of an experiment on crash states. */
  divertedDisks?: DivertedDisksRequest;
  /** Set if another process forwarded the request, which must then be handled locally. */
  isPassedOn?: boolean;
  /** The volume that will be filled from this snapshot. */
  into?: string;
}

/** The maximum number of writes in flight while a volume is filled. */
const WRITES_MAX = 8;
const FLUSH_BYTES = 32 * VOLUME_REGION_BYTES;
const PAGE_BYTES = 4096;

/** Returns the handler for content requests. `agent` is the name of the requesting node, if it is an agent. */
export const createVolumeContentHandler = (process: VolumesProcess, agent: string | undefined): VolumeContentHandler =>
  async function* (asked: VolumeContentRequest, given) {
    if (agent !== undefined) await refuseAgent(process, agent, asked);
    if (asked.look !== undefined) return await process.records.newest(asked.look.volume);
    if (asked.make !== undefined) return yield* make(process, asked);
    if ((asked.read ?? asked.digest) !== undefined) return yield* read(process, asked);
    if (asked.readRegion !== undefined) return yield* readRegion(process, asked.readRegion);
    if (asked.makeTogether !== undefined) return yield* makeTogether(process, asked);
    if (asked.fill !== undefined) return await fill(process, asked.fill, given);
    if (asked.countFilled !== undefined && agent === undefined) return await countFilled(process, asked.countFilled);
    if (asked.copy !== undefined) return await fillVolumeFromSource(process, asked.copy.volume);
    if (asked.requireUnmounted !== undefined || asked.repair !== undefined) return yield* repair(process, asked);
    if (asked.fault !== undefined && agent === undefined) return await process.faults.answer(asked.fault);
    if (asked.divertedDisks !== undefined && agent === undefined)
      return await process.diverted.answer(asked.divertedDisks);
    throw new KontikiError('VOLUME_QUESTION', `unknown request: ${Object.keys(asked).join(', ')}`, 'elsewhere');
  };

/**
 * Rejects content requests that an agent may not make. An agent may read the snapshots of volumes that it hosts. It may
 * read other snapshots only to fill a new volume, and only while no server can fill it.
 */
async function refuseAgent(process: VolumesProcess, agent: string, asked: VolumeContentRequest): Promise<void> {
  const { look, make: making, into } = asked;
  const reading = asked.read ?? asked.readRegion;
  const isRead = reading !== undefined && look === undefined && making === undefined;
  if (isRead && nodeWritesOrStoresVolume(await process.records.newest(reading.volume), agent)) return;
  const from = (making ?? reading)?.volume;
  const source = from === undefined || into === undefined ? undefined : (await process.records.newest(into)).source;
  if (from === undefined || source?.volume !== from || !(await process.records.agentsMay('sources')))
    throw new KontikiError('VOLUME_RIGHTS', 'an agent may not ask for the content of this volume', 'never');
}

async function* forward(
  process: VolumesProcess,
  node: string,
  asked: VolumeContentRequest,
): AsyncGenerator<VolumeExtent, unknown, void> {
  if (asked.isPassedOn === true)
    throw new KontikiError('VOLUME_CUT', `${process.node} was asked in place of ${node}`, 'later');
  return yield* process.askContent(node, { ...asked, isPassedOn: true });
}

/** Takes a snapshot, or returns the existing one of this name. */
export async function takeVolumeSnapshot(
  process: VolumesProcess,
  { volume, name, into }: { volume: string; name: string; into?: string },
): Promise<VolumeSnapshotRecord> {
  const making = make(process, { make: { volume, name }, ...(into !== undefined && { into }) });
  for (;;) {
    const next = await making.next();
    if (next.done === true) return next.value as VolumeSnapshotRecord;
  }
}

async function* make(
  process: VolumesProcess,
  asked: VolumeContentRequest,
): AsyncGenerator<VolumeExtent, unknown, void> {
  const { volume, name } = asked.make!;
  const { writer } = await process.records.newest(volume);
  if (writer !== undefined && writer !== process.node) return yield* forward(process, writer, asked);
  return await process.lend(volume, async (served) => (await takeSnapshotsHere(process, [served], name))[0]);
}

async function* makeTogether(
  process: VolumesProcess,
  asked: VolumeContentRequest,
): AsyncGenerator<VolumeExtent, unknown, void> {
  const { volumes, name } = asked.makeTogether!;
  // The same order everywhere, so that two requests cannot wait for each other's volumes.
  const ids = [...new Set(volumes)].toSorted();
  const records = await Promise.all(ids.map((id) => process.records.newest(id)));
  const [writer = process.node, other] = new Set(records.flatMap((record) => record.writer ?? []));
  if (other !== undefined)
    throw new KontikiError('VOLUME_CUT', `${ids.join(', ')} are written by both ${writer} and ${other}`, 'later');
  if (writer !== process.node) return yield* forward(process, writer, asked);
  const lendRest = async (lent: ServedVolume[]): Promise<VolumeSnapshotRecord[]> =>
    lent.length === ids.length
      ? await takeSnapshotsHere(process, lent, name)
      : await process.lend(ids[lent.length]!, (served) => lendRest([...lent, served]));
  const made = await lendRest([]);
  return { snapshots: volumes.map((id) => made[ids.indexOf(id)]) };
}

async function* repair(
  process: VolumesProcess,
  asked: VolumeContentRequest,
): AsyncGenerator<VolumeExtent, unknown, void> {
  const { volume } = asked.repair ?? asked.requireUnmounted!;
  const { writer = asked.repair?.node ?? process.node } = await process.records.newest(volume);
  if (writer !== process.node) return yield* forward(process, writer, asked);
  if (asked.repair === undefined) return process.fileSystems.requireUnmounted(volume);
  return await process.fileSystems.repairFileSystem(volume);
}

async function* read(
  process: VolumesProcess,
  asked: VolumeContentRequest,
): AsyncGenerator<VolumeExtent, unknown, void> {
  const { volume, name, since } = asked.read ?? asked.digest!;
  const record = await process.records.newest(volume);
  const wanted = findSnapshotIn(record, name);
  const older = since === undefined ? undefined : findSnapshotIn(record, since);
  if (wanted?.nodes === undefined)
    throw new KontikiError('VOLUME_CUT', `the volume ${volume} has no snapshot ${name}`, 'never');
  if (since !== undefined && (older?.mark === undefined || older.mark > wanted.mark!))
    throw new KontikiError(
      'VOLUME_CUT',
      `the volume ${volume} has no snapshot ${since} that is older than ${name}`,
      'never',
    );
  if (wanted.isReleased === true)
    throw new KontikiError('VOLUME_CUT', `the snapshot ${name} of ${volume} was released, and holds no data`, 'never');
  if (wanted.nodes.length === 0) throw lostVolumeSnapshotError(volume, name);
  const files = (await process.copyOf(volume))?.snapshots;
  const base = older && { name: older.id, mark: older.mark! };
  const noBase = new KontikiError('VOLUME_CUT_BASE', `no replica of ${volume} has both ${name} and ${since}`, 'never');
  let lacksBase = false;
  if (files?.has(name, wanted.mark) === true) {
    lacksBase = base !== undefined && isBackupSnapshot(base.name) && !files.hasPassed(base);
    if (!lacksBase) {
      if (asked.read === undefined) {
        requireRegions(asked.digest!);
        const { now, before } = await files.digests(name, base, asked.digest!);
        return { now: encodeDigests(now), before: encodeDigests(before) };
      }
      yield* files.read(name, base, asked.read);
      return {};
    }
    if (asked.isPassedOn === true) throw noBase;
  }
  const failures: string[] = [];
  for (const node of wanted.nodes.filter((one) => one !== process.node)) {
    let hasBegun = false;
    try {
      if (asked.read === undefined) return yield* forward(process, node, asked);
      for await (const piece of forward(process, node, asked)) {
        hasBegun = true;
        yield piece;
      }
      return {};
    } catch (error) {
      // The read cannot be retried once data has been delivered to the caller.
      if (hasBegun || isKontikiError(error, 'VOLUME_QUESTION')) throw error;
      if (isKontikiError(error, 'VOLUME_CUT_BASE')) lacksBase = true;
      else failures.push(`${node}: ${errorMessageOf(error)}`);
    }
  }
  if (lacksBase && failures.length === 0) throw noBase;
  const why = failures.join('; ') || `the replica on ${wanted.nodes.join(' and ')} has lost it`;
  throw new KontikiError('VOLUME_CUT', `the snapshot ${name} of ${volume} cannot be read: ${why}`, 'later');
}

async function* readRegion(
  process: VolumesProcess,
  { volume, name, region }: NonNullable<VolumeContentRequest['readRegion']>,
): AsyncGenerator<VolumeExtent, unknown, void> {
  const files = (await process.copyOf(volume))?.snapshots;
  if (files === undefined)
    throw new KontikiError('VOLUME_CUT', `${process.node} has no replica of ${volume}`, 'elsewhere');
  return yield* files.readRegion(name, region);
}

/**
 * Fills a new volume with content. The record marks the volume as unfilled (it has `source`) until the very end, so an
 * interrupted attempt is repeated.
 *
 * An earlier attempt may still be running, here or on another node. The invariant is that a volume is cleared, and
 * marked as filled, only by its current writer while the record calls it unfilled. So each attempt checks the record
 * again after it has become the writer, and commits only if its generation is still the newest. Otherwise a delayed
 * attempt could clear a volume that a Pod is already using, or declare a volume filled that another attempt is just
 * clearing.
 */
async function fill(
  process: VolumesProcess,
  { volume, kept }: NonNullable<VolumeContentRequest['fill']>,
  content: AsyncIterable<VolumeExtent>,
): Promise<object> {
  await requireUnfilled(process, volume);
  return await process.lend(volume, async (served) => {
    const { bytes: size, source: from } = await requireUnfilled(process, volume);
    if (kept !== undefined) {
      const digests = await Array.fromAsync(readDigests(process, served, { first: 0, count: kept.count }));
      if (String(combineHashes(digests)) !== kept.digest)
        throw new KontikiError('VOLUME_IN_USE', `another attempt has changed the volume ${volume}`, 'later');
    }
    const keptBytes = (kept?.count ?? 0) * VOLUME_REGION_BYTES;
    // An earlier attempt may have left data where this content has none.
    if (served.generation > 1) await clear(served, keptBytes, size);
    const bytes = keptBytes + (await writeAll(served, content));
    // Drop the temporary clone snapshot before the new volume is marked as filled. After that, no volume record shows
    // that the snapshot was taken for this clone.
    if (from?.volume !== undefined && from.snapshot === undefined)
      await dropVolumeSnapshot(process, from.volume, cloneSourceSnapshotName(volume));
    await process.records.change(volume, ({ source: _filled, ...record }) => {
      if (record.generation !== served.generation)
        throw new KontikiError('VOLUME_IN_USE', `another attempt is filling the volume ${volume}`, 'later');
      // From now on the volume has content, so a copy without files means data loss.
      return { ...record, ...(bytes > 0 && { formatted: true }) };
    });
    return { bytes };
  });
}

async function requireUnfilled(process: VolumesProcess, volume: string): Promise<VolumeRecord> {
  const record = await process.records.newest(volume);
  if (record.source !== undefined) return record;
  throw new KontikiError('VOLUME_FILLED', `the volume ${volume} is in use already: only a new one is filled`, 'never');
}

function requireRegions({ first, count }: { first: number; count: number }): void {
  if (Number.isInteger(first) && first >= 0 && Number.isInteger(count) && count >= 0 && count <= DIGESTS_AT_ONCE_MAX)
    return;
  const message = `digests are asked for ${count} regions from ${first} on; at most ${DIGESTS_AT_ONCE_MAX} are given`;
  throw new KontikiError('VOLUME_PIECE', message, 'never');
}

async function countFilled(
  process: VolumesProcess,
  { volume, first, digests }: NonNullable<VolumeContentRequest['countFilled']>,
): Promise<{ count: number }> {
  const wanted = decodeDigests(digests);
  requireRegions({ first, count: wanted.length });
  await requireUnfilled(process, volume);
  return await process.lend(volume, async (served) => {
    let count = 0;
    for await (const digest of readDigests(process, served, { first, count: wanted.length })) {
      if (digest === UNKNOWN_DIGEST || digest !== wanted[count]) break;
      count += 1;
    }
    return { count };
  });
}

/** Yields the digests of what a reader of the volume gets. */
async function* readDigests(
  process: VolumesProcess,
  served: ServedVolume,
  { first, count }: { first: number; count: number },
): AsyncGenerator<bigint> {
  const hashOf = createBlockHasher(process.hashBlock);
  for (let region = first; region < first + count; region += 1) {
    if (served.isUnwritten(region)) {
      yield ZERO_REGION_DIGEST;
      continue;
    }
    // The region is then written again, and a lasting failure returns with that.
    const data = await served.read(region * VOLUME_REGION_BYTES, VOLUME_REGION_BYTES).catch(() => undefined);
    yield data === undefined
      ? UNKNOWN_DIGEST
      : combineHashes(Array.from({ length: BLOCKS_PER_REGION }, (_, block) => hashOf(data, block)));
  }
}

/** Writes all content to the volume, and returns the number of bytes once they are flushed. */
async function writeAll(served: ServedVolume, content: AsyncIterable<VolumeExtent>): Promise<number> {
  let bytes = 0;
  let flushed = 0;
  const writing = new Set<Promise<void>>();
  let flushing: Promise<void> | undefined;
  let failure: unknown;
  for await (const piece of content) {
    check(piece, served.id);
    for (let at = 0; at < piece.bytes.length; at += VOLUME_REGION_BYTES) {
      const part = piece.bytes.subarray(at, at + VOLUME_REGION_BYTES);
      const begun = piece.isLost
        ? served.lose(piece.offset + at, part.length)
        : served.writeCopy(piece.offset + at, part);
      const write = begun.catch((error: unknown) => void (failure ??= error));
      writing.add(write);
      void write.then(() => writing.delete(write));
      bytes += part.length;
      if (writing.size >= WRITES_MAX) await Promise.race(writing);
      // Flush periodically, because a write is acknowledged before the copies have it. Writing goes on meanwhile.
      if (bytes - flushed < FLUSH_BYTES) continue;
      flushed = bytes;
      await flushing;
      flushing = served.flush().catch((error: unknown) => void (failure ??= error));
    }
    if (piece.isFreeable) freeBuffer(piece.bytes);
    if (failure !== undefined) throw failure;
  }
  await Promise.all(writing);
  await flushing;
  if (failure !== undefined) throw failure;
  await served.flush();
  return bytes;
}

async function clear(served: ServedVolume, from: number, bytes: number): Promise<void> {
  const zeros = Buffer.alloc(VOLUME_REGION_BYTES);
  for (let at = from; at < bytes; at += VOLUME_REGION_BYTES) {
    if (served.isUnwritten(at / VOLUME_REGION_BYTES)) continue;
    const nothing = zeros.subarray(0, bytes - at);
    // An earlier attempt may have stored lost blocks. Any other failure returns with the write.
    const content = await served.read(at, nothing.length).catch(() => undefined);
    if (content === undefined || !nothing.equals(content)) await served.write(at, nothing);
  }
}

function check({ offset, bytes }: VolumeExtent, volume: string): void {
  if (offset % PAGE_BYTES === 0 && bytes.length % PAGE_BYTES === 0) return;
  const where = `${bytes.length} bytes at ${offset}`;
  throw new KontikiError(
    'VOLUME_PIECE',
    `${volume} is filled in parts of ${PAGE_BYTES} bytes, and gets ${where}`,
    'never',
  );
}

/** Fills a volume from the source that its record names: a snapshot, or the current content of another volume. */
export async function fillVolumeFromSource(process: VolumesProcess, volume: string): Promise<object> {
  const { source } = await process.records.newest(volume);
  if (source === undefined) return {};
  if (source.volume === undefined)
    throw new KontikiError('VOLUME_SOURCE', `only the creator of the volume ${volume} can fill it`, 'never');
  const from = source.volume;
  const name = source.snapshot ?? cloneSourceSnapshotName(volume);
  if (source.snapshot === undefined) await takeVolumeSnapshot(process, { volume: from, name, into: volume });
  await fill(process, { volume }, read(process, { read: { volume: from, name, ...LOST_BLOCKS_TRAVEL }, into: volume }));
  return {};
}

/** Removes a snapshot from the volume record. The volume's copies then delete the snapshot's files. */
export async function dropVolumeSnapshot(process: VolumesProcess, volume: string, name: string): Promise<void> {
  await process.records
    .change(
      volume,
      (now) => findSnapshotIn(now, name) && { ...now, snapshots: now.snapshots.filter(({ id }) => id !== name) },
    )
    .catch((error: unknown) => {
      if (!isKontikiError(error, 'VOLUME_UNKNOWN')) throw error;
    });
}
