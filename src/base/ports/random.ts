/** The randomness port. The real driver uses the operating system's source, and the simulator a seeded generator. */

export interface Random {
  /** Uniform random bytes; a fresh array each call. */
  bytes(length: number): Uint8Array;
  /** Uniform integer in [0, bound); bound in [1, 2^32]. */
  below(bound: number): number;
  /** Returns a version 4 UUID (RFC 9562) in lower case. */
  uuid(): string;
}
