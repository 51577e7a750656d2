/**
 * Corrects the volume records from what the nodes find on their disks. A server does this periodically, and before a
 * volume of a restored cluster gets a writer. It also carries out an administrator's choice between two histories.
 * Read next: lineage.ts (the rules), reports.ts (the nodes' reports).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { cloneSourceSnapshotName, type VolumeRecord } from '#src/volumes/record.ts';
import {
  auditVolumeRecord,
  isVolumeFromBeforeRestore,
  isVolumeRecordStale,
  reconcileRestoredVolumeRecord,
  volumeRecordForOrphanCopies,
  continueFromQuarantinedCopy,
  type VolumeCopyMetadata,
} from './lineage.ts';
import type { VolumeRecords } from './records.ts';
import { VOLUME_COPY_REPLACE_DELAY_MS } from './placement.ts';
import {
  reportedCopyMetadata,
  nodesYetToReportVolume,
  listQuarantinedCopies,
  type NodeStorageReports,
} from './reports.ts';

/** The placeholder that replaces the cluster id in a volume record that is older than the volume's copies. */
const OUTDATED = 'outdated';

export interface VolumeRecordAudit {
  /** Corrects all volume records, and returns the nodes' storage reports. Runs on the leader. */
  audit(awayMs: (node: string) => number): Promise<NodeStorageReports>;
  /**
   * Checks a record change that a volume process requests, before a new writer may start.
   * @throws VOLUME_UNCOMPARED while the record is older than the copies.
   */
  beforeWriter: (id: string, to: VolumeRecord) => Promise<void>;
  /**
   * Uses or discards the copy that was most recently set aside on the given node.
   * @throws VOLUME_COPIES, VOLUME_CHANGED.
   */
  choose(record: VolumeRecord, order: { use: string } | { discard: string }): Promise<void>;
}

export function createVolumeRecordAudit(options: {
  records: VolumeRecords;
  cluster: string | undefined;
  rooms: () => Promise<NodeStorageReports>;
  log: Log;
}): VolumeRecordAudit {
  const { records, cluster, log } = options;

  async function store(record: VolumeRecord, to: VolumeRecord | undefined): Promise<boolean> {
    if (to === undefined || JSON.stringify(to) === JSON.stringify(record)) return false;
    await records.change({ id: record.id, revision: record.revision ?? 0, to }, true);
    if (to.lineage?.epoch !== record.lineage?.epoch) {
      const whole = to.copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : []));
      log.info('recovered a volume from its surviving replicas', { volume: to.id, nodes: whole.join(' ') });
    }
    return true;
  }

  return {
    async audit(awayMs) {
      const rooms = await options.rooms();
      const { records: all } = await records.confirmed();
      if (cluster === undefined) return rooms;
      for (const record of all) {
        // No writer needs this volume yet, so wait for unreachable nodes, which may have the newest copy.
        const isAwaited = record.copies.some(
          ({ node }) => !rooms.has(node) && awayMs(node) < VOLUME_COPY_REPLACE_DELAY_MS,
        );
        if (isAwaited && isVolumeFromBeforeRestore(record, cluster)) continue;
        await store(record, correctVolumeRecord(withoutUnusedClones(record, all), rooms, cluster)).catch(
          (error: unknown) =>
            log.debug('failed to reconcile the stored replication state of a volume with its replicas; retrying', {
              volume: record.id,
              error: errorMessageOf(error),
            }),
        );
      }
      for (const [id, facts] of unknownCopies(all, rooms, cluster)) {
        await records.create(volumeRecordForOrphanCopies(id, facts));
        log.warn('found replicas of a volume that the restored cluster state lacks; recreated its record', {
          volume: id,
        });
      }
      return rooms;
    },

    async beforeWriter(id, to) {
      // If the copies' files were deleted, a volume process may still have them open, and would acknowledge writes that
      // are on no disk.
      if (isFirstWriterOfLost(records.localRecord(id), to))
        throw new KontikiError('VOLUME_UNCOMPARED', whyLost(id), 'later');
      if (cluster === undefined || to.cluster === cluster) return;
      const record = (await records.confirmed()).records.find((one) => one.id === id);
      if (record === undefined || record.cluster === cluster || to.generation === record.generation) return;
      const rooms = await options.rooms();
      const isOld =
        record.cluster !== undefined || isVolumeRecordStale(record, reportedCopyMetadata(record, rooms), cluster);
      if (!isOld) return;
      // The volume record has changed, so the volume process retries its request with the new record.
      if (await store(record, correctVolumeRecord(record, rooms, cluster))) return;
      throw new KontikiError('VOLUME_UNCOMPARED', whyUncompared(record, rooms), 'later');
    },

    async choose(record, order) {
      const rooms = await options.rooms();
      const node = 'use' in order ? order.use : order.discard;
      const all = listQuarantinedCopies(record, rooms);
      const { name } = all.find((one) => one.node === node) ?? refuse(noneOn(node, all));
      if ('discard' in order) {
        await store(record, { ...record, discarded: [...(record.discarded ?? []), { node, name }] });
        return;
      }
      const { facts } = rooms.get(node)!.states[record.id]!.setAside!.find((one) => one.name === name)!;
      if (facts === undefined) return refuse(`the replica that is set aside on ${node} is damaged`);
      if (record.copies.some((copy) => isOfEarlierRelease(copy.node, rooms)))
        return refuse(
          'a node with a replica runs an earlier release, which would overwrite it: upgrade that node first',
        );
      await store(
        record,
        continueFromQuarantinedCopy({ ...record, ...(cluster !== undefined && { cluster }) }, node, { ...facts, name }),
      );
    },
  };
}

