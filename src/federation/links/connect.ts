/** The wire between clusters: of one opening of a member, to all other members. */
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer, Log, Random } from '#src/base/ports/clock.ts';
import type { Link, LinkKind, Transport, LinkListener, LinkIdentity, ByteStream } from '#src/base/ports/transport.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { addressOf } from '../member.ts';
import type { Others, Other, Bond } from '../own-records.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { FRAME_BYTES_MAX } from '#src/consensus/wire/frames.ts';
import { hex, unhex } from '#src/cluster/join.ts';
import type { Authority, Crypto } from '#src/base/ports/crypto.ts';
import { encodeLengthFrame, LengthFrameReader } from '#src/base/length-frames.ts';

const BACK = 'federation.dial';
const BACK_TIMEOUT_MS = 10_000;
/** The reason of a refusal begins so when it is final. */
const REMOVED = 'removed from the federation:';

export interface ConnectOptions {
  ports: { clock: Clock; random: Random; log: Log; transport: Transport };
  bond: Bond;
  /** Of two processes of one member the one with the higher number counts. */
  term: number;
  credentials: LinkCredentials;
  others: () => Others;
  release: string;
  /** Another cluster says that this one was removed. */
  onRemoved: (why: string) => void;
}

export interface ClusterLinks {
  peers: Wire;
  /** A link that another cluster has dialed. */
  take(link: Link, kind: LinkKind, name: LinkName): void;
  close(): Promise<void>;
}

export async function connectClusters(options: ConnectOptions): Promise<ClusterLinks> {
  const { ports, bond, term, credentials, others, release, onRemoved } = options;
  const { clock, random } = ports;
  const transport = new WideTransport({
    transport: ports.transport,
    clock,
    self: bond.member,
    federationId: bond.federationId,
    credentials,
    other: (member) => others()[member],
    askBack: async (member, back) => void (await wire.request(member, BACK, back, { timeoutMs: BACK_TIMEOUT_MS })),
  });
  const wire: Wire = await createWire({
    transport,
    clock,
    random,
    log: ports.log.scope('federation'),
    self: bond.member,
    clusterId: bond.federationId,
    incarnation: random.uuid(),
    version: release,
    boots: term,
    areGroups: true,
    refusal: (member) => (others()[member]?.isRemoved === true ? `${REMOVED} ${member}` : undefined),
    identity: { ...credentials, authorityPem: '' },
    listen: { host: '', port: 0 },
  });
  wire.onRequest(BACK, async (from, back) => {
    if (typeof back === 'number') await transport.dialBack(from, back);
    return null;
  });
  wire.onDisconnect((member, reason) => {
    if (reason.includes(REMOVED))
      onRemoved(`${others()[member]?.cluster ?? member} says that this cluster was removed`);
  });
  // Each side dials, since one may be behind address translation.
  wire.reachOut(true);
  for (const [member, { isRemoved }] of Object.entries(others()))
    if (isRemoved !== true) wire.setAddress(member, addressOf(member));
  return { peers: wire, take: (...link) => transport.take(...link), close: () => wire.close() };
}

/** A far cluster has this long for the handshake. */
const CONNECT_MS = 5000;
/** Of two clusters the one with the lower name dials. The other does so, too, if no link has come after this. */
const YIELD_MS = 1000;
/** A cluster that was asked to dial has this long. */
const BACK_MS = 15_000;

interface WideTransportOptions {
  transport: Transport;
  clock: Clock;
  self: string;
  federationId: string;
  credentials: LinkCredentials;
  other: (member: string) => Other | undefined;
  /** Asks this member to dial, over a link that it has made. */
  askBack: (member: string, back: number) => Promise<void>;
}

type Accept = (link: Link, kind: LinkKind) => void;

/**
 * The Transport of the wire between clusters. It finds a cluster by the member's name: at one of its nodes, whichever answers. A cluster
 * that cannot be dialed, behind address translation, dials itself; when a stream to it is needed, it is asked to dial for that.
 */
class WideTransport implements Transport {
  readonly #options: WideTransportOptions;
  #accept: Accept | undefined;
  /** When each member was last let in, monotonic ms. */
  readonly #came = new Map<string, number>();
  readonly #awaited = new Map<number, { member: string; resolve: (link: Link) => void; timer: Timer }>();
  #lastBack = 0;

  constructor(options: WideTransportOptions) {
    this.#options = options;
  }

