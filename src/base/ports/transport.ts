/**
 * The port for mutually authenticated message links between nodes. Each frame is delivered intact, in order and at most
 * once, or else the link closes. Real driver: WebSocket over TLS; simulated: sim/transport.ts.
 */

export interface LinkTlsCredentials {
  certificatePem: string;
  privateKeyPem: string;
  /** The concatenated PEM certificates of the only certificate authorities that are trusted. */
  authorityPem: string;
}

export interface LinkPeer {
  /** The common name of the verified certificate. */
  commonName: string;
  organizations: string[];
  /** Lower-case hex SHA-256 of the certificate's DER form. */
  fingerprint?: string;
  /** The peer's host:port as seen by this node. */
  address: string;
}

export interface TransportLink {
  readonly peer: LinkPeer;
  /**
   * Queues a copy of one frame: its bytes may change after the call. The call never blocks and never throws; on a closed link it
   * does nothing.
   */
  send(frame: Uint8Array): void;
  /** Bytes queued here and not yet handed to the kernel; for back-pressure. */
  bufferedBytes(): number;
  /**
   * Sets the single frame handler; frames are queued until it is set. A frame's bytes are valid only during the call,
   * so the handler must copy what it keeps.
   */
  onFrame(handle: (frame: Uint8Array) => void): void;
  /** Sets the handler that is called once when the link closes; `reason` is human-readable. */
  onClose(handle: (reason: string) => void): void;
  /** Called each time the buffer has drained after `bufferedBytes` exceeded 1 MiB. */
  onDrain(handle: () => void): void;
  close(reason: string): void;
}

export interface LinkListener {
  readonly port: number;
  /** Replaces the certificates that are presented and trusted on new links. Open links are not affected. */
  renew(identity: LinkTlsCredentials): void;
  close(): Promise<void>;
}

/** `peer`: small messages; `bulk`: streams (snapshots, logs, exec). */
export type LinkKind = 'peer' | 'bulk';

/**
 * Additional servers that share the listener's port. A client selects one by its TLS server name (SNI), and each has
 * its own certificates.
 */
export interface SharedPortServers {
  /** The suffix of the TLS server names of all these additional servers. */
  readonly suffix: string;
  /**
   * Returns the certificate of the named server and the CA of its clients. If it returns undefined, there is no such
   * server and the link is rejected.
   */
  identityFor(serverName: string): Promise<LinkTlsCredentials | undefined>;
  accept(link: TransportLink, kind: LinkKind, serverName: string): void;
}

export interface Transport {
  /** Listens for links. @throws NETWORK_ADDRESS_IN_USE and NETWORK_LISTEN, whose messages include the address. */
  listen(options: {
    host: string;
    port: number;
    identity: LinkTlsCredentials;
    frameBytesMax: number;
    accept: (link: TransportLink, kind: LinkKind) => void;
    /** Takes the links that were opened with `isSide`. Without it they are refused. */
    acceptSide?: (link: TransportLink) => void;
    sharedPortServers?: SharedPortServers | undefined;
  }): Promise<LinkListener>;
  /** Opens a link to another node. @throws NETWORK_UNREACHABLE, NETWORK_TIMEOUT, NETWORK_CERTIFICATE. */
  connect(options: {
    address: string;
    kind: LinkKind;
    /** Asks for a link that gets past injected faults (node-fault-tools.ts). */
    isSide?: true;
    identity: LinkTlsCredentials;
    /** Refuse a server whose certificate carries another common name. */
    expectedCommonName?: string;
    /** The TLS server name (SNI) that selects one of the additional servers on the listener's port (`SharedPortServers`). */
    serverName?: string;
    frameBytesMax: number;
    timeoutMs: number;
  }): Promise<TransportLink>;
}
