/**
 * Decides which processes are admitted when a link opens: nodes of this cluster with the right certificate, and only
 * one process per node name. A rejection is a fault, which is sent to the other side and logged.
 */
import { KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NodeName } from '#src/base/ports/peers.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { isAgentLink } from './agent-links.ts';
import { isClientLink } from './client-links.ts';
import { type PeerHello, WIRE_PROTOCOL_VERSION } from './frames.ts';
import type { KnownPeer } from './known-peers.ts';
import type { PeerLink } from './peer-link.ts';

const TWICE: ExpiringProblemKind = {
  part: 'membership',
  effect: 'The second process is refused.',
  remedy: 'Stop the process that runs from a copy of the data directory.',
  expiresMs: 60_000,
};

/** The maximum number of processes per node name that are remembered as running on a copy of the data directory. */
const COPIES_MAX = 16;

/** The identity of a process that requests admission: its start count, recent run ids and incarnation. */
export interface ConnectingPeerProcess {
  boots: number;
  runs: string[];
  incarnation: string;
}

export type PeerAdmissionCheck = (name: NodeName, process: ConnectingPeerProcess) => string | undefined;

/**
 * A process of another cluster whose certificate is signed by the same CA, which means that one cluster was restored
 * from the other.
 */
export interface RelatedClusterProcess {
  name: NodeName;
  clusterId: string;
  isAgent: boolean;
  /** True if this node dialed the process, at an address that it knows. */
  isDialed: boolean;
}

const copyOf = (name: NodeName): string => `${FIXED_TEXTS.copiedDataDirectory} another process of node '${name}' lives`;

export function connectingProcessOf({ boots = 0, runs = '', incarnation }: PeerHello): ConnectingPeerProcess {
  return { boots, runs: runs === '' ? [] : runs.split(' '), incarnation };
}

/**
 * Checks a peer's hello; `own` is this node's hello.
 * @throws WIRE_PROTOCOL, WIRE_FOREIGN_CLUSTER, WIRE_NAME, WIRE_REFUSED.
 */
export function admitPeer(
  link: TransportLink,
  other: PeerHello,
  {
    own,
    checkAdmission,
    isDialed,
    acceptsCluster,
  }: {
    own: PeerHello;
    checkAdmission?: PeerAdmissionCheck | undefined;
    isDialed: boolean;
    acceptsCluster?: ((relative: RelatedClusterProcess) => boolean) | undefined;
  },
): void {
  const { commonName, address } = link.peer;
  if (other.protocol !== WIRE_PROTOCOL_VERSION)
    throw new KontikiError(
      'WIRE_PROTOCOL',
      `${other.node} speaks wire protocol ${other.protocol}, this node ${WIRE_PROTOCOL_VERSION}; upgrade both nodes to the same release`,
      'never',
    );
  const relative = { name: commonName, clusterId: other.clusterId, isAgent: isAgentLink(link), isDialed };
  if (other.clusterId !== own.clusterId && acceptsCluster?.(relative) !== true)
    throw new KontikiError(
      'WIRE_FOREIGN_CLUSTER',
      `${other.node} belongs to cluster ${other.clusterId}, this node to ${own.clusterId}`,
      'never',
    );
  if (other.node !== commonName)
    throw new KontikiError(
      'WIRE_NAME',
      `the certificate of ${address} names '${commonName}', its hello '${other.node}'`,
      'never',
    );
  // The same CA also signs the certificates of clients, which are not members.
  if (isClientLink(link)) throw new KontikiError('WIRE_NAME', `'${other.node}' at ${address} is a client`, 'never');
  const refused = checkAdmission?.(other.node, connectingProcessOf(other));
  if (refused !== undefined) throw new KontikiError('WIRE_REFUSED', refused, 'never');
  if (other.node === own.node)
    throw new KontikiError('WIRE_NAME', `${address} carries this node's own name '${own.node}'`, 'never');
}

/**
 * Rejects a second process that has the name of a connected peer; the first process stays connected. If the first
 * process answers a ping sent after the second's hello, both are alive at the same time, so the second runs on a copy
 * of the data directory.
 * @throws WIRE_DUPLICATE, WIRE_REFUSED.
 */
export function rejectDuplicatePeerProcess(
  peer: KnownPeer,
  other: PeerHello,
  { log, established, areGroups = false }: { log: Log; established?: PeerLink; areGroups?: boolean | undefined },
): void {
  if (areGroups) {
    refuseFormerLeader(peer, other, established);
    return;
  }
  if (peer.copies.includes(other.incarnation)) throw new KontikiError('WIRE_REFUSED', copyOf(peer.name), 'never');
  const current = peer.link;
  if (!current?.hello || current === established || current.hello.incarnation === other.incarnation) return;
  current.whenAlive(() => {
    if (peer.link !== current || peer.copies.includes(other.incarnation)) return;
    peer.copies = [...peer.copies, other.incarnation].slice(-COPIES_MAX);
    log.warn('two running processes claim to be the same node', { peer: peer.name }, TWICE);
  });
  throw new KontikiError(
    'WIRE_DUPLICATE',
    `another process of node '${peer.name}' is connected (incarnation ${current.hello.incarnation}); stop one of them`,
    'later',
  );
}

/**
 * Rejects the former leader of a group of nodes. Of two leaders, the leader with the newer term represents the group.
 * @throws WIRE_DUPLICATE.
 */
function refuseFormerLeader(
  { name, link }: KnownPeer,
  { boots = 0 }: PeerHello,
  established: PeerLink | undefined,
): void {
  if (!link?.hello || link === established || boots >= (link.hello.boots ?? 0)) return;
  const message = `a newer leader of '${name}' is connected (term ${link.hello.boots}, this one has ${boots})`;
  throw new KontikiError('WIRE_DUPLICATE', message, 'later');
}
