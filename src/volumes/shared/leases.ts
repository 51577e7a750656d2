/**
 * Leases on the file server's responses that machines have cached. Pure: `recall` sends to a machine.
 *
 * No file changes while another machine has a lease on it. The file server first recalls those leases, and the change
 * waits for their confirmation. A program therefore sees what others have written, and each machine can answer for an
 * unchanged folder by itself (cache.ts).
 *
 * A machine that has a file open for writing, and holds the only lease on it, is *alone* with it. This is a write
 * delegation: the machine acknowledges writes before the file server has them. Any other request for the file waits
 * until these writes have arrived, which is ensured because the machine confirms the recall only after sending them.
 * Otherwise a reader would miss an acknowledged write. If the machine was unresponsive for too long, its writes may
 * arrive after those of others, and are then rejected.
 */
import { assert } from '#src/base/errors.ts';
import { evictOldestEntries } from './cache.ts';
import { SHARED_VOLUME_LIMITS } from './limits.ts';
import { SHARED_VOLUME_CACHE_LEASE_MS } from './protocol.ts';

const RECALLED_AT_ONCE = 1000;
/** The maximum number of files whose last writer is remembered. */
const WRITERS_MAX = 100_000;
/**
 * The time after which a machine's leases expire. It includes a margin, because the machines' clocks run at slightly
 * different rates.
 */
const SILENT_MS = SHARED_VOLUME_CACHE_LEASE_MS + 1000;

/** Stands for the last writer of a file whose delegated writes are overtaken for all machines. */
const NO_MACHINE = '';

const keyOf = (client: string, node: bigint): string => `${client} ${node}`;

interface Waiting {
  nodes: readonly bigint[];
  /** The machines that have not confirmed the recall yet, each with the files that it has leases on. */
  left: Map<string, Set<bigint>>;
  go: () => void;
}

export class FileLeaseTable {
  /** The machines with a lease on each file. Files with a single machine share its list. */
  readonly #holders = new Map<bigint, readonly string[]>();
  readonly #alone = new Map<bigint, string>();
  /** The last machine that wrote each file, in order of last write. */
  readonly #writers = new Map<bigint, string>();
  /**
   * The delegations that ended without a confirmation, by machine and file. Their writes may still arrive, also after an
   * open or another write of the same machine, which must therefore not make it the last writer again.
   */
  readonly #lapsed = new Map<string, true>();
  /** The files that a request is waiting for. No leases are granted on them. */
  readonly #wanted = new Map<bigint, number>();
  /**
   * Files that changed recently while other machines had leases on them, each with the only machine that may now get a
   * lease: the machine that changed the file, or '' if several did.
   */
  readonly #contended = new Map<bigint, string>();
  readonly #single = new Map<string, readonly string[]>();
  /** When each machine last renewed its leases. */
  readonly #renewedMs = new Map<string, number>();
  /**
   * The lease recalls that each machine has not confirmed yet. There is at most one per file, because the confirmation
   * of a second recall could arrive after a new lease was granted, and would end that lease without the machine
   * knowing.
   */
  readonly #unconfirmed = new Map<string, Set<bigint>>();
  /** The files that were recalled since the last tick, and those of the tick before. */
  #recalled = new Set<bigint>();
  #recalledBefore = new Set<bigint>();
  #waiting: Waiting[] = [];
  readonly #recall: (client: string, nodes: bigint[]) => void;

  readonly #leasesMax: number;

  constructor(recall: (client: string, nodes: bigint[]) => void, leasesMax = SHARED_VOLUME_LIMITS.leases) {
    this.#leasesMax = leasesMax;
    this.#recall = recall;
  }

  /** Registers a machine that responds to recalls and starts with an empty cache. */
  begin(client: string, nowMs: number): void {
    this.forget(client);
    this.#single.set(client, [client]);
    this.#unconfirmed.set(client, new Set());
    this.#renewedMs.set(client, nowMs);
  }

