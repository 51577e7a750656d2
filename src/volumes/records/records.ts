/**
 * The records of replicated volumes in the cluster's store, and where each node's volume process is found:
 *
 *   /kontiki/volumes/ID            a VolumeRecord
 *   /kontiki/volume-places/NODE    a VolumePlace
 *
 * Each change has the revision that it was decided on as its condition, so that of two writers one is refused.
 * Read next: src/node/volumes.ts (who asks).
 */
import type { Reader, StoreView } from '#src/base/store/view.ts';
import { getRecord, putRecord, unchanged } from '#src/cluster/record-data.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { Fault } from '#src/base/fault.ts';
import { isForBackup, type VolumeRecord, type VolumeCopy } from '#src/volumes/record.ts';
import { COPIES_MAX, type CopyFacts } from './lineage.ts';

export { COPIES_MAX };

const VOLUMES = '/kontiki/volumes/';
const PLACES = '/kontiki/volume-places/';
const DEADLINE_MS = 10_000;
const ID = /^[\w.-]{1,253}$/;

/** The process of a node, or why it has none. Neither: it ended when the cluster had no volumes any more. */
export interface VolumePlace {
  /** HOST:PORT at which the processes of other nodes find it. */
  address?: string;
  /** What the machine lacks. */
  missing?: string;
}

/** The replicated state about volumes, as one node has it. */
export interface VolumesState {
  /** Changes with each record and place. */
  mark: string;
  records: readonly VolumeRecord[];
  places: ReadonlyMap<string, VolumePlace>;
}

export interface VolumeRecords {
  /** Has all that was acknowledged before the call. */
  confirmed(): Promise<VolumesState>;
  local(): VolumesState;
  localRecord(id: string): VolumeRecord | undefined;
  /** Faults: VOLUME_TAKEN when it is there already. */
  create(record: VolumeRecord): Promise<VolumeRecord>;
  /**
   * A volume that is deleted and has no snapshots is removed. Faults: VOLUME_UNKNOWN, VOLUME_CHANGED when somebody was faster, VOLUME_CHANGE
   * for one that is never right.
   */
  change(of: { id: string; revision: number; to: VolumeRecord }, isOfCluster?: boolean): Promise<VolumeRecord>;
  remove(id: string): Promise<void>;
  setPlace(node: string, place: VolumePlace): Promise<void>;
}

