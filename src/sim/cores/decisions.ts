/** Checks what the members of any protocol decide: only proposed commands, and the same one in each place. */
import { FNV_OFFSET_BASIS, fnvStep } from '#src/base/fnv1a.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';

export class DecisionChecks {
  readonly #report: (message: string) => void;
  /** The fingerprints of proposed commands. `#decided` has the command decided in each slot. */
  readonly #proposed = new Set<number>();
  readonly #decided = new Map<number, { hash: number; by: NodeId }>();

  constructor(report: (message: string) => void) {
    this.#report = report;
  }

  proposed(command: Uint8Array): void {
    this.#proposed.add(fingerprint(command));
  }

  decided(id: NodeId, slot: number, command: Uint8Array): void {
    const hash = fingerprint(command);
    const known = this.#decided.get(slot);
    if (known === undefined) this.#decided.set(slot, { hash, by: id });
    if (known === undefined && !this.#proposed.has(hash))
      this.#report(`${id} decided a command in place ${slot} that nobody has proposed`);
    if (known !== undefined && known.hash !== hash)
      this.#report(`${known.by} and ${id} decided different commands in place ${slot}`);
  }
}

/** Two 32-bit hashes in one number below 2^53. */
function fingerprint(bytes: Uint8Array): number {
  let a = FNV_OFFSET_BASIS;
  let b = 5381;
  for (const byte of bytes) {
    a = fnvStep(a, byte);
    b = (Math.imul(b, 33) + byte) | 0;
  }
  return (a >>> 0) * 2 ** 21 + (b & 0x1fffff);
}