  asked(client: string, nowMs: number): void {
    if (!this.#renewedMs.has(client)) this.begin(client, nowMs);
    this.#renewedMs.set(client, nowMs);
  }

  /** Grants leases on these files. Returns false if it cannot, in which case the response must not be cached. */
  grant(client: string, nodes: readonly bigint[]): boolean {
    const single = this.#single.get(client);
    if (single === undefined || nodes.some((node) => this.#wanted.has(node))) return false;
    if (this.#contended.size > 0 && nodes.some((node) => (this.#contended.get(node) ?? client) !== client))
      return false;
    for (const node of nodes) {
      assert(
        !this.isAloneElsewhere(client, node),
        '% gets a lease on a file that another machine is alone with',
        client,
      );
      const known = this.#holders.get(node);
      if (known === undefined) this.#holders.set(node, single);
      else if (!known.includes(client)) this.#holders.set(node, [...known, client]);
    }
    return true;
  }

  /**
   * Tries to delegate writes to a machine that has the file open, and returns whether it did. `grant` must be called
   * first.
   */
  leaveAlone(client: string, node: bigint): boolean {
    if (this.#wanted.has(node) || this.#holders.get(node) !== this.#single.get(client)) return false;
    if (this.#hasOvertakenWrites(client, node)) return false;
    assert(!this.isAloneElsewhere(client, node), '% is not the only machine that is alone with a file', client);
    this.#alone.set(node, client);
    // The machine counts as the last writer from now on, so that writes still held by an unresponsive machine are
    // rejected.
    this.wrote(client, node);
    return true;
  }

  wrote(client: string, node: bigint): void {
    if (this.#writers.get(node) === client) return;
    const writer = this.#hasOvertakenWrites(client, node) ? NO_MACHINE : client;
    this.#writers.delete(node);
    this.#writers.set(node, writer);
    evictOldestEntries(this.#writers, WRITERS_MAX);
  }

  /** Whether this machine's delegated writes to the file are older than another machine's writes. */
  isOvertaken(client: string, node: bigint): boolean {
    return (this.#writers.get(node) ?? client) !== client;
  }

  /** Records that writes which a machine has acknowledged for this file may still arrive. */
  lapsed(client: string, node: bigint): void {
    this.#lapsed.set(keyOf(client, node), true);
    evictOldestEntries(this.#lapsed, WRITERS_MAX);
  }

  #hasOvertakenWrites(client: string, node: bigint): boolean {
    return this.isOvertaken(client, node) && this.#lapsed.has(keyOf(client, node));
  }

  /** Ends a write delegation, because the machine has closed the file and all its writes have arrived. */
  closed(client: string, node: bigint): void {
    if (this.#alone.get(node) === client) this.#alone.delete(node);
    if (this.#lapsed.size > 0) this.#lapsed.delete(keyOf(client, node));
  }

  /** Whether several machines have used the file very recently. */
  isDisputed(node: bigint): boolean {
    return this.#recalled.has(node) || this.#recalledBefore.has(node);
  }

  isAloneElsewhere(client: string, node: bigint): boolean {
    const owner = this.#alone.get(node);
    return owner !== undefined && owner !== client;
  }

  /**
   * Recalls leases, and calls `go` once no other machine has a lease on `changed` or a write delegation on `read`.
   * Returns false, without calling `go`, if that is already the case.
   */
  waits(client: string, changed: readonly bigint[], read: readonly bigint[], go: () => void): boolean {
    const left = new Map<string, Set<bigint>>();
    const add = (other: string, node: bigint): void => {
      if (other === client) return;
      const nodes = left.get(other);
      if (nodes === undefined) left.set(other, new Set([node]));
      else nodes.add(node);
    };
    for (const node of changed) for (const other of this.#holders.get(node) ?? []) add(other, node);
    if (this.#alone.size > 0) for (const node of read) add(this.#alone.get(node) ?? client, node);
    if (left.size === 0) return false;
    const nodes = [...new Set([...changed, ...[...left.values()].flatMap((some) => [...some])])];
    for (const node of nodes) this.#wanted.set(node, (this.#wanted.get(node) ?? 0) + 1);
    this.#waiting.push({ nodes, left, go });
    for (const node of changed)
      if (this.isLeasedElsewhere(client, node))
        this.#contended.set(node, (this.#contended.get(node) ?? client) === client ? client : '');
    for (const [other, some] of left) {
      const unconfirmed = this.#unconfirmed.get(other)!;
      const fresh = [...some].filter((node) => !unconfirmed.has(node));
      for (const node of fresh) unconfirmed.add(node);
      if (fresh.length > 0) this.#recall(other, fresh);
    }
    return true;
  }

  /** Records that a machine has released its leases on these files. */
  confirmed(client: string, confirmed: readonly bigint[]): void {
    const nodes = confirmed.filter((node) => this.#unconfirmed.get(client)?.delete(node));
    for (const node of nodes) {
      this.closed(client, node);
      this.#drop(client, node);
    }
    this.#resume(client, nodes);
  }

  /** Drops all leases of a machine that has left or is starting over. */
  forget(client: string): void {
    this.#single.delete(client);
    this.#unconfirmed.delete(client);
    this.#renewedMs.delete(client);
    for (const [node, known] of this.#holders) if (known.includes(client)) this.#drop(client, node);
    this.#resume(client);
  }

  /** Expires the leases of machines that have stopped renewing them. Called every second. */
  tick(nowMs: number): void {
    this.#contended.clear();
    this.#recalledBefore = this.#recalled;
    this.#recalled = new Set();
    for (const [client, askedMs] of this.#renewedMs) if (nowMs - askedMs > SILENT_MS) this.forget(client);
  }

  isLeasedElsewhere(client: string, node: bigint): boolean {
    return this.#holders.get(node)?.some((other) => other !== client) === true;
  }

  #drop(client: string, node: bigint): void {
    if (this.#alone.get(node) === client) {
      this.#alone.delete(node);
      this.lapsed(client, node);
    }
    const left = this.#holders.get(node)?.filter((other) => other !== client) ?? [];
    if (left.length === 0) this.#holders.delete(node);
    else this.#holders.set(node, left.length === 1 ? (this.#single.get(left[0]!) ?? left) : left);
  }

  #resume(client: string, nodes?: readonly bigint[]): void {
    const ready: Waiting[] = [];
    this.#waiting = this.#waiting.filter((waiting) => {
      const some = waiting.left.get(client);
      if (some === undefined) return true;
      for (const node of nodes ?? some) some.delete(node);
      if (some.size === 0) waiting.left.delete(client);
      if (waiting.left.size > 0) return true;
      ready.push(waiting);
      return false;
    });
    for (const { nodes: wanted, go } of ready) {
      for (const node of wanted) this.#recalled.add(node);
      for (const node of wanted) {
        const count = this.#wanted.get(node)! - 1;
        assert(count >= 0, 'more requests have waited for a file than wanted it');
        if (count === 0) this.#wanted.delete(node);
        else this.#wanted.set(node, count);
      }
      go();
    }
  }

  /** Recalls the oldest leases if there are too many. A recall must not overtake the response that grants its lease. */
  shrink(): void {
    if (this.#holders.size <= this.#leasesMax) return;
    const oldest = [...this.#holders.keys().take(RECALLED_AT_ONCE)].filter((node) => !this.#wanted.has(node));
    if (oldest.length > 0) this.waits('', oldest, [], () => undefined);
  }
}
