/**
 * Short queries and responses, as in DNS: UDP, and TCP with a length prefix on each message (RFC 1035 §4.2).
 * Real: drivers/datagrams/datagrams.ts; simulated: sim/transport.ts.
 */

export type DatagramWay = 'udp' | 'tcp';

export interface DatagramClient {
  /** The address that the question came from, without its port. */
  address: string;
  way: DatagramWay;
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
  /** Faults: DATAGRAM_ADDRESS_IN_USE, DATAGRAM_PERMISSION, DATAGRAM_ADDRESS name the address. */
  serve(options: {
    host: string;
    /** 0: any free one. */
    port: number;
    /** Several processes of this host share the port; when one of them ends, the others get its messages. */
    shared?: boolean;
    /**
     * `answer` sends one reply, now or later; without a call there is no reply. Both sides copy what they need for longer: the
     * message is valid until `handle` returns, the reply until `answer` does.
     */
    handle: (message: Uint8Array, client: DatagramClient, answer: (reply: Uint8Array) => void) => void;
  }): Promise<DatagramServer>;
  /**
   * Sends one message from a port of its own, and waits for the first answer that `accept` takes; other answers are dropped.
   * Faults: DATAGRAM_TIMEOUT, DATAGRAM_UNREACHABLE.
   */
  ask(options: {
    target: DatagramTarget;
    way: DatagramWay;
    message: Uint8Array;
    accept: (reply: Uint8Array) => boolean;
    timeoutMs: number;
  }): Promise<Uint8Array>;
}

/** What the real driver can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const DATAGRAM_FAILURES = [
  'serve DATAGRAM_ADDRESS_IN_USE',
  'serve DATAGRAM_PERMISSION',
  'serve DATAGRAM_ADDRESS',
  'ask DATAGRAM_TIMEOUT',
  'ask DATAGRAM_UNREACHABLE',
] as const;
