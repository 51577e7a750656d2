/** The links from a running member to all other members of the federation. */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { LinkKind, Transport, TransportLink } from '#src/base/ports/transport.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { placeholderMemberAddress } from '../member.ts';
import type { FederationMembership, PeerClusters } from '../own-records.ts';
import type { FederationLinkCredentials } from './credentials.ts';
import type { FederationSniName } from './names.ts';
import { InterClusterTransport } from './transport.ts';

const BACK = 'federation.dial';
const BACK_TIMEOUT_MS = 10_000;

export interface InterClusterLinkOptions {
  ports: { clock: Clock; random: Random; log: Log; transport: Transport };
  membership: FederationMembership;
  /** The term of this process. If a member has two processes, the one with the higher term wins. */
  term: number;
  credentials: FederationLinkCredentials;
  others: () => PeerClusters;
  release: string;
  /** Called when another cluster reports that this one was removed. */
  onRemoved: (why: string) => void;
}

export interface InterClusterLinks {
  peers: Wire;
  /** Accepts a link that another cluster has dialled. */
  take(link: TransportLink, kind: LinkKind, name: FederationSniName): void;
  close(): Promise<void>;
}

export async function connectClusters(options: InterClusterLinkOptions): Promise<InterClusterLinks> {
  const { ports, membership, term, credentials, others, release, onRemoved } = options;
  const { clock, random } = ports;
  const transport = new InterClusterTransport({
    transport: ports.transport,
    clock,
    self: membership.member,
    federationId: membership.federationId,
    credentials,
    other: (member) => others()[member],
    askBack: async (member, back) => void (await wire.request(member, BACK, back, { timeoutMs: BACK_TIMEOUT_MS })),
  });
  const wire: Wire = await createWire({
    transport,
    clock,
    random,
    log: ports.log.scope('federation'),
    self: membership.member,
    clusterId: membership.federationId,
    incarnation: random.uuid(),
    version: release,
    boots: term,
    areGroups: true,
    checkAdmission: (member) =>
      others()[member]?.isRemoved === true ? `${FIXED_TEXTS.clusterRemoved} ${member}` : undefined,
    identity: { ...credentials, authorityPem: '' },
    listen: { host: '', port: 0 },
  });
  wire.onRequest(BACK, async (from, back) => {
    if (typeof back === 'number') await transport.dialBack(from, back);
    return null;
  });
  wire.onDisconnect((member, reason) => {
    if (reason.includes(FIXED_TEXTS.clusterRemoved))
      onRemoved(`${others()[member]?.cluster ?? member} says that this cluster was removed`);
  });
  // Both clusters dial each other, since either may be behind NAT.
  wire.reachOut(true);
  for (const [member, { isRemoved }] of Object.entries(others()))
    if (isRemoved !== true) wire.setAddress(member, placeholderMemberAddress(member));
  return { peers: wire, take: (...link) => transport.take(...link), close: () => wire.close() };
}
