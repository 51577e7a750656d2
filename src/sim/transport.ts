/**
 * The Transport port of simulated nodes, and the controls for injecting network faults: latency, partitions (one-way or
 * two-way) and host crashes.
 * Imports: ports, base.
 * Read next: connection.ts (connections), http.ts (the other port over the same fabric).
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { LinkKind, LinkPeer, LinkTlsCredentials, Transport, TransportLink } from '#src/base/ports/transport.ts';
import type { SimNodeClock, SimWorld } from './clock.ts';
import {
  type LinkLatency,
  type SimAcceptResult,
  type SimNetworkHost,
  SimTcpNetwork,
  type SimTcpSocket,
} from './connection.ts';
import { describeSimCertificate, simKeyMatchesCertificate, verifySimCertificate } from './crypto.ts';
import type { Prng } from './random.ts';

const drainAboveBytes = 1024 * 1024;

export interface SimNetwork {
  readonly fabric: SimTcpNetwork;
  /** Returns the port for a new incarnation of this node. `host` is its non-loopback address. */
  of(name: string, clock: SimNodeClock, host?: string): Transport;
  /** Blocks traffic from `a` to `b`, and also from `b` to `a` unless `oneWay` is set. */
  partition(a: string, b: string, options?: { oneWay?: boolean }): void;
  heal(a: string, b: string): void;
  /** Heals only the direction from `from` to `to`. */
  healWay(from: string, to: string): void;
  healAll(): void;
  /** The names of all hosts that have ever joined the network. */
  names(): string[];
  /** Closes and refuses bulk links to this node, so that it gets no snapshots while small messages still pass. */
  refuseBulk(name: string, refused: boolean): void;
  /** Replaces the next frame that this node receives with these bytes, as a buggy peer might send them. */
  garble(name: string, bytes: Uint8Array): void;
  /** Sets the one tap, which also sees the links that are open already. */
  tapFrames(tap: SimFrameTap): void;
  setQuality(quality: LinkLatency): void;
  crash(name: string, kind: 'power' | 'process'): void;
}

/** Sees the frames of all peer links. Both methods get the same array for one frame. */
export interface SimFrameTap {
  sent(frame: Uint8Array, sender: SimTcpSocket): void;
  /** Returns the frame that the receiver gets. */
  arriving(frame: Uint8Array): Uint8Array;
}

interface Hello {
  kind: LinkKind;
  certificatePem: string;
  privateKeyPem: string;
  serverName: string | undefined;
}

interface Troubles {
  /** Nodes that refuse bulk links. */
  refused: Set<string>;
  accepted: Map<string, SimTcpSocket[]>;
  /** Bytes that replace a node's next frame. */
  garbled: Map<string, Uint8Array>;
  tap?: SimFrameTap;
}

export function createSimNetwork({ world, prng }: { world: SimWorld; prng: Prng }): SimNetwork {
  const fabric = new SimTcpNetwork(world, prng);
  const troubles: Troubles = { refused: new Set(), accepted: new Map(), garbled: new Map() };
  return {
    fabric,
    of: (name, clock, host) => networkOf(fabric, fabric.enter(name, clock, host), troubles),
    refuseBulk(name, refused) {
      if (refused) troubles.refused.add(name);
      else troubles.refused.delete(name);
      if (refused) for (const end of troubles.accepted.get(name) ?? []) end.close('no bulk links now');
    },
    partition(a, b, { oneWay = false } = {}) {
      fabric.cut(a, b);
      if (!oneWay) fabric.cut(b, a);
    },
    heal(a, b) {
      fabric.heal(a, b);
      fabric.heal(b, a);
    },
    healWay: (from, to) => fabric.heal(from, to),
    healAll: () => fabric.healAll(),
    names: () => fabric.names(),
    garble: (name, bytes) => void troubles.garbled.set(name, bytes),
    tapFrames: (tap) => void (troubles.tap = tap),
    setQuality(quality) {
      fabric.quality = quality;
    },
    crash: (name, kind) => fabric.crash(name, kind),
  };
}

