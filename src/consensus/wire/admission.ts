/**
 * Decides which processes may come in when a link begins: nodes of this cluster with the right certificate, and one process of each
 * name. A refusal is a fault, which the other side and the log are told.
 */
import type { Clock, Log, Timer } from '#src/base/ports/clock.ts';
import type { Link, NodeName, LinkIdentity, Transport } from '#src/base/ports/transport.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { PROTOCOL_VERSION, FRAME_BYTES_MAX, type Hello } from './frames.ts';
import type { Peer } from './known-peers.ts';
import { createPeerLink, type PeerLink } from './peer-link.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const TWICE: ExpiringProblemKind = {
  part: 'membership',
  effect: 'The second process is refused.',
  remedy: 'Stop the process that runs from a copy of the data directory.',
  expiresMs: 60_000,
};

/** Processes of one name that are remembered as copies. */
const COPIES_MAX = 16;

/** A process that wants to come in. */
export interface Caller {
  boots: number;
  runs: string[];
  incarnation: string;
}

export type Refusal = (name: NodeName, process: Caller) => string | undefined;

/** A process of another cluster whose certificate the same authority has signed: one of the two was restored from the other. */
export interface Relative {
  name: NodeName;
  clusterId: string;
  isAgent: boolean;
  /** This node has dialed it, at an address that it knows. */
  isDialed: boolean;
}

/** A process that is refused with a reason that begins so must never come again. */
export const COPY = 'a copy of a data directory in use:';

const copyOf = (name: NodeName): string => `${COPY} another process of node '${name}' lives`;

export function callerOf({ boots = 0, runs = '', incarnation }: Hello): Caller {
  return { boots, runs: runs === '' ? [] : runs.split(' '), incarnation };
}

/** `own`: the hello of this node. Faults: WIRE_PROTOCOL, WIRE_FOREIGN_CLUSTER, WIRE_NAME, WIRE_REFUSED. */
export function admitPeer(
  link: Link,
  other: Hello,
  {
    own,
    refusal,
    isDialed,
    isKin,
  }: {
    own: Hello;
    refusal?: Refusal | undefined;
    isDialed: boolean;
    isKin?: ((relative: Relative) => boolean) | undefined;
  },
): void {
  const { commonName, address } = link.peer;
  if (other.protocol !== PROTOCOL_VERSION)
    throw new Fault(
      'WIRE_PROTOCOL',
      `${other.node} speaks wire protocol ${other.protocol}, this node ${PROTOCOL_VERSION}; bring both to one release`,
      'never',
    );
  const relative = { name: commonName, clusterId: other.clusterId, isAgent: isAgent(link), isDialed };
  if (other.clusterId !== own.clusterId && isKin?.(relative) !== true)
    throw new Fault(
      'WIRE_FOREIGN_CLUSTER',
      `${other.node} belongs to cluster ${other.clusterId}, this node to ${own.clusterId}`,
      'never',
    );
  if (other.node !== commonName)
    throw new Fault(
      'WIRE_NAME',
      `the certificate of ${address} names '${commonName}', its hello '${other.node}'`,
      'never',
    );
  // The same authority signs the certificates of clients, which are no members.
  if (isClient(link)) throw new Fault('WIRE_NAME', `'${other.node}' at ${address} is a client`, 'never');
  const refused = refusal?.(other.node, callerOf(other));
  if (refused !== undefined) throw new Fault('WIRE_REFUSED', refused, 'never');
  if (other.node === own.node)
    throw new Fault('WIRE_NAME', `${address} carries this node's own name '${own.node}'`, 'never');
}

/**
 * The first of two processes of one name stays. When it answers a question that was sent after the second had introduced itself,
 * both live at the same time, and the second one runs on a copy of the directory. Faults: WIRE_DUPLICATE, WIRE_REFUSED.
 */
export function refuseSecondProcess(
  peer: Peer,
  other: Hello,
  { log, established, areGroups = false }: { log: Log; established?: PeerLink; areGroups?: boolean | undefined },
): void {
  if (areGroups) {
    refuseFormerLeader(peer, other, established);
    return;
  }
  if (peer.copies.includes(other.incarnation)) throw new Fault('WIRE_REFUSED', copyOf(peer.name), 'never');
  const current = peer.link;
  if (!current?.hello || current === established || current.hello.incarnation === other.incarnation) return;
  current.whenAlive(() => {
    if (peer.link !== current || peer.copies.includes(other.incarnation)) return;
    peer.copies = [...peer.copies, other.incarnation].slice(-COPIES_MAX);
    log.warn('two processes of one node live at the same time', { peer: peer.name }, TWICE);
  });
  throw new Fault(
    'WIRE_DUPLICATE',
    `another process of node '${peer.name}' is connected (incarnation ${current.hello.incarnation}); stop one of them`,
    'later',
  );
}

