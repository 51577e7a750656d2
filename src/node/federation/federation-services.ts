/**
 * A node's work for multi-cluster Services: its relay follows the table that the cluster's leader keeps in the store.
 * When the cluster has left its federation, the leader also removes the labels, annotations and objects that the
 * federation created in it.
 */
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { KubeObject } from '#src/api/object.ts';
import { NODES } from '#src/api/resources.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { allClusterKeys } from '#src/cluster/own-key.ts';
import { getClusterRecord, putClusterRecord } from '#src/cluster/record-data.ts';
import { issueFederationLinkCredentials } from '#src/federation/links/credentials.ts';
import { RELAY_COMMON_NAME } from '#src/federation/links/names.ts';
import { type FederationSelfRecord, membershipEndReason, readFederationSelf } from '#src/federation/own-records.ts';
import { RELAY_ADDRESS_ANNOTATION, RelaySupervisor } from '#src/federation/services/relay-keeper.ts';
import type { RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import { cleanUpAfterLeavingFederation } from '#src/federation/workloads/cluster-objects.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import type { ServerContext } from '../shared-parts.ts';

const TABLE_KEY = '/kontiki/federation/relay';
const POLL_MS = 1_000;
const DEADLINE_MS = 10_000;
/** The offset between a node's peer port and the port of its relay. */
const PORT_STEP = 1_000;

interface TableRecord {
  table: RelayRoutingTable;
  /** The federation and member that the table is for. A table from an earlier membership is ignored. */
  bond: string;
}

const membershipText = ({ federationId, member }: FederationSelfRecord): string => `${federationId}/${member}`;
const isAny = (host: string): boolean => host === '0.0.0.0' || host === '::';

export class NodeFederatedServices {
  readonly #context: ServerContext;
  readonly #keeper: RelaySupervisor | undefined;
  readonly #loop: PeriodicLoop;
  #seen = '';
  #term: number | undefined;
  #unsubscribe: (() => void) | undefined;
  /**
   * Whether the cluster may still contain labels and annotations from a federation, which must be removed after leaving
   * it.
   */
  #hasMarks = false;
  #isLeaving = false;

  constructor(context: ServerContext) {
    this.#context = context;
    const { options, own, addresses, replica, clientOf } = context;
    const { ports, config } = options;
    this.#loop = createLoop({ clock: ports.clock, run: () => this.#reconcile(), pauseMs: POLL_MS });
    if (ports.companions === undefined) return;
    const advertised = config.peer.advertise.slice(0, config.peer.advertise.lastIndexOf(':'));
    this.#keeper = new RelaySupervisor({
      companions: ports.companions,
      clock: ports.clock,
      log: ports.log.scope('federation'),
      host: config.peer.host,
      port: config.peer.port + PORT_STEP,
      podSide: isAny(config.peer.host) ? config.peer.host : addresses.api.ip,
      datagramSide: addresses.api.ip,
      credentials: async () => {
        const self = readFederationSelf(replica.reads.local());
        if (self === undefined) throw new Error('this cluster has just left its federation');
        return await issueFederationLinkCredentials(ports.crypto, allClusterKeys(own.keys), self, RELAY_COMMON_NAME);
      },
      async announce(port) {
        const body = { metadata: { annotations: { [RELAY_ADDRESS_ANNOTATION]: `${advertised}:${port}` } } };
        const client = clientOf('system:apiserver', 'system:masters');
        await client.patch<KubeObject>(NODES, config.name, { type: 'merge', body });
      },
    });
  }

  /** Call this once the cluster belongs to a federation, or may belong to one. */
  start(): void {
    this.#unsubscribe ??= this.#context.replica.members.onLeadership((term) => (this.#term = term));
    this.#hasMarks = readFederationSelf(this.#context.replica.reads.local()) !== undefined;
    this.#loop.stop();
    this.#loop.start(0);
  }

  stop(): void {
    this.#loop.stop();
    this.#unsubscribe?.();
    this.#keeper?.stop();
  }

  /** Writes the relay table to the store. Runs on the leader. */
  async keepTable(table: RelayRoutingTable | undefined): Promise<void> {
    const { reads, writes } = this.#context.replica;
    const view = reads.local();
    const self = this.#membershipIn(view);
    if (self === undefined || (table === undefined && view.get(TABLE_KEY) === undefined)) return;
    const operation: StoreOperation =
      table === undefined
        ? { type: 'delete', key: TABLE_KEY }
        : putClusterRecord(TABLE_KEY, { table, bond: membershipText(self) } satisfies TableRecord);
    await writes.propose([{ conditions: [], operations: [operation] }], { deadlineMs: DEADLINE_MS });
  }

  /** The relays' current table. */
  table(): RelayRoutingTable | undefined {
    const view = this.#context.replica.reads.local();
    const self = this.#membershipIn(view);
    const record = self && getClusterRecord<TableRecord>(view, TABLE_KEY);
    return self !== undefined && record?.bond === membershipText(self) ? record.table : undefined;
  }

  /** Returns the cluster's membership record; undefined if it is currently in no federation. */
  #membershipIn(view: StoreView): FederationSelfRecord | undefined {
    const self = readFederationSelf(view);
    const isIn = self !== undefined && membershipEndReason(self, this.#context.own.identity.clusterId) === undefined;
    return isIn ? self : undefined;
  }

  /**
   * Cleans up after the cluster has left its federation. A restored cluster keeps the federation's labels and
   * annotations, because it needs them when it rejoins.
   */
  #leaveIfLeft(view: StoreView): void {
    const known = readFederationSelf(view);
    if (known !== undefined && known.removed === undefined) this.#hasMarks = true;
    else if (this.#hasMarks && !this.#isLeaving && this.#term !== undefined) void this.#leave(this.#term);
  }

  async #leave(term: number): Promise<void> {
    this.#isLeaving = true;
    const { clientOf, options } = this.#context;
    try {
      await cleanUpAfterLeavingFederation({ client: clientOf('system:federation', 'system:masters'), term });
      this.#hasMarks = false;
    } catch (error) {
      options.ports.log
        .scope('federation')
        .warn('failed to clean up after leaving the federation', { error: errorMessageOf(error) });
    } finally {
      this.#isLeaving = false;
    }
  }

  #reconcile(): void {
    const view = this.#context.replica.reads.local();
    const self = this.#membershipIn(view);
    const membership = self === undefined ? '' : membershipText(self);
    const seen = `${membership} ${view.get(TABLE_KEY)?.modRevision}`;
    if (seen !== this.#seen) {
      // A relay has the certificates of one membership, so it is stopped when the membership changes.
      if (!this.#seen.startsWith(`${membership} `)) this.#keeper?.use(undefined);
      this.#seen = seen;
      this.#keeper?.use(this.table());
    }
    this.#leaveIfLeft(view);
  }
}
