/** The server side of replicated volumes. It handles the nodes' requests, and places copies. */
import { fanOut } from '#src/base/fan-out.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { nodeWritesOrStoresVolume, isVolumeVerifyPending, type VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeRecords, VolumesState } from './records.ts';
import { VOLUME_COPIES_MAX, auditVolumeRecord, isVolumeFromBeforeRestore } from './lineage.ts';
import {
  STORAGE_REPORT_RPC,
  type AgentVolumePermission,
  type NodeVolumeUpdate,
  type VolumeClusterRequest,
  type NodeStorageReport,
} from './messages.ts';
import {
  chooseNodesForVolumeCopies,
  replaceLostVolumeCopies,
  addOrRemoveVolumeCopy,
  type VolumeCopyCommand,
  type VolumeCopyCandidateNode,
} from './placement.ts';
import { planVolumeCopyReplacement } from './replacement.ts';
import { checkAgentVolumeChange } from './allowed-changes.ts';
import { createVolumeRecordAudit, type VolumeRecordAudit } from './audit.ts';
import {
  confirmedVolumeCopies,
  reportedCopyMetadata,
  RUNNING_VOLUME_WRITER_STATES,
  type NodeStorageReports,
} from './reports.ts';
import { checkVolumeGrowth, claimableBytes, noRoomForVolumeError, uncommittedBytes } from './space.ts';

export { RUNNING_VOLUME_WRITER_STATES as SERVES };

export const STORAGE_REPORT_TIMEOUT_MS = 2000;
/** Logs and snapshots come and go, so a disk that stays full seldom reports exactly zero. */
const FULL_DISK_BYTES = 16 * 2 ** 20;

type NewVolume = Extract<VolumeClusterRequest, { create: object }>['create'];
type RecordChange = Extract<VolumeClusterRequest, { change: object }>['change'];

export interface VolumesController extends Omit<VolumeRecordAudit, 'beforeWriter'> {
  /**
   * Handles a request from the node `node`.
   * @throws VOLUME_UNKNOWN, VOLUME_CHANGED, VOLUME_CHANGE, VOLUME_NO_NODE,
   * VOLUME_ROOM, VOLUME_TOO_LARGE, and VOLUME_RIGHTS for an agent.
   */
  answer(node: string, question: VolumeClusterRequest): Promise<unknown>;
  /** Replaces copies on nodes that have been unreachable for a long time, or are degraded. Runs on the leader. */
  mend(awayMs: (node: string) => number): Promise<void>;
  /** Carries out an administrator's command. @throws VOLUME_UNKNOWN, VOLUME_COPIES, VOLUME_CHANGED. */
  order(id: string, wanted: VolumeCopyCommand): Promise<VolumeRecord>;
  /** Asks the volume's writer to compare the in-sync copies. @throws VOLUME_COPIES, VOLUME_CHANGED. */
  verify(record: VolumeRecord): Promise<void>;
  /**
   * Collects each node's storage report. Nodes that do not respond are missing. With `nodes`, only those are queried.
   */
  rooms(nodes?: readonly string[]): Promise<Map<string, NodeStorageReport>>;
  /** Returns the space that each node that responds has for the volumes of a restore. */
  roomForRestores(): Promise<VolumeCopyCandidateNode[]>;
}

