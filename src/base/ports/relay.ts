/**
 * The port that forwards TCP connections without reading them, so that TLS stays end to end between the client and the
 * backend. Real: drivers/relay.ts.
 */

export interface TcpRelay {
  /**
   * Listens on a local address. `targets` returns HOST:PORT of the backends that are currently reachable, best first. A
   * connection whose backend is no longer listed is closed, so that its client reconnects.
   * @throws HTTP_ADDRESS_IN_USE, HTTP_ADDRESS_UNAVAILABLE.
   */
  listen(place: { host: string; port: number }, targets: () => readonly string[]): Promise<RelayListener>;
}

export interface RelayListener {
  close(): void;
}

/** The type of the field of a PROXY header that holds a relay's key. It is the first of the range for custom use. */
export const RELAY_KEY_TLV_TYPE = 0xe0;

/** Tells a relay to name each client to its backend, in a header of the PROXY protocol. */
export interface RelayHeaderSettings {
  /** The secret by which the backends know the relay. */
  key: string;
  /** The address from which the backends expect the relay, if it is known. */
  from?: string | undefined;
  /** The backends that read the header. The others get only the client's bytes. */
  targets: readonly string[];
}

export interface RelayedPort {
  /** The address to listen at, if it is not the `host` of the call. */
  host?: string;
  port: number;
  /** Returns HOST:PORT of the backends that are currently reachable, best first, as for `TcpRelay`. */
  targets: () => readonly string[];
  header?: () => RelayHeaderSettings;
}

/** A relay whose ports stay open while its node restarts. Real: drivers/lasting-relay.ts. */
export interface RestartSafeRelay {
  /**
   * Takes over the ports from the stand-in process that served them while the node restarted, or else opens them.
   * Clients wait until `targetsKnown` has resolved.
   * @throws those of `TcpRelay`; no port stays open after a fault.
   */
  listen(options: {
    host: string;
    ports: readonly RelayedPort[];
    targetsKnown: Promise<void>;
  }): Promise<RestartSafeRelayListener>;
}

export interface RestartSafeRelayListener extends RelayListener {
  /**
   * Hands the ports and their connections to a stand-in process, which forwards to the current targets until the
   * restarted node listens again. If there are no targets it does nothing.
   */
  leaveToStandIn(): Promise<void>;
}
