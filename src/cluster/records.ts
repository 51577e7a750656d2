/**
 * Reads and writes the cluster's own records in the store, under /kontiki/. Transaction conditions keep two concurrent
 * joins from conflicting.
 * Read next: record-data.ts (keys and contents), admission.ts (names and Pod ranges of new nodes).
 */
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { Proposer, StoreOperation } from '#src/base/store/command.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createCertificateRegistry, type ClientCertificateRegistry } from './access.ts';
import { checkNodeStartAgainstRecord, type JoiningNode, reserveNodeNameAndRange } from './admission.ts';
import type { NodeStartHistory } from './identity.ts';
import {
  findCurrentMember,
  formatMemberName,
  lastRemovedMember,
  membershipNumberOf,
  nodeNameOfMember,
} from './member-names.ts';
import {
  CERTIFICATE_REPORT_KEY_PREFIX,
  CLUSTER_RECORD_ATTEMPTS_MAX,
  CLUSTER_RECORD_DEADLINE_MS,
  CLUSTER_RECORD_KEY,
  type ClusterRecord,
  getClusterRecord,
  getNodeRecord,
  keyUnchangedCondition,
  listNodeRecords,
  MEMBERSHIP_DECISIONS_KEY,
  MEMBERSHIP_DECISIONS_MAX,
  type MembershipDecision,
  NODE_RECORD_KEY_PREFIX,
  type NodeRecord,
  PINNED_LEARNER_KEY_PREFIX,
  putClusterRecord,
  TRUST_RECORD_KEY,
} from './record-data.ts';
import { storeQuotaRecordOf } from './store-limit.ts';
import type { CertificateReport } from './rotation.ts';
import { createJoinTokenRegistry, type JoinTokenRegistry } from './tokens.ts';
import type { VoterPlacementConstraints } from './voters.ts';

/** An agent: a node that is not a member of the Raft group, and holds only the objects that concern its Pods. */
export interface RegisteredAgent {
  name: string;
  /** The agent's name on the links between nodes. */
  member: string;
  peerAddress: string;
  /** The HOST:PORT at which the agent forwards client requests to a server. Absent until it has started. */
  apiAddress?: string;
  /** Set if the agent belongs to the cluster from which this one was restored, and has not reconnected yet. */
  isAwaited?: true;
}

export interface ClusterRecords {
  cluster(): Promise<ClusterRecord>;
  sealedTrust(): Promise<string>;
  /**
   * Replaces the encrypted trust roots with the result of `change`, unless they are changed concurrently. If `change`
   * returns undefined, they stay as they are.
   * @throws CLUSTER_BUSY.
   */
  changeTrust(change: (sealed: string) => Promise<string | undefined>): Promise<void>;
  /** Returns the encrypted trust roots from this node's local state. */
  localTrust(): string | undefined;
  /** Stores a node's report about its certificates. */
  report(node: string, report: CertificateReport): Promise<void>;
  localReports(): Map<string, CertificateReport>;
  /** Returns one node's certificate report from the local state. */
  localReport(node: string): CertificateReport | undefined;
  tokens: JoinTokenRegistry;
  clientCertificates: ClientCertificateRegistry;
  nodes(): Promise<Map<string, NodeRecord>>;
  /**
   * Returns the Raft member name for a node that joins under this node name: its current member name, or a new member
   * name after a removal.
   */
  nextMember(name: string, members: Pick<ReplicaStatus, 'voters' | 'learners' | 'removed'>): Promise<string>;
  /**
   * Reserves the name and a free Pod range. A data directory that joins again gets its old range.
   * @throws CLUSTER_NAME_TAKEN, CLUSTER_FULL.
   */
  admit(joiner: JoiningNode, podRanges: number): Promise<NodeRecord>;
  /** Releases the name of a node that was admitted but is not a Raft member. Returns false if the name is unknown. */
  release(name: string): Promise<boolean>;
  /**
   * Records a start of the node's process, with its addresses and zone.
   * @throws CLUSTER_OLD_COPY if the cluster has
   * seen a later start of this directory; CLUSTER_NAME_TAKEN if the name belongs to another directory.
   */
  registerStart(
    name: string,
    start: NodeStartHistory & {
      incarnation: string;
      peerAddress: string;
      apiAddress: string;
      zone: string;
      run: string;
    },
    storeQuotaBytes?: number,
  ): Promise<void>;
  /** Removes the store quota that a server recorded in this run, because the server no longer holds the state. */
  forgetStoreNote(name: string, run: string | undefined): Promise<void>;
  /**
   * Resets the size from which the store's reserve is measured (store-limit.ts), once the state has shrunk to this
   * server's quota or below.
   */
  resetStoreReserve(name: string): Promise<void>;
  /** Keeps a member as a Raft learner (standby), or allows the cluster to promote it to voter again. */
  hold(name: string, held: boolean): Promise<void>;
  note(decision: MembershipDecision): Promise<void>;
  /** Returns the recorded membership decisions from the local state, oldest first. */
  localDecisions(): MembershipDecision[];
  localPlacementConstraints(): VoterPlacementConstraints;
  /**
   * Returns each node's reported API address (HOST:PORT) by node name, from the local state. Former members are
   * included.
   */
  localApiAddresses(): Record<string, string>;
  /** Returns the names of all nodes that were ever admitted, from the local state. */
  localNodeNames(): string[];
  /** Returns the ids of this cluster's predecessors, from the local state. */
  localFormer(): readonly string[];
  /** The agents that belong to the cluster, from the local state. */
  localAgents(): RegisteredAgent[];
  /** Returns the agent with this node name, or undefined if the node is not an agent. */
  localAgent(node: string): RegisteredAgent | undefined;
  /** The same as `localApiAddresses` for one node. */
  localApiAddress(node: string): string | undefined;
  /**
   * Returns a member's start count and last run id from the local state; the count is 0 if it never registered.
   * `isPast` means that the member was removed or that its node has rejoined since.
   */
  localBoots(member: string): { boots: number; run: string | undefined; isPast: boolean };
}

