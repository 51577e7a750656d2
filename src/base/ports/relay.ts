/** Passes TCP connections on, unread: TLS stays between the client and the server behind. Real: drivers/relay.ts. */

/** Passes TCP connections on, unread: TLS stays between the client and the server behind. Real: drivers/companions.ts. */
export interface Relay {
  /**
   * Listens at a place of this machine. `targets` gives HOST:PORT of those that answer now, the best first; a connection whose
   * target is no longer among them is cut, so that its client dials again. Faults: HTTP_ADDRESS_IN_USE, HTTP_ADDRESS_UNAVAILABLE.
   */
  listen(place: { host: string; port: number }, targets: () => readonly string[]): Promise<RelayListener>;
}

export interface RelayListener {
  close(): void;
}