export function createVolumesController(options: {
  records: VolumeRecords;
  /** This cluster's id, which changes with a recovery or restore. */
  cluster?: string;
  /** The connections to other nodes, addressed by node name. */
  peers: Pick<Peers, 'request'>;
  zoneOf: (node: string) => string | undefined;
  isAgent: (node: string) => boolean;
  isDegraded?: (node: string) => boolean;
  hasBadLink?: (node: string) => boolean;
  brokenPathPeerOf?: (node: string) => string | undefined;
  /** Rejects to refuse a change that a volume process asks for. */
  guard?: (before: VolumeRecord, to: VolumeRecord) => Promise<void>;
  /** Returns true if the volume is attached to this node. */
  isAttached: (id: string, node: string) => boolean;
  /** Returns true if a claim is bound to the volume. */
  isClaimed: (id: string) => boolean;
  log: Log;
}): VolumesController {
  const {
    records,
    peers,
    zoneOf,
    cluster,
    isDegraded = () => false,
    hasBadLink = () => false,
    brokenPathPeerOf,
  } = options;
  const log = options.log.scope('volumes');

  const carriers = (): string[] =>
    [...records.local().places].flatMap(([node, { address }]) => (address === undefined ? [] : [node]));

  async function rooms(nodes: readonly string[] = carriers()): Promise<Map<string, NodeStorageReport>> {
    const { answers } = await fanOut(nodes, (node) =>
      peers.request(node, STORAGE_REPORT_RPC, {}, { timeoutMs: STORAGE_REPORT_TIMEOUT_MS }),
    );
    return new Map(answers.map(({ node, answer }) => [node, answer as NodeStorageReport]));
  }

  const placesOf = (found: NodeStorageReports, spaceOf = uncommittedBytes): VolumeCopyCandidateNode[] =>
    [...found].map(([node, report]) => ({
      node,
      freeBytes: spaceOf(node, records.local().records, report),
      zone: zoneOf(node),
      ...(isDegraded(node) && { isDegraded: true }),
    }));
  const { beforeWriter, ...audit } = createVolumeRecordAudit({ records, cluster, rooms, log });

  let lastAllocation: Promise<unknown> = Promise.resolve();
  /** Runs the changes that take space one at a time, so that claims that arrive together do not count on the same space. */
  function allocate(change: () => Promise<VolumeRecord>): Promise<VolumeRecord> {
    const allocation = lastAllocation.then(change);
    lastAllocation = allocation.catch(() => undefined);
    return allocation;
  }

  async function change(asked: RecordChange): Promise<VolumeRecord> {
    const { id, revision, to } = asked;
    const cached = records.localRecord(id);
    const before =
      cached?.revision === revision ? cached : (await records.confirmed()).records.find((one) => one.id === id);
    if (before?.revision === revision) await options.guard?.(before, to);
    // The store rejects a change that is based on another revision.
    if (before?.revision !== revision || to.bytes <= before.bytes) return await records.change(asked);
    const reports = await rooms(before.copies.map(({ node }) => node));
    return await allocate(async () => {
      checkVolumeGrowth(before, to.bytes, { records: records.local().records, reports });
      return await records.change(asked);
    });
  }

  async function create(asked: NewVolume): Promise<VolumeRecord> {
    const { id, bytes, copies } = asked;
    if (
      !Number.isSafeInteger(bytes) ||
      bytes <= 0 ||
      !Number.isInteger(copies) ||
      copies < 1 ||
      copies > VOLUME_COPIES_MAX
    )
      throw new KontikiError(
        'VOLUME_CHANGE',
        `a volume has 1 to ${VOLUME_COPIES_MAX} replicas and some bytes`,
        'never',
      );
    const { records: known } = await records.confirmed();
    const there = known.find((one) => one.id === id);
    if (there !== undefined) return there;
    const found = await rooms();
    return await allocate(async () => await records.create(placeVolume(asked, found)));
  }

  function placeVolume(asked: NewVolume, found: NodeStorageReports): VolumeRecord {
    const { id, bytes, copies, node, source, shared } = asked;
    // Nodes may already have copies if the volume was created after the state from which the cluster was restored. The
    // record then gets no cluster id, so that it is compared with the copies.
    const isKnown = [...found.values()].some(({ states }) => (states[id]?.copy?.even ?? 0) > 0);
    const isRestore = source !== undefined && source.volume === undefined;
    const all = placesOf(found, isRestore ? uncommittedBytes : claimableBytes);
    const chosen = chooseNodesForVolumeCopies(all, { bytes, count: copies, first: node });
    if (all.length === 0) {
      const lacks = [...records.local().places].flatMap(([name, { missing }]) =>
        missing ? `${name}: ${missing}` : [],
      );
      const why = lacks.join('; ') || 'no node answers';
      throw new KontikiError('VOLUME_NO_NODE', `no node can host replicated volumes: ${why}`, 'later');
    }
    if (chosen.length === 0) throw noRoomForVolumeError(bytes, all);
    return {
      id,
      bytes,
      wanted: copies,
      generation: 0,
      snapshots: [],
      ...(source && { source }),
      copies: chosen.map((place) => ({ node: place.node, state: 'whole' })),
      ...(shared === true && { shared }),
      ...(cluster !== undefined && !isKnown && { cluster }),
    };
  }

  /** Whether no server can host volumes, so that agents must create, fill and delete them. */
  const areAgentsNeeded = ({ places: known }: VolumesState): boolean =>
    ![...known].some(([name, { address }]) => address !== undefined && !options.isAgent(name));

  /** Checks an agent's permission. The local state is enough to grant it, and only a denial needs a quorum read. */
  async function mayOpen(right: AgentVolumePermission): Promise<boolean> {
    const holds = (state: VolumesState): boolean =>
      right === 'sources'
        ? areAgentsNeeded(state)
        : options.isAttached(right.id, right.node) ||
          state.records.some((one) => one.id === right.id && nodeWritesOrStoresVolume(one, right.node));
    return holds(records.local()) || holds(await records.confirmed());
  }

  /** Rejects requests that an agent may not make. A compromised machine must not reach the volumes of others. */
  async function refuseAgent(node: string, question: VolumeClusterRequest): Promise<void> {
    const state = await records.confirmed();
    const isNeeded = areAgentsNeeded(state);
    const refuse = (why: string): never => {
      throw new KontikiError('VOLUME_RIGHTS', `${node} may not do this with volumes: ${why}`, 'later');
    };
    if (('create' in question || 'remove' in question) && !isNeeded) refuse('servers make and delete them');
    if ('remove' in question && options.isClaimed(question.remove)) refuse('a claim has the volume');
    if (!('change' in question)) return;
    const { id, to } = question.change;
    const change = { before: state.records.find((one) => one.id === id), to };
    const why = checkAgentVolumeChange(node, change, {
      isAttached: options.isAttached(id, node),
      isClaimed: options.isClaimed(id),
      isNeeded,
    });
    if (why !== undefined) refuse(why);
  }

  /**
   * Rejects the takeover of a shared volume whose file server is still serving. The requesting node cannot reach that
   * server, but other nodes may.
   */
  async function checkHome({ id, to }: RecordChange): Promise<void> {
    const before = records.localRecord(id);
    const home = before?.writer;
    if (
      before?.shared !== true ||
      before.isLent === true ||
      home === undefined ||
      to.writer === undefined ||
      to.writer === home
    )
      return;
    const room = await peers
      .request(home, STORAGE_REPORT_RPC, {}, { timeoutMs: STORAGE_REPORT_TIMEOUT_MS })
      .catch(() => undefined);
    const state = (room as NodeStorageReport | undefined)?.states[id]?.state;
    if (state !== undefined && RUNNING_VOLUME_WRITER_STATES.has(state))
      throw new KontikiError('VOLUME_CHANGE', `the files of the volume ${id} are served by ${home}`, 'later');
  }

  return {
    ...audit,
    rooms,
    roomForRestores: async () => placesOf(await rooms()),
    async answer(node, question) {
      if ('mayOpen' in question) return { isAllowed: await mayOpen(question.mayOpen) };
      if (options.isAgent(node)) await refuseAgent(node, question);
      if ('change' in question) {
        await checkHome(question.change);
        await beforeWriter(question.change.id, question.change.to);
        return await change(question.change);
      }
      if ('create' in question) return await create(question.create);
      if ('remove' in question) return await records.remove(question.remove);
      if ('place' in question) return await records.setPlace(node, question.place);
      const { records: all, places: processes } = await records.confirmed();
      if ('record' in question) return all.find(({ id }) => id === question.record);
      const news: NodeVolumeUpdate = {
        cluster,
        records: all.filter(
          ({ writer, copies, discarded = [] }) =>
            writer === node || [...copies, ...discarded].some((one) => one.node === node),
        ),
        peers: Object.fromEntries([...processes].flatMap(([name, { address }]) => (address ? [[name, address]] : []))),
      };
      return news;
    },
    async order(id, wanted) {
      const found = await rooms();
      const { records: known } = await records.confirmed();
      const record = known.find((one) => one.id === id);
      if (record === undefined) throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
      const to = applyVolumeCopyCommand(record, wanted, { rooms: found, places: placesOf(found), cluster });
      return await records.change({ id, revision: record.revision ?? 0, to }, true);
    },
    async verify(record) {
      const { id, revision = 0, verifyRequest = 0 } = record;
      const confirmed = confirmedVolumeCopies(record, await rooms());
      if (confirmed.length < 2)
        throw new KontikiError(
          'VOLUME_COPIES',
          `a comparison needs two in-sync replicas on nodes that answer, and there ${confirmed.length === 0 ? 'is none' : `is only the one on ${confirmed[0]}`}: see 'kontiki volume'`,
          'never',
        );
      if (!isVolumeVerifyPending(record))
        await records.change({ id, revision, to: { ...record, verifyRequest: verifyRequest + 1 } }, true);
    },
    async mend(awayMs) {
      const needy = records
        .local()
        .records.filter(
          ({ copies, wanted }) =>
            copies.length !== wanted ||
            copies.some(({ node, state }) => state === 'behind' || awayMs(node) > 0 || isDegraded(node)),
        )
        .filter((record) => !isVolumeFromBeforeRestore(record, cluster));
      if (needy.length === 0) return;
      const found = await rooms();
      const isFull = (node: string): boolean => (found.get(node)?.diskFreeBytes ?? Infinity) < FULL_DISK_BYTES;
      for (const stored of needy) {
        const record = auditVolumeRecord(stored, reportedCopyMetadata(stored, found));
        const places = placesOf(found);
        const copies = replaceLostVolumeCopies(record, { awayMs, places });
        const confirmed = confirmedVolumeCopies(record, found);
        const missing = found.get(record.writer ?? '')?.states[record.id]?.missing ?? {};
        const to = copies
          ? { ...record, copies }
          : planVolumeCopyReplacement(record, {
              awayMs,
              places,
              confirmed,
              missing,
              isDegraded,
              hasBadLink,
              brokenPathPeerOf,
              isFull,
            });
        if (to === undefined) continue;
        const { id, revision = 0 } = record;
        try {
          await records.change({ id, revision, to }, true);
          log.info('changed which nodes hold the replicas of a volume', {
            volume: id,
            nodes: to.copies.map((copy) => copy.node).join(' '),
          });
        } catch (error) {
          log.debug('failed to change which nodes hold the replicas of a volume', {
            volume: id,
            error: errorMessageOf(error),
          });
        }
      }
    },
  };
}

/**
 * Applies an administrator's command to add or remove a volume copy. A copy is removed only if another node has
 * confirmed that it has an in-sync copy.
 * @throws VOLUME_COPIES.
 */
export function applyVolumeCopyCommand(
  stored: VolumeRecord,
  order: VolumeCopyCommand,
  {
    rooms,
    places,
    cluster,
  }: { rooms: NodeStorageReports; places: VolumeCopyCandidateNode[]; cluster: string | undefined },
): VolumeRecord {
  if (isVolumeFromBeforeRestore(stored, cluster))
    throw new KontikiError(
      'VOLUME_COPIES',
      'its replicas are not compared with the restored cluster yet: start their nodes',
      'later',
    );
  const record = auditVolumeRecord(stored, reportedCopyMetadata(stored, rooms));
  const confirmed = confirmedVolumeCopies(record, rooms);
  return addOrRemoveVolumeCopy(
    record,
    order,
    order.remove === undefined ? places : places.filter(({ node }) => confirmed.includes(node)),
  );
}
