/**
 * Short queries and responses, as in DNS: UDP, and TCP with a length prefix on each message (RFC 1035 §4.2).
 * Real: drivers/datagrams/datagrams.ts; simulated: sim/transport.ts.
 */

export type DatagramTransport = 'udp' | 'tcp';

export interface DatagramClient {
  /** The client's address, without its port. */
  address: string;
  transport: DatagramTransport;
}

export interface DatagramServer {
  readonly port: number;
  close(): Promise<void>;
}

export interface DatagramTarget {
  host: string;
  port: number;
}

export interface Datagrams {
  /**
   * Starts a server.
   * @throws DATAGRAM_ADDRESS_IN_USE, DATAGRAM_PERMISSION and DATAGRAM_ADDRESS, each of which names the address.
   */
  serve(options: {
    host: string;
    /** The port to listen on; 0 for any free port. */
    port: number;
    /** True if several processes of this host share the port. When one exits, the others receive its messages. */
    shared?: boolean;
    /**
     * Handles a message. `answer` sends one reply, now or later; without a call there is no reply. The message is valid
     * only until `handle` returns, and the reply until `answer` does, so each side copies what it needs for longer.
     */
    handle: (message: Uint8Array, client: DatagramClient, answer: (reply: Uint8Array) => void) => void;
  }): Promise<DatagramServer>;
  /**
   * Sends one message from a new port, and waits for the first reply that `accept` accepts; other replies are dropped.
   * @throws DATAGRAM_TIMEOUT, DATAGRAM_UNREACHABLE.
   */
  ask(options: {
    target: DatagramTarget;
    transport: DatagramTransport;
    message: Uint8Array;
    accept: (reply: Uint8Array) => boolean;
    timeoutMs: number;
  }): Promise<Uint8Array>;
}