/** Of two leaders of a group the one with the newer term speaks for it. Faults: WIRE_DUPLICATE. */
function refuseFormerLeader({ name, link }: Peer, { boots = 0 }: Hello, established: PeerLink | undefined): void {
  if (!link?.hello || link === established || boots >= (link.hello.boots ?? 0)) return;
  const message = `a newer leader of '${name}' is connected (term ${link.hello.boots}, this one has ${boots})`;
  throw new Fault('WIRE_DUPLICATE', message, 'later');
}

// Links of agents: nodes that hold only what concerns their Pods. Their certificates say so (organization `kontiki:agents`), and
// others open to them only the methods named here: no consensus message, no change of members, no way into a container.

export const AGENT_ORGANIZATION = 'kontiki:agents';

/** What an agent may ask of any node. */
const REQUESTS: ReadonlySet<string> = new Set([
  'agent.report',
  // Nodes of one machine agree on who gives way when that has too little room.
  'kubelet.shortage',
  // The records of replicated volumes, for the process that carries them.
  'volumes.ask',
]);
/** The streams that an agent may open, and who answers each. Where servers use the same method, agents get a handler of their own. */
const STREAMS: ReadonlyMap<string, string> = new Map([
  ['agent.api', 'agent.api'],
  // An image that no registry gives.
  ['kubelet.image.save', 'kubelet.image.save.for-agent'],
  // Connections to Services, where no routes lead to other machines.
  ['kubelet.dial', 'kubelet.dial.for-agent'],
  // It asks which of its Pods are scraped, and where metrics and logs are sent.
  ['telemetry.cluster', 'telemetry.cluster'],
]);

export const isAgent = (link: Link): boolean => link.peer.organizations.includes(AGENT_ORGANIZATION);

export const mayRequest = (link: Link, method: string): boolean => !isAgent(link) || REQUESTS.has(method);

/** The name of the handler for a stream on this link; undefined: the other side may not open it. */
export const streamHandlerOf = (link: Link, method: string): string | undefined =>
  isAgent(link) ? STREAMS.get(method) : method;

// Links of clients: processes that are no members, with a certificate of the peers' authority that says
// so (organization `kontiki:clients`). They may ask the methods opened to clients and nothing else: no
// consensus message, no other request, no stream. Bounded in links, and in requests under way a link.
// Owns: the client side's link too (`connectClient`), so that both ends share one handshake.

export const CLIENT_ORGANIZATION = 'kontiki:clients';
/** Links of clients at the same time; above, a new one is closed. */
const CLIENT_LINKS_MAX = 256;
/** Requests of one client being answered; above, they are refused. */
const CLIENT_REQUESTS_MAX = 4096;
/** A client that comes before this node has read its disk waits so long: less than until it takes the link for dead (SILENCE_MAX_MS). */
const START_MS = 4000;
const CONNECT_TIMEOUT_MS = 1500;

export type ClientHandler = (client: string, payload: unknown) => Promise<unknown>;

export function isClient(link: Link): boolean {
  return link.peer.organizations.includes(CLIENT_ORGANIZATION);
}

/** The rules of a client's hello; WIRE_PROTOCOL, WIRE_FOREIGN_CLUSTER, WIRE_NAME. */
function admitClient(link: Link, own: Hello, other: Hello): void {
  const refuse = (code: string, text: string): never => {
    throw new Fault(code, text, 'never');
  };
  if (other.protocol !== PROTOCOL_VERSION)
    refuse('WIRE_PROTOCOL', `client ${other.node} speaks wire protocol ${other.protocol}, not ${PROTOCOL_VERSION}`);
  if (other.clusterId !== own.clusterId)
    refuse(
      'WIRE_FOREIGN_CLUSTER',
      `client ${other.node} asks for cluster ${other.clusterId}, this is ${own.clusterId}`,
    );
  if (other.node !== link.peer.commonName)
    refuse('WIRE_NAME', `the certificate of ${link.peer.address} names '${link.peer.commonName}', not '${other.node}'`);
}

