/**
 * Requests between servers that get past injected faults. Without them nobody could end a partition early, or ask the
 * node that is cut off. They use links of their own on the peer port, which are open only while they are used.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { ReplicaStatus } from '#src/consensus/replica/members/status.ts';
import { admitPeer } from '#src/consensus/wire/admission.ts';
import { isAgentLink } from '#src/consensus/wire/agent-links.ts';
import { WIRE_PROTOCOL_VERSION } from '#src/consensus/wire/frames.ts';
import { createPeerLink, type PeerLink } from '#src/consensus/wire/peer-link.ts';

const IDLE_MS = 10_000;
const CONNECT_MS = 10_000;

export type SideChannel = Pick<Peers, 'self' | 'request' | 'onRequest'> & {
  /** Closes the links, so that each has to show its certificate again. */
  closeLinks?(): void;
};

interface SideChannelHost {
  ports: Pick<Ports, 'clock' | 'log' | 'nodeFaults'>;
  peers: Peers;
  clusterId: string;
  members: () => Pick<ReplicaStatus, 'voters' | 'learners'>;
}

export function createSideChannel({ ports, peers, clusterId, members }: SideChannelHost): SideChannel {
  const { clock, log, nodeFaults } = ports;
  if (nodeFaults === undefined) return peers;
  const hello = { protocol: WIRE_PROTOCOL_VERSION, clusterId, node: peers.self, incarnation: 'side', version: 'side' };
  const handlers = new Map<string, Parameters<Peers['onRequest']>[1]>();
  const links = new Set<PeerLink>();
  const dialed = new Map<string, { link: Promise<PeerLink>; users: number; idle?: Timer }>();

  function adopt(link: TransportLink, onDialedClose?: () => void): PeerLink {
    const from = link.peer.commonName;
    // Agents and removed members have certificates of the same authority.
    const checkAdmission = (): string | undefined =>
      !isAgentLink(link) && findCurrentMember(members(), from) === from
        ? undefined
        : `${from} is no server of this cluster`;
    const adopted = createPeerLink({
      link,
      clock,
      log,
      hello,
      admit: (other) => admitPeer(link, other, { own: hello, checkAdmission, isDialed: onDialedClose !== undefined }),
      onMessage: () => undefined,
      async onRequest(method, payload) {
        const handle = checkAdmission() === undefined ? handlers.get(method) : undefined;
        if (handle === undefined)
          throw new KontikiError('WIRE_NO_METHOD', `${peers.self} does not serve ${method} now`, 'later');
        return await handle(from, payload);
      },
      onClose(_reason, closed) {
        // A link may close while it is being created.
        clock.soon(() => links.delete(closed));
        onDialedClose?.();
      },
    });
    links.add(adopted);
    return adopted;
  }
  nodeFaults.sideLinks.onAccept((link) => void adopt(link));

  return {
    self: peers.self,
    closeLinks: () => links.forEach((link) => link.close('the trust roots were replaced')),
    onRequest(method, handle) {
      handlers.set(method, handle);
      peers.onRequest(method, handle);
    },
    async request(node, method, payload, { timeoutMs }) {
      const member = findCurrentMember(members(), node);
      const address = peers.states().find(({ name }) => name === member)?.address;
      if (member === undefined || member === peers.self || !address)
        return await peers.request(node, method, payload, { timeoutMs });
      if (!dialed.has(member)) {
        const forget = (): void => void dialed.delete(member);
        const opening = nodeFaults.sideLinks.connect({ address, member, timeoutMs: Math.min(timeoutMs, CONNECT_MS) });
        opening.catch(forget);
        dialed.set(member, { link: opening.then((link) => adopt(link, forget)), users: 0 });
      }
      const entry = dialed.get(member)!;
      const link = await entry.link.catch((error: unknown) => {
        if (!isKontikiError(error, 'NETWORK_UNREACHABLE')) throw error;
      });
      // A node of 0.8.0 takes no side links.
      if (link === undefined) return await peers.request(node, method, payload, { timeoutMs });
      entry.idle?.cancel();
      entry.users += 1;
      return await link.request(method, payload, timeoutMs).finally(() => {
        entry.users -= 1;
        if (entry.users === 0) entry.idle = clock.after(IDLE_MS, () => link.close('not used'));
      });
    },
  };
}
