/**
 * The in-memory part of the Raft log: all entries after the last snapshot.
 * Invariants: indexes are consecutive; terms never decrease; committed entries are never truncated.
 */
import { assert } from '#src/base/errors.ts';
import { decodeConfiguration, EMPTY_CONFIGURATION } from './configuration.ts';
import type { RaftConfiguration, RaftEntry, SnapshotMeta } from './types.ts';

export class RaftLog {
  /** The index and term of the entry before the first one in memory: the snapshot's last entry, or (0, 0). */
  #offset: number;
  #offsetTerm: number;
  #entries: RaftEntry[];
  /**
   * Each configuration with the index at which it takes effect, in ascending order. They are truncated together with
   * the log.
   */
  #configurations: { index: number; configuration: RaftConfiguration }[];
  /** The index up to which entries are durable on disk. */
  persistedIndex: number;
  /** The total size of the entry data in memory. */
  bytes = 0;

  constructor(snapshot: SnapshotMeta | undefined, entries: RaftEntry[]) {
    this.#offset = snapshot?.index ?? 0;
    this.#offsetTerm = snapshot?.term ?? 0;
    this.#entries = [];
    this.#configurations = [
      snapshot
        ? { index: snapshot.configurationIndex, configuration: snapshot.configuration }
        : { index: 0, configuration: EMPTY_CONFIGURATION },
    ];
    this.append(entries);
    this.persistedIndex = this.lastIndex;
  }

  get firstIndex(): number {
    return this.#offset + 1;
  }

  get lastIndex(): number {
    return this.#offset + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm;
  }

  get configuration(): RaftConfiguration {
    return this.#configurations.at(-1)?.configuration ?? EMPTY_CONFIGURATION;
  }

  get configurationIndex(): number {
    return this.#configurations.at(-1)?.index ?? 0;
  }

  /** Returns the configuration in force at an index, for a snapshot at that index. */
  configurationAt(index: number): { index: number; configuration: RaftConfiguration } {
    const found = this.#configurations.findLast((entry) => entry.index <= index);
    assert(found, 'no configuration is known at index %', index);
    return found;
  }

  /** Returns the configuration in force at an index, and all later configurations. */
  configurationsSince(index: number): RaftConfiguration[] {
    const first = Math.max(
      0,
      this.#configurations.findLastIndex((entry) => entry.index <= index),
    );
    return this.#configurations.slice(first).map(({ configuration }) => configuration);
  }

  /** Returns an entry's term, or undefined if the entry is compacted or not yet appended. */
  termAt(index: number): number | undefined {
    if (index === this.#offset) return this.#offsetTerm;
    return this.#entries[index - this.#offset - 1]?.term;
  }

  matches(index: number, term: number): boolean {
    return this.termAt(index) === term;
  }

  entryAt(index: number): RaftEntry | undefined {
    return this.#entries[index - this.#offset - 1];
  }

  /** Entries [from, to], as many as fit into `bytesMax`, at least one. */
  slice(from: number, to: number, bytesMax: number): RaftEntry[] {
    assert(from >= this.firstIndex, 'entry % is compacted away; the first is %', from, this.firstIndex);
    const start = from - this.#offset - 1;
    let end = start;
    let size = 0;
    for (const limit = Math.min(to, this.lastIndex) - this.#offset; end < limit; end += 1) {
      size += this.#entries[end]?.data.length ?? 0;
      if (size > bytesMax && end > start) break;
    }
    return this.#entries.slice(start, end);
  }

  /** Bytes of the entries after this index. */
  bytesAfter(index: number): number {
    return this.#entries.slice(index - this.#offset).reduce((sum, { data }) => sum + data.length, 0);
  }

  append(entries: RaftEntry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, 'entry % does not follow %', entry.index, this.lastIndex);
      assert(entry.term >= this.lastTerm, 'entry % has term % after term %', entry.index, entry.term, this.lastTerm);
      this.#entries.push(entry);
      this.bytes += entry.data.length;
      if (entry.type === 'configuration')
        this.#configurations.push({ index: entry.index, configuration: decodeConfiguration(entry.data) });
    }
  }

  /** Truncates the log from this index on, together with the configurations in those entries. */
  truncateFrom(index: number, commitIndex: number): void {
    assert(index > commitIndex, 'entry % is committed (up to %) and would be cut', index, commitIndex);
    for (const entry of this.#entries.splice(index - this.#offset - 1)) this.bytes -= entry.data.length;
    this.persistedIndex = Math.min(this.persistedIndex, index - 1);
    this.rollBackConfigurations(index);
  }

  /**
   * Drops the configurations from `index` on, whose entries were truncated, so that the preceding configuration is in
   * force again.
   */
  protected rollBackConfigurations(index: number): void {
    while (this.#configurations.length > 1 && this.configurationIndex >= index) this.#configurations.pop();
  }

  /** Drops the entries up to this index, which a snapshot now covers. */
  compact(index: number): void {
    if (index <= this.#offset) return;
    assert(index <= this.lastIndex, 'compaction to % is past the end %', index, this.lastIndex);
    const term = this.termAt(index) ?? 0;
    for (const entry of this.#entries.splice(0, index - this.#offset)) this.bytes -= entry.data.length;
    this.#offset = index;
    this.#offsetTerm = term;
    while ((this.#configurations[1]?.index ?? Infinity) <= index) this.#configurations.shift();
  }

  /** Restarts the log after a snapshot. Later entries are kept if the log contains the snapshot's last entry. */
  restore(meta: SnapshotMeta): void {
    if (this.matches(meta.index, meta.term)) {
      this.compact(meta.index);
      this.persistedIndex = Math.max(this.persistedIndex, meta.index);
      return;
    }
    this.#offset = meta.index;
    this.#offsetTerm = meta.term;
    this.#entries = [];
    this.bytes = 0;
    this.#configurations = [{ index: meta.configurationIndex, configuration: meta.configuration }];
    this.persistedIndex = meta.index;
  }

  /** Returns true if a log with this last index and term is at least as up to date as this one (Raft §5.4.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /**
   * Returns the last index at or below `index` whose term is at most `term`, which is where two logs may still match.
   * The result is never below the snapshot's last entry, whatever its term.
   */
  lastIndexOfTermAtMost(index: number, term: number): number {
    let at = Math.min(index, this.lastIndex);
    while (at > this.#offset && (this.termAt(at) ?? 0) > term) at -= 1;
    return at;
  }
}
