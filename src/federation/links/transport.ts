/**
 * The Transport between clusters. It resolves a member's name to whichever of that cluster's nodes responds. A cluster
 * behind NAT cannot be dialled, so it dials out itself; when a stream to it is needed, it is asked to dial back.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { LinkKind, LinkListener, Transport, TransportLink } from '#src/base/ports/transport.ts';
import { WIRE_FRAME_BYTES_MAX } from '#src/consensus/wire/frames.ts';
import type { PeerCluster } from '../own-records.ts';
import type { FederationLinkCredentials } from './credentials.ts';
import {
  type FederationSniName,
  formatFederationSniName,
  RELAY_CERTIFICATE_REFUSAL,
  RELAY_COMMON_NAME,
} from './names.ts';

/** The handshake timeout for a remote cluster. */
const CONNECT_MS = 5000;
/**
 * The delay after which the cluster with the higher name dials too, if there is still no link. Normally only the
 * cluster with the lower name dials.
 */
const YIELD_MS = 1000;
/** The timeout for a cluster that was asked to dial back. */
const DIAL_BACK_MS = 15_000;

interface WideTransportOptions {
  transport: Transport;
  clock: Clock;
  self: string;
  federationId: string;
  credentials: FederationLinkCredentials;
  other: (member: string) => PeerCluster | undefined;
  /** Asks `member` to dial back, sending the request over a link that `member` has opened. */
  askBack: (member: string, back: number) => Promise<void>;
}

type Accept = (link: TransportLink, kind: LinkKind) => void;

export class InterClusterTransport implements Transport {
  readonly #options: WideTransportOptions;
  #accept: Accept | undefined;
  /** The monotonic time in ms at which a link from each member was last accepted. */
  readonly #acceptedMs = new Map<string, number>();
  readonly #awaited = new Map<number, { member: string; resolve: (link: TransportLink) => void; timer: Timer }>();
  #lastDialBack = 0;

  constructor(options: WideTransportOptions) {
    this.#options = options;
  }

  /** Opens no port of its own, because links arrive at the node's peer port; see `take`. */
  listen({ accept }: { accept: Accept }): Promise<LinkListener> {
    this.#accept = accept;
    const close = (): Promise<void> => {
      this.#accept = undefined;
      for (const { timer } of this.#awaited.values()) timer.cancel();
      this.#awaited.clear();
      return Promise.resolve();
    };
    // Certificate renewal does nothing, because the federation member gets new certificates at each start.
    return Promise.resolve({ port: 0, renew: () => undefined, close });
  }

  /**
   * Accepts a link that another cluster has dialled. Its certificate has been verified against the member in its server
   * name.
   */
  take(link: TransportLink, kind: LinkKind, { member, back }: FederationSniName): void {
    const named = linkOf(link, member);
    if (this.#accept === undefined) {
      link.close('this node does not lead its cluster');
      return;
    }
    if (back === undefined) {
      if (kind === 'peer') this.#acceptedMs.set(member, this.#options.clock.monotonicMs());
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

  /** Dials back a cluster that needs a stream to this cluster but cannot reach it. */
  async dialBack(member: string, back: number): Promise<void> {
    this.#accept?.(await this.#dial(member, { kind: 'bulk', back }), 'bulk');
  }

  async connect(options: Parameters<Transport['connect']>[0]): Promise<TransportLink> {
    const { kind, expectedCommonName: member = '' } = options;
    if (kind === 'peer') await this.#yield(member);
    try {
      return await this.#dial(member, { kind });
    } catch (error) {
      if (kind === 'peer') throw error;
      return await this.#askToDial(member);
    }
  }

  /**
   * Delays dialling if the other cluster has the lower name, because two links opened at the same time would close each
   * other.
   */
  async #yield(member: string): Promise<void> {
    const { clock, self } = this.#options;
    if (self < member) return;
    const sinceMs = clock.monotonicMs();
    await pause(clock, YIELD_MS);
    if ((this.#acceptedMs.get(member) ?? -Infinity) >= sinceMs)
      throw new KontikiError('NETWORK_UNREACHABLE', `${member} has dialed meanwhile`, 'later');
  }

  async #dial(member: string, { kind, back }: { kind: LinkKind; back?: number }): Promise<TransportLink> {
    const { transport, self, federationId, credentials, other } = this.#options;
    const known = other(member);
    if (known === undefined || known.isRemoved === true)
      throw new KontikiError('NETWORK_UNREACHABLE', `the federation has no member ${member}`, 'later');
    const errors: string[] = [];
    for (const address of known.addresses) {
      try {
        const link = await transport.connect({
          address,
          kind,
          identity: { ...credentials, authorityPem: known.certificatePem },
          serverName: formatFederationSniName({ member: self, federationId, back }),
          frameBytesMax: WIRE_FRAME_BYTES_MAX,
          timeoutMs: CONNECT_MS,
        });
        if (link.peer.commonName !== RELAY_COMMON_NAME) return linkOf(link, member);
        link.close(RELAY_CERTIFICATE_REFUSAL);
        errors.push(RELAY_CERTIFICATE_REFUSAL);
      } catch (error) {
        errors.push(errorMessageOf(error));
      }
    }
    const why = errors.length === 0 ? 'it has reported no address' : errors.join('; ');
    throw new KontikiError('NETWORK_UNREACHABLE', `cluster ${known.cluster} was not reached: ${why}`, 'later');
  }

  #askToDial(member: string): Promise<TransportLink> {
    const { clock, askBack } = this.#options;
    const back = (this.#lastDialBack += 1);
    return new Promise((resolve, reject) => {
      const fail = (why: string): void => {
        if (this.#awaited.delete(back))
          reject(new KontikiError('NETWORK_UNREACHABLE', `${member} cannot be dialed, and ${why}`, 'later'));
      };
      const timer = clock.after(DIAL_BACK_MS, () => fail('did not dial when it was asked to'));
      this.#awaited.set(back, { member, resolve, timer });
      askBack(member, back).catch((error: unknown) => {
        timer.cancel();
        fail(`could not be asked to dial: ${errorMessageOf(error)}`);
      });
    });
  }
}

/**
 * Labels a link with its member's name, which the pinned certificate has authenticated. The names inside certificates
 * do not say which member it is.
 */
function linkOf(link: TransportLink, member: string): TransportLink {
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
