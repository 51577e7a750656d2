/**
 * LeaseGuard (Davis, Demirbas and Deng 2025) on top of raft.ts: the log is the lease. Each entry has its leader's wall time, and
 * whoever has committed a young entry may answer reads alone. That is safe because a new leader commits nothing until all entries
 * of earlier leaders are old. It needs wall clocks that differ by less than CLOCK_ERROR_MS, so the fault `clock-jump` breaks it.
 */
import type { Core, Letter, Start } from '#src/sim/cores/core.ts';
import { type Entry, Raft } from './raft.ts';

type LeaseEntry = Entry & { atMs?: number; keys?: readonly string[] | undefined };

const LEASE_MS = 1000;
const CLOCK_ERROR_MS = 1;

class LeaseGuard extends Raft {
  declare log: LeaseEntry[];
  /** If false, a new leader answers no read until it has committed an entry of its own. */
  readonly inherits: boolean;
  waiting: { id: number; key: string | undefined }[] = [];
  /** As leader: the last entry of earlier leaders, and when the last of their leases ends. */
  before = { term: 0, lastIndex: 0, endsMs: 0 };

  constructor(start: Start, inherits: boolean) {
    super(start);
    this.inherits = inherits;
  }

  /** A leader writes only entries of its own, and writes each before it sends it. */
  override write(from: number, send: Letter[]): void {
    if (this.role === 'leader') {
      for (const entry of this.log.slice(from)) entry.atMs = this.start.wall();
      if (this.before.term !== this.term) {
        const newestMs = this.log.slice(0, from).reduce((most, { atMs = 0 }) => Math.max(most, atMs), 0);
        this.before = { term: this.term, lastIndex: from - 1, endsMs: newestMs + LEASE_MS + CLOCK_ERROR_MS };
        this.waiting = [];
      }
    }
    super.write(from, send);
  }

  override propose(command: Uint8Array, keys?: readonly string[]): boolean {
    if (this.role !== 'leader') return false;
    this.append({ term: this.term, command, keys });
    return true;
  }

  append(entry: LeaseEntry): void {
    this.log.push(entry);
    this.write(this.lastIndex, []);
    this.sendNews();
  }

  override tick(): void {
    super.tick();
    if (this.role !== 'leader') return;
    // Without writes, an empty entry keeps the lease.
    if (this.start.wall() - (this.log.at(-1)!.atMs ?? 0) > LEASE_MS / 2) this.append({ term: this.term });
    this.advance();
  }

  /** A new leader takes writes and replicates them at once. Only their commit waits. */
  override advance(): void {
    if (this.start.wall() > this.before.endsMs) super.advance();
    const readable = this.waiting.filter(({ key }) => this.mayRead(key)).map(({ id }) => id);
    if (readable.length === 0) return;
    this.waiting = this.waiting.filter(({ id }) => !readable.includes(id));
    this.works.push({ readable });
  }

  override read(id: number, key?: string): boolean {
    if (this.role !== 'leader') return false;
    if (this.mayRead(key)) this.works.push({ readable: [id] });
    else this.waiting.push({ id, key });
    return true;
  }

  mayRead(key: string | undefined): boolean {
    const { term, atMs = -Infinity } = this.log[this.commit]!;
    if (this.start.wall() - atMs >= LEASE_MS - CLOCK_ERROR_MS) return false;
    if (term === this.term) return true;
    // The former leader may have committed the entries in limbo, and may still do so. A read must not depend on them.
    const limbo = this.log.slice(this.commit + 1, this.before.lastIndex + 1);
    const touches = ({ command, keys }: LeaseEntry): boolean =>
      command !== undefined && (key === undefined || keys === undefined || keys.includes(key));
    return this.inherits && !limbo.some(touches);
  }
}

export default (start: Start): Core => new LeaseGuard(start, true);
export const ownLeaseOnly = (start: Start): Core => new LeaseGuard(start, false);