export function createClusterRecords(options: {
  proposer: Proposer;
  reader: StoreReader;
  clock: Clock;
}): ClusterRecords {
  const confirm = (): Promise<StoreView> =>
    options.reader.confirm({ type: 'linearizable' }, { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });

  /** Updates a record, or creates it if it does not exist. */
  async function rewrite<T extends object>(key: string, change: (known: T | undefined) => T): Promise<void> {
    for (let attempt = 0; attempt < CLUSTER_RECORD_ATTEMPTS_MAX; attempt += 1) {
      const view = await confirm();
      const { revision: _own, ...next } = change(getClusterRecord<T>(view, key)) as T & { revision?: number };
      const [result] = await options.proposer.propose(
        [
          {
            conditions: [keyUnchangedCondition(view, key)],
            operations: [putClusterRecord(key, next)],
          },
        ],
        { deadlineMs: CLUSTER_RECORD_DEADLINE_MS },
      );
      if (result?.ok) return;
    }
    throw new KontikiError(
      'CLUSTER_BUSY',
      `${CLUSTER_RECORD_ATTEMPTS_MAX} others changed ${key} meanwhile; try again`,
      'later',
    );
  }

  return {
    async cluster() {
      const record = getClusterRecord<ClusterRecord>(await confirm(), CLUSTER_RECORD_KEY);
      if (!record)
        throw new KontikiError(
          'CLUSTER_UNFINISHED',
          'this cluster never finished bootstrapping; start its first node again',
          'later',
        );
      return record;
    },
    async sealedTrust() {
      const record = getClusterRecord<{ sealed: string }>(await confirm(), TRUST_RECORD_KEY);
      if (!record) throw new KontikiError('CLUSTER_UNFINISHED', 'the trust roots are not in the store yet', 'later');
      return record.sealed;
    },
    async changeTrust(change) {
      for (let attempt = 0; attempt < CLUSTER_RECORD_ATTEMPTS_MAX; attempt += 1) {
        const view = await confirm();
        const record = getClusterRecord<{ sealed: string }>(view, TRUST_RECORD_KEY);
        if (!record) throw new KontikiError('CLUSTER_UNFINISHED', 'the trust roots are not in the store yet', 'later');
        const sealed = await change(record.sealed);
        if (sealed === undefined) return;
        const transaction = {
          conditions: [keyUnchangedCondition(view, TRUST_RECORD_KEY)],
          operations: [putClusterRecord(TRUST_RECORD_KEY, { sealed })],
        };
        const [result] = await options.proposer.propose([transaction], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
        if (result?.ok) return;
      }
      throw new KontikiError('CLUSTER_BUSY', 'others change the trust roots at the same time; try again', 'later');
    },
    async report(node, report) {
      const operations = [putClusterRecord(CERTIFICATE_REPORT_KEY_PREFIX + node, report)];
      await options.proposer.propose([{ conditions: [], operations }], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
    },
    tokens: createJoinTokenRegistry({ confirm, ...options }),
    clientCertificates: createCertificateRegistry({ confirm, ...options }),
    async nodes() {
      return listNodeRecords(await confirm());
    },
    async nextMember(name, members) {
      const present = findCurrentMember(members, name);
      if (present !== undefined) return present;
      const known = getClusterRecord<NodeRecord>(await confirm(), NODE_RECORD_KEY_PREFIX + name);
      const recorded = known?.member ?? name;
      const removed = lastRemovedMember(members, name);
      const lastLife = removed === undefined ? 0 : membershipNumberOf(removed);
      // The recorded membership has ended if the node left as an agent, or was removed from the Raft group. Both can
      // apply, since an agent may have been a server earlier.
      const isOver = known?.left === true || membershipNumberOf(recorded) <= lastLife;
      // A node that was admitted and not yet added as a member keeps the name that it was given.
      return isOver ? formatMemberName(name, Math.max(membershipNumberOf(recorded), lastLife) + 1) : recorded;
    },
    async release(name) {
      if (getClusterRecord<NodeRecord>(await confirm(), NODE_RECORD_KEY_PREFIX + name) === undefined) return false;
      await rewrite<NodeRecord>(NODE_RECORD_KEY_PREFIX + name, (known) => ({
        incarnation: '',
        peerAddress: '',
        podIndex: 0,
        ...known,
        left: true,
      }));
      return true;
    },
    admit: (joiner, podRanges) => reserveNodeNameAndRange({ confirm, proposer: options.proposer }, joiner, podRanges),
    async registerStart(name, { incarnation, peerAddress, apiAddress, zone, boots, runs, run }, storeQuotaBytes) {
      await rewrite<NodeRecord>(NODE_RECORD_KEY_PREFIX + name, (known) => {
        checkNodeStartAgainstRecord(name, known, { incarnation, boots, runs });
        const { isAwaited: _back, ...record } = known ?? {};
        const next = {
          ...(record as NodeRecord),
          peerAddress,
          apiAddress,
          boots,
          run,
          ...(zone === '' ? {} : { zone }),
        };
        if (storeQuotaBytes === undefined) return next;
        return {
          ...next,
          store: storeQuotaRecordOf(known?.store, storeQuotaBytes, options.reader.local().storedBytes),
        };
      });
    },
    async forgetStoreNote(name, run) {
      await rewrite<NodeRecord>(NODE_RECORD_KEY_PREFIX + name, (known) => {
        const { store: _note, ...record } = known!;
        return record.run === run ? record : known!;
      });
    },
    async resetStoreReserve(name) {
      await rewrite<NodeRecord>(NODE_RECORD_KEY_PREFIX + name, (known) => {
        if (known === undefined)
          throw new KontikiError('CLUSTER_BUSY', `${name} has left the cluster meanwhile`, 'later');
        const { storedBytes } = options.reader.local();
        if (known.store === undefined || storedBytes > known.store.quotaBytes) return known;
        return { ...known, store: { ...known.store, foundBytes: storedBytes } };
      });
    },
    async hold(name, held) {
      const operation: StoreOperation = held
        ? putClusterRecord(PINNED_LEARNER_KEY_PREFIX + name, {})
        : {
            type: 'deleteRange',
            from: PINNED_LEARNER_KEY_PREFIX + name,
            to: `${PINNED_LEARNER_KEY_PREFIX + name} `,
            limit: 1,
          };
      await options.proposer.propose([{ conditions: [], operations: [operation] }], {
        deadlineMs: CLUSTER_RECORD_DEADLINE_MS,
      });
    },
    async note(decision) {
      await rewrite<{ decisions: MembershipDecision[] }>(MEMBERSHIP_DECISIONS_KEY, (known) => ({
        decisions: [...(known?.decisions ?? []), decision].slice(-MEMBERSHIP_DECISIONS_MAX),
      }));
    },
    ...localRecords(options.reader),
  };
}

/** Implements the methods that read the local state without contacting other nodes. That state may be stale. */
function localRecords(
  reader: StoreReader,
): Pick<
  ClusterRecords,
  | 'localDecisions'
  | 'localPlacementConstraints'
  | 'localApiAddresses'
  | 'localNodeNames'
  | 'localFormer'
  | 'localAgents'
  | 'localAgent'
  | 'localApiAddress'
  | 'localBoots'
  | 'localTrust'
  | 'localReports'
  | 'localReport'
> {
  /**
   * Cache the decoded trust roots: they are checked every second, and decoding them costs more than the rest of the
   * check.
   */
  let trust: { bytes: Uint8Array; sealed: string } | undefined;
  return {
    localTrust() {
      const view = reader.local();
      const bytes = view.get(TRUST_RECORD_KEY)?.bytes;
      if (bytes === undefined) return undefined;
      if (trust?.bytes !== bytes)
        trust = { bytes, sealed: getClusterRecord<{ sealed: string }>(view, TRUST_RECORD_KEY)!.sealed };
      return trust.sealed;
    },
    localReports() {
      const { items } = reader.local().range({
        from: CERTIFICATE_REPORT_KEY_PREFIX,
        to: `${CERTIFICATE_REPORT_KEY_PREFIX}~`,
        ...UNLIMITED_RANGE_READ,
      });
      return new Map(
        items.map(({ key, value }) => [
          key.slice(CERTIFICATE_REPORT_KEY_PREFIX.length),
          JSON.parse(new TextDecoder().decode(value.bytes)) as CertificateReport,
        ]),
      );
    },
    localReport: (node) => getClusterRecord<CertificateReport>(reader.local(), CERTIFICATE_REPORT_KEY_PREFIX + node),
    localDecisions: () =>
      getClusterRecord<{ decisions: MembershipDecision[] }>(reader.local(), MEMBERSHIP_DECISIONS_KEY)?.decisions ?? [],
    localPlacementConstraints() {
      const view = reader.local();
      const { items } = view.range({
        from: PINNED_LEARNER_KEY_PREFIX,
        to: `${PINNED_LEARNER_KEY_PREFIX}~`,
        ...UNLIMITED_RANGE_READ,
      });
      const zones = [...listNodeRecords(view)].flatMap(([name, { member = name, zone }]) =>
        zone === undefined ? [] : [[member, zone]],
      );
      return {
        zones: Object.fromEntries(zones) as Record<string, string>,
        held: new Set(items.map(({ key }) => key.slice(PINNED_LEARNER_KEY_PREFIX.length))),
      };
    },
    localApiAddresses: () =>
      Object.fromEntries(
        [...listNodeRecords(reader.local())].flatMap(([name, { apiAddress }]) =>
          apiAddress === undefined ? [] : [[name, apiAddress]],
        ),
      ),
    localNodeNames: () => [...listNodeRecords(reader.local())].map(([name]) => name),
    localFormer: () => getClusterRecord<ClusterRecord>(reader.local(), CLUSTER_RECORD_KEY)?.former ?? [],
    localAgents: () => [...listNodeRecords(reader.local())].flatMap(([name, record]) => agentIn(name, record) ?? []),
    localAgent: (node) => agentIn(node, getNodeRecord(reader.local(), node)),
    localApiAddress: (node) => getNodeRecord(reader.local(), node)?.apiAddress,
    localBoots(member) {
      const name = nodeNameOfMember(member);
      const record = getNodeRecord(reader.local(), name);
      const recorded = record?.member ?? name;
      if (record !== undefined && record.role === 'agent' && record.left === true)
        return { boots: record.boots ?? 0, run: record.run, isPast: true };
      if (record === undefined || recorded !== member)
        return {
          boots: 0,
          run: undefined,
          isPast: record !== undefined && membershipNumberOf(recorded) > membershipNumberOf(member),
        };
      return { boots: record.boots ?? 0, run: record.run, isPast: false };
    },
  };
}

function agentIn(name: string, record: Readonly<NodeRecord> | undefined): RegisteredAgent | undefined {
  if (record?.role !== 'agent' || record.left === true) return undefined;
  const { member = name, peerAddress, apiAddress, isAwaited } = record;
  return {
    name,
    member,
    peerAddress,
    ...(apiAddress === undefined ? {} : { apiAddress }),
    ...(isAwaited === true ? { isAwaited } : {}),
  };
}
