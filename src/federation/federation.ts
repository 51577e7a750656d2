/**
 * A federation: clusters that share a small replicated state, without a central control cluster. It is a Raft group
 * whose members are clusters. The leader of each cluster runs the cluster's member, on a disk that is the cluster's own
 * replicated store. So a member fails only when the majority of its cluster does, and the federation only when the
 * majority of its clusters does.
 * Owns: the shared state, links between clusters, membership.
 * Imports: base, ports, store, replica, wire, and the records of cluster. Never: Kubernetes objects, HTTP.
 * Read next: shared-records.ts (keys of the shared state), member.ts (a cluster's member), cluster-disk.ts (its disk).
 */
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { FederatedClusterView } from './own-records.ts';
import type { ClusterName } from './shared-records.ts';

/**
 * The interface through which a cluster's leader reads and writes the federation. It exists only on that node, and only
 * until another node leads the cluster.
 */
export interface Federation {
  /** A random id: two federations may have the same name. */
  readonly id: string;
  readonly name: string;
  /** This cluster's name in the federation. */
  readonly self: ClusterName;
  /**
   * Writes the shared state, through whichever cluster leads. A planner that runs only on the leader adds the condition
   * `{ type: 'entryTerm', term }` with the term from `onLeadership`, so that a former leader writes nothing.
   */
  readonly proposer: Proposer;
  /** Reads the shared state. `reader.local().watch(…)` reports changes, as in the cluster's own store. */
  readonly reader: StoreReader;
  /** All clusters including this one, sorted by name. */
  members(): FederatedClusterView[];
  /** The federation's Raft term if this cluster is the leader; undefined while another cluster leads. */
  leadingTerm(): number | undefined;
  /**
   * Calls `handle` with the term when this cluster becomes leader or already is, and with undefined when that ends. Returns a
   * function that unsubscribes.
   */
  onLeadership(handle: (term: number | undefined) => void): () => void;
  /** The pinned certificate that authenticates another cluster's links, if there is one. */
  certificateOf?(cluster: ClusterName): string | undefined;
  /** The private key of this cluster's certificate. Absent on a witness, which signs nothing. */
  readonly privateKeyPem?: string;
  /**
   * Sends a request to the leader of another cluster. `body` is a JSON value, or bytes.
   * @throws FEDERATION_UNKNOWN_CLUSTER,
   * WIRE_UNREACHABLE (never sent), WIRE_TIMEOUT and WIRE_LOST (outcome unknown), or what the other side threw.
   */
  ask(cluster: ClusterName, path: string, body: unknown, options?: { timeoutMs?: number }): Promise<unknown>;
  /** Handles other clusters' requests for this path. */
  onAsk(path: string, handle: (from: ClusterName, body: unknown) => Promise<unknown>): void;
  /**
   * Opens a byte stream to the leader of another cluster, whichever side dialled the link.
   * @throws those of `ask`, and WIRE_REFUSED.
   */
  openStream(cluster: ClusterName, path: string, header: unknown): Promise<ByteStream>;
  /** Handles other clusters' streams for this path. The handler owns the stream; throwing a KontikiError rejects it. */
  onStream(path: string, handle: (from: ClusterName, header: unknown, stream: ByteStream) => Promise<void>): void;
}

/**
 * A component on the cluster's leader that uses the federation, such as the placement planner. It is called once for
 * each `Federation` instance, and returns a function that is called when that instance stops.
 */
export type FederationComponent = (federation: Federation) => () => void;