export function createVolumeRecords({ proposer, reader }: { proposer: Proposer; reader: Reader }): VolumeRecords {
  const confirm = (): Promise<StoreView> => reader.confirm({ type: 'linearizable' }, { deadlineMs: DEADLINE_MS });

  /** Decoded anew only when something was written. */
  let known: VolumesState | undefined;
  function stateOf(view: StoreView): VolumesState {
    const volumes = view.range({ from: VOLUMES, to: `${VOLUMES}~`, limit: 0 }).items;
    const places = view.range({ from: PLACES, to: `${PLACES}~`, limit: 0 }).items;
    let newest = 0;
    for (const { value } of [...volumes, ...places]) newest = Math.max(newest, value.modRevision);
    const mark = `${newest}/${volumes.length + places.length}`;
    if (known?.mark === mark) return known;
    known = {
      mark,
      records: recordsIn(view),
      places: new Map(places.map(({ key }) => [key.slice(PLACES.length), getRecord<VolumePlace>(view, key)!])),
    };
    return known;
  }

  async function put(view: StoreView, record: VolumeRecord): Promise<VolumeRecord> {
    const key = VOLUMES + record.id;
    const { revision: _read, ...stored } = record;
    const isOver = record.isDeleted === true && record.snapshots.length === 0;
    const operation = isOver ? ({ type: 'delete', key } as const) : putRecord(key, stored);
    const [result] = await proposer.propose([{ conditions: [unchanged(view, key)], operations: [operation] }], {
      deadlineMs: DEADLINE_MS,
    });
    if (result?.ok !== true)
      throw new Fault('VOLUME_CHANGED', `the record of the volume ${record.id} was changed meanwhile`, 'later');
    return recordIn(reader.local(), record.id) ?? record;
  }

  return {
    confirmed: async () => stateOf(await confirm()),
    local: () => stateOf(reader.local()),
    localRecord: (id) => recordIn(reader.local(), id),
    async create(record) {
      if (!ID.test(record.id)) throw new Fault('VOLUME_CHANGE', `'${record.id}' is no name of a volume`, 'never');
      const view = await confirm();
      if (recordIn(view, record.id) !== undefined)
        throw new Fault('VOLUME_TAKEN', `there is a volume ${record.id} already`, 'never');
      return await put(view, record);
    },
    async change({ id, revision, to }, isOfCluster = false) {
      const view = await confirm();
      const before = recordIn(view, id);
      if (before === undefined) throw new Fault('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
      if (before.revision !== revision)
        throw new Fault('VOLUME_CHANGED', `the record of the volume ${id} was changed meanwhile`, 'later');
      const why = isOfCluster ? undefined : refusalOf(before, to);
      if (why !== undefined) throw new Fault('VOLUME_CHANGE', `the volume ${id} cannot be changed so: ${why}`, 'never');
      return await put(view, to);
    },
    async remove(id) {
      await proposer.propose([{ conditions: [], operations: [{ type: 'delete', key: VOLUMES + id }] }], {
        deadlineMs: DEADLINE_MS,
      });
    },
    async setPlace(node, place) {
      await proposer.propose([{ conditions: [], operations: [putRecord(PLACES + node, place)] }], {
        deadlineMs: DEADLINE_MS,
      });
    },
  };
}

export const recordsIn = (view: StoreView): VolumeRecord[] =>
  view
    .range({ from: VOLUMES, to: `${VOLUMES}~`, limit: 0 })
    .items.flatMap(({ key }) => recordIn(view, key.slice(VOLUMES.length)) ?? []);

function recordIn(view: StoreView, id: string): VolumeRecord | undefined {
  const record = getRecord<VolumeRecord>(view, VOLUMES + id);
  return record && { ...record, revision: view.get(VOLUMES + id)!.modRevision };
}

// What a node asks the cluster about replicated volumes, for its process and for itself. On an agent a server answers.

export const ASK_METHOD = 'volumes.ask';
/** What a server asks each node with a process. */
export const ROOM_METHOD = 'volumes.room';

export type Question =
  | { change: { id: string; revision: number; to: VolumeRecord } }
  /** Answered with the volume that is there, if it has this id. `node`: the best place for the first copy. */
  | {
      create: {
        id: string;
        bytes: number;
        copies: number;
        node?: string;
        source?: VolumeRecord['source'];
        shared?: boolean;
      };
    }
  | { remove: string }
  | { record: string }
  /** All that concerns the node that asks. */
  | { look: true }
  | { place: VolumePlace }
  /** Answered with `{ isAllowed }`. */
  | { mayOpen: AgentRight };

/** Whether this agent may open this volume on other nodes; 'sources': whether agents may read the sources of new volumes. */
export type AgentRight = { node: string; id: string } | 'sources';

export interface News {
  records: VolumeRecord[];
  /** HOST:PORT of the processes, by node. */
  peers: Record<string, string>;
  /** Its id. Servers of earlier releases do not name it. */
  cluster?: string | undefined;
}

/** What the process says of a volume. */
export interface CopyState {
  /** Bytes that the copy on this node takes on its disk. */
  used?: number;
  /** Bytes that each cut takes beside it. */
  cuts?: Record<string, number>;
  /** What has come of the snapshots that it lacks. */
  receivedMiB?: number;
  /** What the files of that copy say. */
  copy?: CopyFacts;
  /** Of the record with which the copy was last compared; absent: no record names it. */
  revision?: number;
  /** Why the copy cannot be opened. */
  trouble?: string;
  setAside?: SetAside[];
  /** Bytes of a removed copy: they become free when they are needed. */
  removed?: number;
  /** Of the writer: regions of 1 MiB that each copy lacks. */
  missing?: Record<string, number>;
  /** Of the writer. */
  state?: string;
}

/** A copy with writes that the volume in use may not have. */
export interface SetAside {
  name: string;
  /** ISO 8601: its last write. */
  writtenAt: string;
  usedBytes: number;
  /** Undefined: it is damaged. */
  facts: CopyFacts | undefined;
}

export interface Room {
  /** Nodes of earlier releases say nothing about the files of their copies. */
  reportsCopies?: boolean;
  freeBytes: number;
  states: Record<string, CopyState>;
}

/** The mark of a cluster whose last volume is gone, while nodes still have processes. */
export const UNUSED = 'unused';

/** The cluster, as a node asks it. */
export interface VolumesCluster {
  /** Changes with every record and place; undefined: the cluster has no such volumes, nor a claim for one, nor processes. */
  mark(): string | undefined;
  ask(question: Question): Promise<unknown>;
}

// Which nodes get the copies of a volume, which changes of a record are refused, and what a loss would cost. Pure.

/** A copy whose node is away for so long is made anew on another one. */
export const REPLACE_MS = 600_000;

/** A node whose process can carry copies. */
export interface Place {
  node: string;
  /** Of its disk, without what its other copies may still take. */
  freeBytes: number;
  zone?: string | undefined;
}

/**
 * The best places for further copies: first the node of the Pod, then one in each zone, then the emptiest disks. Fewer than `count` where
 * others have no room.
 */
export function choosePlaces(
  places: readonly Place[],
  wanted: { bytes: number; count: number; first?: string | undefined; taken?: readonly Place[] },
): Place[] {
  const { bytes, count, first, taken = [] } = wanted;
  const chosen: Place[] = [];
  const left = places.filter(
    ({ node, freeBytes }) => freeBytes >= bytes && !taken.some((other) => other.node === node),
  );
  while (chosen.length < count && left.length > 0) {
    const zones = new Set([...taken, ...chosen].map(({ zone }) => zone));
    const cost = ({ node, zone }: Place): number =>
      node === first ? 0 : zone !== undefined && zones.has(zone) ? 2 : 1;
    left.sort((a, b) => cost(a) - cost(b) || b.freeBytes - a.freeBytes || (a.node < b.node ? -1 : 1));
    chosen.push(left.shift()!);
  }
  return chosen;
}

const isCount = (value: unknown, least: number): value is number =>
  Number.isSafeInteger(value) && Number(value) >= least;

/** Why a process may not change the record so; undefined: it may. The cluster alone gives and takes copies. */
export function refusalOf(before: VolumeRecord, to: VolumeRecord): string | undefined {
  if (to.id !== before.id || to.wanted !== before.wanted || to.shared !== before.shared)
    return 'the id of a volume, its number of copies and who may use it stay';
  const historyOf = ({ cluster, lineage, discarded, isFound }: VolumeRecord): string =>
    JSON.stringify([cluster, lineage, discarded, isFound]);
  if (historyOf(to) !== historyOf(before)) return 'the history of a volume stays';
  if (!isCount(to.bytes, before.bytes)) return `a volume of ${before.bytes} bytes only grows`;
  if (!isCount(to.generation, before.generation) || to.generation > before.generation + 1)
    return `the generation does not follow ${before.generation}`;
  const isNewWriter = to.writer !== undefined && to.writer !== before.writer;
  // The files of a shared volume go on elsewhere: the copies then refuse the writer of before.
  const isHeld = before.writer !== undefined && before.isLent !== true && before.shared !== true;
  if (isNewWriter && isHeld) return `${before.writer} writes it`;
  if (isNewWriter && to.generation === before.generation) return 'a new writer needs a new generation';
  if (before.formatted === true && to.formatted !== true) return 'a volume that was used is never new again';
  const nodesOf = ({ copies }: VolumeRecord): string =>
    copies
      .map(({ node }) => node)
      .toSorted()
      .join();
  if (!Array.isArray(to.copies) || nodesOf(to) !== nodesOf(before)) return `the copies are on ${nodesOf(before)}`;
  const isChosen = ({ node, from }: VolumeCopy): boolean =>
    from !== undefined && !before.copies.some((copy) => copy.node === node && copy.from === from);
  if (to.copies.some(isChosen)) return 'an administrator chooses a copy that was set aside';
  if (!to.copies.some(({ state }) => state === 'whole')) return 'one copy must stay whole';
  return undefined;
}

/**
 * Why an agent may not change the record so; undefined: it may. It writes the volumes that are attached to its node. What the cluster does
 * with volumes is done by servers, as long as one of them can (`isNeeded`: none can).
 */
export function refusalOfAgent(
  node: string,
  { before, to }: { before: VolumeRecord | undefined; to: VolumeRecord },
  { isAttached, isNeeded, isClaimed }: { isAttached: boolean; isNeeded: boolean; isClaimed: boolean },
): string | undefined {
  if (before === undefined) return undefined;
  if (isNeeded) {
    if (isClaimed && to.isDeleted === true && before.isDeleted !== true) return 'a claim has the volume';
    const isTaken = to.writer !== undefined && to.writer !== before.writer && to.isLent !== true;
    return isTaken && !(isAttached && to.writer === node) ? `the volume is not attached to ${node}` : undefined;
  }
  const fixed = ({ bytes, isDeleted, source, shared }: VolumeRecord): string =>
    JSON.stringify([bytes, isDeleted, source, shared]);
  if (fixed(to) !== fixed(before)) return 'servers resize, fill and delete volumes';
  if (before.writer === node) return undefined;
  if (to.writer !== node) return `the volume is not written on ${node}`;
  return isAttached ? undefined : `the volume is not attached to ${node}`;
}

/**
 * The copies of a volume after a look at its nodes; undefined: they stay. `awayMs`: 0 for a node that is there, Infinity for one that has
 * left the cluster. A copy that may come back stays until there is another in its place.
 */
export function mendedCopies(
  record: VolumeRecord,
  { awayMs, places }: { awayMs: (node: string) => number; places: readonly Place[] },
): VolumeCopy[] | undefined {
  const { copies, wanted, writer, bytes } = record;
  const isLost = ({ node }: VolumeCopy): boolean => awayMs(node) >= REPLACE_MS;
  // What only lost copies have is waited for.
  if (!copies.some((copy) => copy.state === 'whole' && copy.isEmpty !== true && !isLost(copy))) return undefined;
  // A writer waits for whole copies, until it has said itself that one is behind.
  const mayGo = (copy: VolumeCopy): boolean => isLost(copy) && (copy.state === 'behind' || writer === undefined);
  const firm = copies.filter((copy) => !mayGo(copy));
  // It stays beside its replacement, which fetches these snapshots when it is back.
  const staying = new Set(firm.map(({ node }) => node));
  const isNeeded = ({ node }: VolumeCopy): boolean =>
    awayMs(node) !== Infinity &&
    record.snapshots.some(
      ({ id, nodes = [] }) => !isForBackup(id) && nodes.includes(node) && !nodes.some((one) => staying.has(one)),
    );
  const kept = copies.filter((copy) => mayGo(copy) && isNeeded(copy));
  const count = Math.min(wanted, COPIES_MAX - kept.length) - firm.length;
  const taken = copies.map(({ node }) => places.find((place) => place.node === node) ?? { node, freeBytes: 0 });
  const added = choosePlaces(places, { bytes, count, taken }).map(({ node }): VolumeCopy => ({
    node,
    state: 'behind',
  }));
  const spare = copies.filter((copy) => mayGo(copy) && awayMs(copy.node) !== Infinity && !kept.includes(copy));
  const needed = [...firm, ...added, ...kept];
  const next = [...needed, ...spare].slice(0, Math.max(wanted, needed.length));
  const isSame = next.length === copies.length && next.every((copy) => copies.includes(copy));
  return isSame ? undefined : next;
}

/** What an administrator wants of a volume: a further copy on a node (empty: the best one), or one less; with `force` also if snapshots go with it. */
export type CopiesOrder = { add: string; remove?: undefined } | { remove: string; force?: boolean };

/** Snapshots of users that no other copy has on a node that `isThere`. Backups need theirs only to send less. */
export function lastSnapshotsOn(
  { copies, snapshots }: VolumeRecord,
  node: string,
  isThere: (node: string) => boolean,
): string[] {
  const isOther = (name: string): boolean =>
    name !== node && isThere(name) && copies.some((copy) => copy.node === name);
  return snapshots.flatMap(({ id, nodes = [] }) =>
    !isForBackup(id) && nodes.includes(node) && !nodes.some(isOther) ? [id] : [],
  );
}

/** The record that follows. `places`: the nodes that answer. Faults: VOLUME_COPIES says what is in the way. */
export function orderedCopies(record: VolumeRecord, order: CopiesOrder, places: readonly Place[]): VolumeRecord {
  const { copies, wanted, bytes, snapshots } = record;
  const refuse = (why: string): never => {
    throw new Fault('VOLUME_COPIES', why, 'never');
  };
  const here = copies.map(({ node }) => node);
  if (order.remove !== undefined) {
    const { remove } = order;
    if (!here.includes(remove)) refuse(`${remove} has no copy of it; they are on ${here.join(', ')}`);
    const left = copies.filter(({ node }) => node !== remove);
    if (!left.some(({ node, state }) => state === 'whole' && places.some((place) => place.node === node)))
      refuse(`no other node that answers has a whole copy, so the one on ${remove} stays: add another first`);
    const only = lastSnapshotsOn(record, remove, (node) => places.some((place) => place.node === node));
    if (only.length > 0 && order.force !== true)
      refuse(
        `only ${remove} has its snapshot ${only.join(' and ')}: wait until another copy has fetched it, or add --force to lose it`,
      );
    const without = snapshots.map((one) => ({
      ...one,
      ...(one.nodes && { nodes: one.nodes.filter((node) => node !== remove) }),
    }));
    const kept = without.filter(({ id, nodes }) => nodes?.length !== 0 || !isForBackup(id));
    return { ...record, copies: left, wanted: left.length, snapshots: kept };
  }
  if (copies.length >= COPIES_MAX) refuse(`it has ${copies.length} copies, which is the most: remove one first`);
  const { add } = order;
  if (here.includes(add)) refuse(`${add} has a copy of it already`);
  const possible = places.filter(({ node }) => add === '' || node === add);
  const taken = here.map((node) => places.find((place) => place.node === node) ?? { node, freeBytes: 0 });
  const [place] = choosePlaces(possible, { bytes, count: 1, taken });
  if (place === undefined)
    return refuse(
      add === '' ? 'no further node has room for a copy' : `${add} does not answer, or has no room for a copy`,
    );
  const next = [...copies, { node: place.node, state: 'behind' as const }];
  return { ...record, copies: next, wanted: Math.max(wanted, next.length) };
}

/** What people should know of a volume's copies. `isThere`: the node answers for its copy. */
export function costOfLoss({ copies, wanted }: VolumeRecord, isThere: (node: string) => boolean): string {
  const whole = copies.filter(({ state, isEmpty }) => state === 'whole' && isEmpty !== true);
  if (whole.length === 0)
    return `its data is gone from ${copies.flatMap(({ node, isEmpty }) => (isEmpty === true ? [node] : [])).join(' and ')}`;
  const there = whole.filter(({ node }) => isThere(node));
  if (there.length === 0) return `cannot be used until ${whole.map(({ node }) => node).join(' or ')} is back`;
  if (there.length === 1)
    return `the loss of ${there[0]!.node} loses the data${wanted === 1 ? ' (it has one copy)' : ''}`;
  return there.length === 2 ? 'any node may be lost' : `any ${there.length - 1} nodes may be lost`;
}