/**
 * Removes clone snapshots that no volume needs. A clone attempt may take its snapshot after another attempt has
 * finished, or after the clone was deleted.
 */
function withoutUnusedClones(record: VolumeRecord, all: readonly VolumeRecord[]): VolumeRecord {
  const isUnused = (name: string): boolean =>
    name.startsWith(cloneSourceSnapshotName('')) &&
    !all.some(({ id, source }) => source !== undefined && cloneSourceSnapshotName(id) === name);
  return { ...record, snapshots: record.snapshots.filter(({ id }) => !isUnused(id)) };
}

/**
 * Clears `from` of each copy whose node has put the chosen files into use. While it is set, a copy without files counts
 * as one that is still waiting for them, and so their loss would never be reported.
 */
function withoutFinishedChoices(record: VolumeRecord, rooms: NodeStorageReports): VolumeRecord {
  const copies = record.copies.map((copy) => {
    const { from, ...chosen } = copy;
    const { revision, trouble, setAside = [] } = rooms.get(copy.node)?.states[record.id] ?? {};
    const isInUse =
      revision === record.revision && trouble === undefined && !setAside.some(({ name }) => name === from);
    return from !== undefined && isInUse ? chosen : copy;
  });
  return { ...record, copies };
}

function refuse(why: string): never {
  throw new KontikiError('VOLUME_COPIES', why, 'never');
}

const noneOn = (node: string, all: readonly { node: string }[]): string =>
  `${node} does not answer, or has set no replica of it aside${all.length === 0 ? '' : `; ${all.map((one) => one.node).join(' and ')} has`}`;

const isOfEarlierRelease = (node: string, rooms: NodeStorageReports): boolean =>
  rooms.has(node) && rooms.get(node)!.reportsCopies !== true;

/**
 * Returns the volume record as corrected by the nodes' storage reports, or undefined if the reports are not sufficient
 * yet. Pure.
 */
export function correctVolumeRecord(
  record: VolumeRecord,
  rooms: NodeStorageReports,
  cluster: string,
): VolumeRecord | undefined {
  const facts = reportedCopyMetadata(record, rooms);
  const isLate = nodesYetToReportVolume(record, rooms).length > 0;
  // A node that runs an earlier release would not switch its volume copy to a new epoch.
  const isMixed = record.copies.some(({ node }) => isOfEarlierRelease(node, rooms));
  if (isVolumeFromBeforeRestore(record, cluster) && !isMixed)
    return isLate ? undefined : reconcileRestoredVolumeRecord(record, facts, cluster);
  // All writers are stopped first, so that the copies no longer change.
  if (!isMixed && isVolumeRecordStale(record, facts, cluster)) return { ...record, cluster: OUTDATED };
  if (record.cluster === undefined && isLate) return undefined;
  const { discarded = [], ...rest } = auditVolumeRecord(withoutFinishedChoices(record, rooms), facts);
  const isLeft = ({ node, name }: (typeof discarded)[number]): boolean => {
    const state = rooms.get(node)?.states[record.id];
    return state === undefined ? !rooms.has(node) : state.setAside?.some((one) => one.name === name) === true;
  };
  const to = { ...rest, cluster, ...(discarded.some(isLeft) && { discarded: discarded.filter(isLeft) }) };
  // The comparison ignores the order of fields.
  return isSame(to, record) ? record : to;
}

const isSame = (a: object, b: object): boolean => {
  const textOf = (record: object): string =>
    JSON.stringify(Object.entries(record).toSorted(([x], [y]) => (x < y ? -1 : 1)));
  return textOf(a) === textOf(b);
};

function whyUncompared(record: VolumeRecord, rooms: NodeStorageReports): string {
  const { id, copies } = record;
  const late = nodesYetToReportVolume(record, rooms);
  const away = copies.flatMap(({ node, state }) => (state === 'whole' && !rooms.has(node) ? [node] : []));
  const waited = late.length > 0 ? late : away;
  if (waited.length > 0)
    return `the cluster was restored, and the volume ${id} waits until ${waited.join(' or ')} has reported on its replica`;
  return whyLost(id);
}

const whyLost = (id: string): string =>
  `the volume ${id} had data, and no node that answers has it: put volumes/copies/${id} back into the data directory of one of its nodes, or delete the claim and restore the data from a backup`;

function isFirstWriterOfLost(record: VolumeRecord | undefined, to: VolumeRecord): boolean {
  if (record === undefined || record.writer !== undefined || to.writer === undefined) return false;
  const whole = record.copies.filter(({ state }) => state === 'whole');
  return whole.length > 0 && whole.every(({ isEmpty }) => isEmpty === true);
}

/** Finds the copies from an earlier cluster that have no record, grouped by volume. */
function unknownCopies(
  all: readonly VolumeRecord[],
  rooms: NodeStorageReports,
  cluster: string,
): Map<string, Map<string, VolumeCopyMetadata>> {
  const known = new Set(all.map(({ id }) => id));
  const found = new Map<string, Map<string, VolumeCopyMetadata>>();
  for (const [node, { states }] of rooms)
    for (const [id, { copy }] of Object.entries(states))
      if (!known.has(id) && copy !== undefined && copy.even > 0 && (copy.cluster ?? cluster) !== cluster)
        found.set(id, (found.get(id) ?? new Map<string, VolumeCopyMetadata>()).set(node, copy));
  return found;
}
