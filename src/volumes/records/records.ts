/**
 * The records of replicated volumes in the cluster's store, and the address of each node's volume process:
 *
 *   /kontiki/volumes/ID            a `VolumeRecord`
 *   /kontiki/volume-places/NODE    a `VolumeProcessEndpoint`
 *
 * Each change is conditional on the revision that it was based on. If two nodes claim a volume at the same time, only
 * one change commits and the other is rejected, so a generation never has two writers. Every stored record must also
 * have at least one in-sync copy, and at most one copy per node. Otherwise no copy would be known to have the data, or
 * one disk would count twice.
 * Read next: src/node/storage/volumes.ts (the caller).
 */
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { getClusterRecord, keyUnchangedCondition, putClusterRecord } from '#src/cluster/record-data.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { checkVolumeRecordChange } from './allowed-changes.ts';
import type { VolumeProcessEndpoint } from './messages.ts';

const VOLUMES = '/kontiki/volumes/';
const PLACES = '/kontiki/volume-places/';
const DEADLINE_MS = 10_000;
const ID = /^[\w.-]{1,253}$/;

/** The replicated volume state, as one node sees it. */
export interface VolumesState {
  /** A token that changes with every change to a record or a process address. */
  mark: string;
  records: readonly VolumeRecord[];
  places: ReadonlyMap<string, VolumeProcessEndpoint>;
}

export interface VolumeRecords {
  /** Reads the state linearizably, so that it includes everything acknowledged before the call. */
  confirmed(): Promise<VolumesState>;
  local(): VolumesState;
  localRecord(id: string): VolumeRecord | undefined;
  /** Creates a volume record. @throws VOLUME_TAKEN if it already exists. */
  create(record: VolumeRecord): Promise<VolumeRecord>;
  /**
   * Changes a record. A deleted volume without snapshots is removed.
   * @throws VOLUME_UNKNOWN, VOLUME_CHANGED on a conflict, VOLUME_CHANGE for an invalid change.
   */
  change(of: { id: string; revision: number; to: VolumeRecord }, isOfCluster?: boolean): Promise<VolumeRecord>;
  remove(id: string): Promise<void>;
  setPlace(node: string, place: VolumeProcessEndpoint): Promise<void>;
}

export function createVolumeRecords({ proposer, reader }: { proposer: Proposer; reader: StoreReader }): VolumeRecords {
  const confirm = (): Promise<StoreView> => reader.confirm({ type: 'linearizable' }, { deadlineMs: DEADLINE_MS });

  /** The cached state, which is decoded again only after a write. */
  let known: VolumesState | undefined;
  function stateOf(view: StoreView): VolumesState {
    const volumes = view.range({ from: VOLUMES, to: `${VOLUMES}~`, ...UNLIMITED_RANGE_READ }).items;
    const places = view.range({ from: PLACES, to: `${PLACES}~`, ...UNLIMITED_RANGE_READ }).items;
    let newest = 0;
    for (const { value } of [...volumes, ...places]) newest = Math.max(newest, value.modRevision);
    const mark = `${newest}/${volumes.length + places.length}`;
    if (known?.mark === mark) return known;
    known = {
      mark,
      records: listVolumeRecords(view),
      places: new Map(
        places.map(({ key }) => [key.slice(PLACES.length), getClusterRecord<VolumeProcessEndpoint>(view, key)!]),
      ),
    };
    return known;
  }

  async function put(view: StoreView, record: VolumeRecord): Promise<VolumeRecord> {
    const key = VOLUMES + record.id;
    const { id, copies } = record;
    assert(
      copies.some(({ state }) => state === 'whole'),
      'invariant: the record of % has an in-sync copy',
      id,
    );
    assert(new Set(copies.map(({ node }) => node)).size === copies.length, 'invariant: a node has one copy of %', id);
    const { revision: _read, ...stored } = record;
    const isOver = record.isDeleted === true && record.snapshots.length === 0;
    const operation = isOver ? ({ type: 'delete', key } as const) : putClusterRecord(key, stored);
    const [result] = await proposer.propose(
      [{ conditions: [keyUnchangedCondition(view, key)], operations: [operation] }],
      {
        deadlineMs: DEADLINE_MS,
      },
    );
    if (result?.ok !== true)
      throw new KontikiError('VOLUME_CHANGED', `the record of the volume ${record.id} was changed meanwhile`, 'later');
    return getVolumeRecord(reader.local(), record.id) ?? record;
  }

  return {
    confirmed: async () => stateOf(await confirm()),
    local: () => stateOf(reader.local()),
    localRecord: (id) => getVolumeRecord(reader.local(), id),
    async create(record) {
      if (!ID.test(record.id)) throw new KontikiError('VOLUME_CHANGE', `'${record.id}' is not a volume name`, 'never');
      const view = await confirm();
      if (getVolumeRecord(view, record.id) !== undefined)
        throw new KontikiError('VOLUME_TAKEN', `there is a volume ${record.id} already`, 'never');
      return await put(view, record);
    },
    async change({ id, revision, to }, isOfCluster = false) {
      const view = await confirm();
      const before = getVolumeRecord(view, id);
      if (before === undefined) throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
      if (before.revision !== revision)
        throw new KontikiError('VOLUME_CHANGED', `the record of the volume ${id} was changed meanwhile`, 'later');
      const why = isOfCluster ? undefined : checkVolumeRecordChange(before, to);
      if (why !== undefined)
        throw new KontikiError('VOLUME_CHANGE', `the volume ${id} cannot be changed in this way: ${why}`, 'never');
      return await put(view, to);
    },
    async remove(id) {
      await proposer.propose([{ conditions: [], operations: [{ type: 'delete', key: VOLUMES + id }] }], {
        deadlineMs: DEADLINE_MS,
      });
    },
    async setPlace(node, place) {
      await proposer.propose([{ conditions: [], operations: [putClusterRecord(PLACES + node, place)] }], {
        deadlineMs: DEADLINE_MS,
      });
    },
  };
}

export const listVolumeRecords = (view: StoreView): VolumeRecord[] =>
  view
    .range({ from: VOLUMES, to: `${VOLUMES}~`, ...UNLIMITED_RANGE_READ })
    .items.flatMap(({ key }) => getVolumeRecord(view, key.slice(VOLUMES.length)) ?? []);

export function getVolumeRecord(view: StoreView, id: string): VolumeRecord | undefined {
  const record = getClusterRecord<VolumeRecord>(view, VOLUMES + id);
  return record && { ...record, revision: view.get(VOLUMES + id)!.modRevision };
}
