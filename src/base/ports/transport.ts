/**
 * Mutually authenticated message links between nodes. A frame is delivered whole, in
 * order, at most once, or the link closes. Real: ws over TLS; simulated: sim/transport.ts.
 */

export interface LinkIdentity {
  certificatePem: string;
  privateKeyPem: string;
  /** The only authorities whose certificates are accepted: one after the other in PEM. */
  authorityPem: string;
}

export interface LinkPeer {
  /** The common name of the verified certificate. */
  commonName: string;
  organizations: string[];
  /** Lower-case hex SHA-256 of the certificate's DER form. */
  fingerprint?: string;
  /** host:port as seen from here. */
  address: string;
}

export interface Link {
  readonly peer: LinkPeer;
  /**
   * Queues a copy of one frame: its bytes may change after the call. The call never blocks and never throws; on a closed link it
   * does nothing.
   */
  send(frame: Uint8Array): void;
  /** Bytes queued here and not yet handed to the kernel; for back-pressure. */
  bufferedBytes(): number;
  /** The bytes are valid only during the call unless copied. There is one handler; frames wait until it is set. */
  onFrame(handle: (frame: Uint8Array) => void): void;
  /** Called once; `reason` is human-readable. */
  onClose(handle: (reason: string) => void): void;
  /** Called each time the buffer has drained after `bufferedBytes` exceeded 1 MiB. */
  onDrain(handle: () => void): void;
  close(reason: string): void;
}

export interface LinkListener {
  readonly port: number;
  /** Shows and checks other certificates from the next link on; open links continue. */
  renew(identity: LinkIdentity): void;
  close(): Promise<void>;
}

/** `peer`: small messages; `bulk`: streams (snapshots, logs, exec). */
export type LinkKind = 'peer' | 'bulk';

/** Links of others at the same port: they ask for a server by a name of its own (SNI), which has other certificates. */
export interface Guests {
  /** All names of such servers end with this. */
  readonly suffix: string;
  /** The identity of that server, and the authority of its clients. Undefined if there is no such server, and the link is refused. */
  identityFor(serverName: string): Promise<LinkIdentity | undefined>;
  accept(link: Link, kind: LinkKind, serverName: string): void;
}

export interface Transport {
  /** Faults: NETWORK_ADDRESS_IN_USE and NETWORK_LISTEN name the address. */
  listen(options: {
    host: string;
    port: number;
    identity: LinkIdentity;
    frameBytesMax: number;
    accept: (link: Link, kind: LinkKind) => void;
    guests?: Guests | undefined;
  }): Promise<LinkListener>;
  /** Faults: NETWORK_UNREACHABLE, NETWORK_TIMEOUT, NETWORK_CERTIFICATE. */
  connect(options: {
    address: string;
    kind: LinkKind;
    identity: LinkIdentity;
    /** Refuse a server whose certificate carries another common name. */
    expectedCommonName?: string;
    /** Asks for the guests' server of this name. */
    serverName?: string;
    frameBytesMax: number;
    timeoutMs: number;
  }): Promise<Link>;
}

/** What the real driver can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const TRANSPORT_FAILURES = [
  'listen NETWORK_ADDRESS_IN_USE',
  'listen NETWORK_LISTEN',
  'connect NETWORK_UNREACHABLE',
  'connect NETWORK_TIMEOUT',
  'connect NETWORK_CERTIFICATE',
] as const;