export interface ClientLinks {
  on(method: string, handle: ClientHandler): void;
  adopt(link: Link): void;
  close(): void;
}

export function createClientLinks(options: {
  clock: Clock;
  log: Log;
  hello: Hello;
  /** Whether the certificate with this fingerprint was withdrawn. */
  isWithdrawn?: ((fingerprint: string) => boolean) | undefined;
}): ClientLinks {
  const { clock, log, hello, isWithdrawn } = options;
  const handlers = new Map<string, ClientHandler>();
  const links = new Set<PeerLink>();
  /** Links that came before the first method was opened. */
  const early = new Map<Link, Timer>();

  /** A client that was refused while this node starts would try again and again, and each try is a TLS handshake. */
  function adopt(link: Link): void {
    if (links.size + early.size >= CLIENT_LINKS_MAX) {
      link.close(`${CLIENT_LINKS_MAX} clients are connected already`);
      return;
    }
    if (handlers.size > 0) {
      serve(link);
      return;
    }
    early.set(
      link,
      clock.after(START_MS, () => serveEarly(link)),
    );
  }

  function serveEarly(link: Link): void {
    early.get(link)?.cancel();
    if (early.delete(link)) serve(link);
  }

  function serve(link: Link): void {
    const client = link.peer.commonName;
    const peerLink = createPeerLink({
      link,
      clock,
      log,
      hello,
      admit: (other) => admitClient(link, hello, other),
      onMessage: () => undefined, // Fire and forget is between members; dropped unread.
      onRequest(method, payload) {
        if (isWithdrawn?.(link.peer.fingerprint ?? '') === true) {
          link.close('the certificate of this client was withdrawn');
          return Promise.reject(new Fault('WIRE_REFUSED', `the certificate of ${client} was withdrawn`, 'never'));
        }
        const handle = handlers.get(method);
        if (!handle) {
          const why = `${hello.node} opens no method '${method}' to clients`;
          return Promise.reject(new Fault('WIRE_NO_METHOD', why, handlers.size === 0 ? 'later' : 'never'));
        }
        return handle(client, payload);
      },
      servesMax: CLIENT_REQUESTS_MAX,
      onClose: (_reason, closed) => void links.delete(closed),
    });
    links.add(peerLink);
  }

  return {
    on(method, handle) {
      handlers.set(method, handle);
      // All methods are opened in one turn.
      if (early.size > 0) clock.endOfTurn(() => [...early.keys()].forEach(serveEarly));
    },
    adopt,
    close() {
      for (const timer of early.values()) timer.cancel();
      for (const link of [...links, ...early.keys()]) link.close('stopping');
    },
  };
}

export interface WireClient {
  request(method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  close(): void;
}

/** A client's own end. Faults: NETWORK_*, and what the server says of the hello as a lost link. */
export async function connectClient(options: {
  transport: Transport;
  clock: Clock;
  log: Log;
  identity: LinkIdentity;
  clusterId: string;
  /** The common name of the certificate. */
  name: string;
  incarnation: string;
  address: string;
  /** The node expected there. */
  node: string;
}): Promise<WireClient> {
  const { transport, clock, log, identity, clusterId, name, incarnation } = options;
  const link = await transport.connect({
    address: options.address,
    kind: 'peer',
    identity,
    expectedCommonName: options.node,
    frameBytesMax: FRAME_BYTES_MAX,
    timeoutMs: CONNECT_TIMEOUT_MS,
  });
  const peerLink = createPeerLink({
    link,
    clock,
    log,
    hello: { protocol: PROTOCOL_VERSION, clusterId, node: name, incarnation, version: 'client' },
    admit: () => undefined, // The certificate has named the server already.
    onMessage: () => undefined, // Nodes send no requests to clients.
    onRequest: (method) => Promise.reject(new Fault('WIRE_NO_METHOD', `clients serve nothing, not ${method}`, 'never')),
    onClose: (reason) => log.debug('disconnected', { node: options.node, reason: messageOf(reason) }),
  });
  return {
    request: (method, payload, timeoutMs) => peerLink.request(method, payload, timeoutMs),
    close: () => peerLink.close('done'),
  };
}