function networkOf(fabric: SimTcpNetwork, place: SimNetworkHost, troubles: Troubles): Transport {
  const { refused, accepted: doors } = troubles;
  return {
    listen({ host, port, identity: first, frameBytesMax, accept, sharedPortServers }) {
      const error = fabric.unbindable.get(host);
      if (error !== undefined)
        return Promise.reject(
          new KontikiError('NETWORK_LISTEN', `cannot listen on peer address ${host}:${port}: ${error}`, 'never'),
        );
      let identity = first;
      const accepted = new Set<SimTcpSocket>();
      const isTrusted = ({ certificatePem, privateKeyPem }: Hello, authorityPem: string): boolean =>
        verifySimCertificate(certificatePem, authorityPem, place.clock.wallMs()) &&
        simKeyMatchesCertificate(certificatePem, privateKeyPem);
      const toGuests = async (end: SimTcpSocket, hello: Hello, name: string): Promise<SimAcceptResult> => {
        const own = await sharedPortServers?.identityFor(name);
        if (own === undefined || !isTrusted(hello, own.authorityPem)) return { refused: distrust(`${host}:${port}`) };
        accepted.add(end);
        const peer = peerOf(hello.certificatePem, `${end.remote.name}:0`);
        sharedPortServers?.accept(linkOf(end, peer, { frameBytesMax, troubles, kind: hello.kind }), hello.kind, name);
        return { answer: own.certificatePem };
      };
      const listener = fabric.listen(place, {
        host,
        port,
        accept(end, message) {
          const hello = message as Hello;
          const { kind, certificatePem, serverName } = hello;
          if (sharedPortServers !== undefined && serverName?.endsWith(sharedPortServers.suffix) === true)
            return { later: toGuests(end, hello, serverName) };
          if (!isTrusted(hello, identity.authorityPem)) return { refused: distrust(`${host}:${port}`) };
          if (kind === 'bulk' && refused.has(place.name))
            return {
              refused: new KontikiError('NETWORK_UNREACHABLE', `${host}:${port} takes no bulk links now`, 'later'),
            };
          for (const old of accepted) if (!place.ends.has(old)) accepted.delete(old);
          accepted.add(end);
          if (kind === 'bulk')
            doors.set(
              place.name,
              [...(doors.get(place.name) ?? []), end].filter((one) => one.place.ends.has(one)),
            );
          accept(linkOf(end, peerOf(certificatePem, `${end.remote.name}:0`), { frameBytesMax, troubles, kind }), kind);
          return { answer: identity.certificatePem };
        },
      });
      if (listener) {
        const close = (): Promise<void> => {
          listener.close();
          for (const end of accepted) end.close('the listener was closed');
          return Promise.resolve();
        };
        const renew = (next: LinkTlsCredentials): void => void (identity = next);
        return Promise.resolve({ port: listener.port, renew, close });
      }
      const message = `peer address ${host}:${port} is in use by another process; stop it, or change peer.port`;
      return Promise.reject(new KontikiError('NETWORK_ADDRESS_IN_USE', message, 'never'));
    },
    async connect({ address, kind, identity, expectedCommonName, serverName, frameBytesMax, timeoutMs }) {
      const at = address.lastIndexOf(':');
      const { certificatePem, privateKeyPem } = identity;
      const hello: Hello = { kind, certificatePem, privateKeyPem, serverName };
      const call = { host: address.slice(0, at), port: Number(address.slice(at + 1)), hello, timeoutMs };
      const { end, answer } = await fabric.connect(place, call).catch((error: unknown) => {
        throw connectError(address, error);
      });
      const peer = peerOf(answer as string, address);
      const trusted = verifySimCertificate(answer as string, identity.authorityPem, place.clock.wallMs());
      if (trusted && (expectedCommonName === undefined || peer.commonName === expectedCommonName))
        return linkOf(end, peer, { frameBytesMax, troubles, kind });
      end.close('not trusted');
      if (!trusted) throw distrust(address);
      throw new KontikiError(
        'NETWORK_CERTIFICATE',
        `${address} is node '${peer.commonName}', not '${expectedCommonName}'`,
        'later',
      );
    },
  };
}

function peerOf(certificatePem: string, address: string): LinkPeer {
  const { commonName, organizations, fingerprint } = describeSimCertificate(certificatePem);
  return { commonName, organizations: [...organizations], fingerprint, address };
}

function distrust(address: string): KontikiError {
  return new KontikiError(
    'NETWORK_CERTIFICATE',
    `${address} and this node do not trust each other's certificates`,
    'later',
  );
}

function connectError(address: string, error: unknown): KontikiError {
  if (isKontikiError(error, 'FABRIC_TIMEOUT'))
    return new KontikiError('NETWORK_TIMEOUT', `${address} did not answer in time`, 'later', error);
  if (isKontikiError(error, 'FABRIC_REFUSED'))
    return new KontikiError('NETWORK_UNREACHABLE', `${address}: ${error.message}`, 'later', error);
  return error as KontikiError;
}

function linkOf(
  end: SimTcpSocket,
  peer: LinkPeer,
  { frameBytesMax, troubles, kind }: { frameBytesMax: number; troubles: Troubles; kind: LinkKind },
): TransportLink {
  const { garbled } = troubles;
  let drain: (() => void) | undefined;
  let wasFull = false;
  let handleFrame: ((frame: Uint8Array) => void) | undefined;
  end.onTaken(() => {
    if (!wasFull || end.bufferedBytes() > 0) return;
    wasFull = false;
    drain?.();
  });
  return {
    peer,
    send(frame) {
      // Copy the frame, because the sender may reuse its buffer and the receiver's is overwritten after the call. A
      // Buffer's `slice` would not copy.
      const copy = new Uint8Array(frame);
      end.send(copy, frame.length);
      if (kind === 'peer') troubles.tap?.sent(copy, end);
      if (end.bufferedBytes() > drainAboveBytes) wasFull = true;
    },
    bufferedBytes: () => end.bufferedBytes(),
    onFrame(handle) {
      handleFrame = handle;
      end.onItem((item) => {
        const arrived = troubles.tap?.arriving(item as Uint8Array) ?? (item as Uint8Array);
        const frame = garbled.get(end.place.name) ?? arrived;
        garbled.delete(end.place.name);
        if (frame.length > frameBytesMax) {
          end.close(`a frame of ${frame.length} bytes is over ${frameBytesMax}`);
          return;
        }
        handleFrame?.(frame);
        // The frame is valid only during the call. Overwriting it exposes code that keeps a view.
        frame.fill(0xdd);
      });
    },
    onClose: (handle) => end.onClose(handle),
    onDrain(handle) {
      drain = handle;
    },
    close: (reason) => end.close(reason.slice(0, 120)),
  };
}