  /** Links come from the node's door, see `take`. */
  listen({ accept }: { accept: Accept }): Promise<LinkListener> {
    this.#accept = accept;
    const close = (): Promise<void> => {
      this.#accept = undefined;
      for (const { timer } of this.#awaited.values()) timer.cancel();
      this.#awaited.clear();
      return Promise.resolve();
    };
    // Each opening of the member has new certificates.
    return Promise.resolve({ port: 0, renew: () => undefined, close });
  }

  /** A link that another cluster has dialed; its certificate is that of the member in its name. */
  take(link: Link, kind: LinkKind, { member, back }: LinkName): void {
    const named = linkOf(link, member);
    if (this.#accept === undefined) {
      link.close('this node does not speak for its cluster');
      return;
    }
    if (back === undefined) {
      if (kind === 'peer') this.#came.set(member, this.#options.clock.monotonicMs());
      this.#accept(named, kind);
      return;
    }
    const awaited = this.#awaited.get(back);
    if (awaited?.member !== member) {
      link.close('nobody waits for this link');
      return;
    }
    this.#awaited.delete(back);
    awaited.timer.cancel();
    awaited.resolve(named);
  }

  /** Another cluster needs a stream to this one, and cannot dial it. */
  async dialBack(member: string, back: number): Promise<void> {
    this.#accept?.(await this.#dial(member, { kind: 'bulk', back }), 'bulk');
  }

  async connect(options: Parameters<Transport['connect']>[0]): Promise<Link> {
    const { kind, expectedCommonName: member = '' } = options;
    if (kind === 'peer') await this.#yield(member);
    try {
      return await this.#dial(member, { kind });
    } catch (error) {
      if (kind === 'peer') throw error;
      return await this.#askToDial(member);
    }
  }

  /** Two links made at the same time would end each other. */
  async #yield(member: string): Promise<void> {
    const { clock, self } = this.#options;
    if (self < member) return;
    const sinceMs = clock.monotonicMs();
    await pause(clock, YIELD_MS);
    if ((this.#came.get(member) ?? -Infinity) >= sinceMs)
      throw new Fault('NETWORK_UNREACHABLE', `${member} has dialed meanwhile`, 'later');
  }

  async #dial(member: string, { kind, back }: { kind: LinkKind; back?: number }): Promise<Link> {
    const { transport, self, federationId, credentials, other } = this.#options;
    const known = other(member);
    if (known === undefined || known.isRemoved === true)
      throw new Fault('NETWORK_UNREACHABLE', `the federation has no member ${member}`, 'later');
    const troubles: string[] = [];
    for (const address of known.addresses) {
      try {
        const link = await transport.connect({
          address,
          kind,
          identity: { ...credentials, authorityPem: known.certificatePem },
          serverName: formatLinkName({ member: self, federationId, back }),
          frameBytesMax: FRAME_BYTES_MAX,
          timeoutMs: CONNECT_MS,
        });
        return linkOf(link, member);
      } catch (error) {
        troubles.push(messageOf(error));
      }
    }
    const why = troubles.length === 0 ? 'it has told no address' : troubles.join('; ');
    throw new Fault('NETWORK_UNREACHABLE', `cluster ${known.cluster} was not reached: ${why}`, 'later');
  }

  #askToDial(member: string): Promise<Link> {
    const { clock, askBack } = this.#options;
    const back = (this.#lastBack += 1);
    return new Promise((resolve, reject) => {
      const fail = (why: string): void => {
        if (this.#awaited.delete(back))
          reject(new Fault('NETWORK_UNREACHABLE', `${member} cannot be dialed, and ${why}`, 'later'));
      };
      const timer = clock.after(BACK_MS, () => fail('did not dial when it was asked to'));
      this.#awaited.set(back, { member, resolve, timer });
      askBack(member, back).catch((error: unknown) => {
        timer.cancel();
        fail(`could not be asked to dial: ${messageOf(error)}`);
      });
    });
  }
}

/** The pinned certificate has proved the member's name. The names in certificates say nothing here. */
function linkOf(link: Link, member: string): Link {
  return {
    peer: { commonName: member, organizations: [], address: link.peer.address },
    send: (frame) => link.send(frame),
    bufferedBytes: () => link.bufferedBytes(),
    onFrame: (handle) => link.onFrame(handle),
    onClose: (handle) => link.onClose(handle),
    onDrain: (handle) => link.onDrain(handle),
    close: (reason) => link.close(reason),
  };
}

/**
 * The names that a link between clusters asks for (SNI). The name says who dials, so that the other side can ask for the certificate that
 * it has pinned for exactly this member:
 *
 *   MEMBER.FEDERATION.kontiki-federation             a link that this member has dialed
 *   back-NUMBER.MEMBER.FEDERATION.kontiki-federation one that was asked for, because the other side cannot dial this member
 */
export const SUFFIX = '.kontiki-federation';
/** The stream, from node to node of one cluster, of a link that came in at another node than the leader. */
export const RELAY = 'federation.link';
const NAME =
  /^(?:back-(\d{1,15})\.)?([a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?(?:\.[1-9]\d{0,8})?)\.([0-9a-f-]{36})\.kontiki-federation$/;

export interface LinkName {
  member: string;
  federationId: string;
  /** The number of the request that this link answers. */
  back?: number | undefined;
}

export function formatLinkName({ member, federationId, back }: LinkName): string {
  return `${back === undefined ? '' : `back-${back}.`}${member}.${federationId}${SUFFIX}`;
}

export function parseLinkName(name: string): LinkName | undefined {
  const [, back, member, federationId] = NAME.exec(name) ?? [];
  if (member === undefined || federationId === undefined) return undefined;
  return { member, federationId, ...(back === undefined ? {} : { back: Number(back) }) };
}

// The certificates of this node for links to other clusters: issued by the cluster's authority, which the others have pinned.

/** Of the sealed private key. */
export const CONTEXT = 'kontiki federation v1';
const DAYS = 3650;

export interface SealedAuthority {
  certificatePem: string;
  sealedAuthority: string;
}

/** A new authority for the links of a cluster. `clusterKey`: hex; it opens the private key, as that of the other roots. */
export async function createLinkAuthority(crypto: Crypto, clusterKey: string): Promise<SealedAuthority> {
  const authority = await crypto.createAuthority({ commonName: 'kontiki-federation-ca', validityDays: DAYS });
  const text = new TextEncoder().encode(JSON.stringify(authority));
  const sealed = await crypto.seal(unhex(clusterKey), text, CONTEXT);
  return { certificatePem: authority.certificatePem, sealedAuthority: hex(sealed) };
}

export type LinkCredentials = Omit<LinkIdentity, 'authorityPem'>;

/** A certificate for this process, with a key that is never stored. Of several keys one fits. Faults: SEAL_BROKEN. */
export async function issueLinkCredentials(
  crypto: Crypto,
  clusterKeys: string | readonly string[],
  { sealedAuthority }: Pick<SealedAuthority, 'sealedAuthority'>,
): Promise<LinkCredentials> {
  const authority = await openLinkAuthority(crypto, clusterKeys, { sealedAuthority });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName: 'kontiki-federation',
    usages: ['server', 'client'],
    validityDays: DAYS,
  });
  return { certificatePem, privateKeyPem };
}

/** Of several keys one fits. Faults: SEAL_BROKEN. */
export async function openLinkAuthority(
  crypto: Crypto,
  clusterKeys: string | readonly string[],
  { sealedAuthority }: Pick<SealedAuthority, 'sealedAuthority'>,
): Promise<Authority> {
  const text = await openWithAny(crypto, [clusterKeys].flat(), unhex(sealedAuthority));
  return JSON.parse(new TextDecoder().decode(text)) as Authority;
}

async function openWithAny(crypto: Crypto, keys: readonly string[], sealed: Uint8Array): Promise<Uint8Array> {
  const [key = '', ...others] = keys;
  try {
    return await crypto.open(unhex(key), sealed, CONTEXT);
  } catch (error) {
    if (others.length === 0) throw error;
    return await openWithAny(crypto, others, sealed);
  }
}

// A link of another cluster that came in at a node which does not lead: its frames go through a stream to the leader.

/** Frames that the other end does not take. Consensus sends again, and streams have windows of their own. */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
const DRAIN_ABOVE_BYTES = 1024 * 1024;

/** The first message of the stream. */
export interface RelayHeader {
  kind: LinkKind;
  serverName: string;
  /** The dialing side's HOST:PORT, as the first node sees it. */
  address: string;
}

/** Carries the frames both ways until one side closes. */
export function relay(link: Link, stream: ByteStream): void {
  const onward = linkOver(stream, link.peer.address);
  link.onFrame((frame) => onward.send(frame));
  onward.onFrame((frame) => link.send(frame));
  link.onClose((reason) => onward.close(reason));
  onward.onClose((reason) => link.close(reason));
}

/** The stream as a link. */
export function linkOver(stream: ByteStream, address: string): Link {
  const reader = new LengthFrameReader(FRAME_BYTES_MAX);
  let handleFrame: ((frame: Uint8Array) => void) | undefined;
  let handleClose: ((reason: string) => void) | undefined;
  let handleDrain: (() => void) | undefined;
  let closedWith: string | undefined;
  let waiting = 0;
  let wasFull = false;
  let writing: Promise<void> = Promise.resolve();

  function end(reason: string): void {
    if (closedWith !== undefined) return;
    closedWith = reason;
    stream.cancel(reason);
    handleClose?.(reason);
  }
  async function read(): Promise<void> {
    try {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
        for (const frame of reader.push(chunk)) handleFrame?.(frame);
      end('the other side has ended the link');
    } catch (error) {
      end(messageOf(error));
    }
  }
  async function write(frame: Uint8Array): Promise<void> {
    await stream.write(frame);
    waiting -= frame.length;
    if (!wasFull || waiting > 0) return;
    wasFull = false;
    handleDrain?.();
  }

  return {
    peer: { commonName: '', organizations: [], address },
    send(frame) {
      if (closedWith !== undefined) return;
      const bytes = encodeLengthFrame(frame);
      waiting += bytes.length;
      wasFull ||= waiting > DRAIN_ABOVE_BYTES;
      if (waiting > WAITING_BYTES_MAX) end('the other side takes no more');
      else writing = writing.then(() => write(bytes)).catch((error: unknown) => end(messageOf(error)));
    },
    bufferedBytes: () => waiting,
    onFrame(handle) {
      const isFirst = handleFrame === undefined;
      handleFrame = handle;
      if (isFirst) void read();
    },
    onClose(handle) {
      handleClose = handle;
      if (closedWith !== undefined) handle(closedWith);
    },
    onDrain(handle) {
      handleDrain = handle;
    },
    close: end,
  };
}
