/**
 * The history that simulated clients observed, and the check that a correct store could have produced it. Pure.
 *
 * Every write carries unique content (`token`), so an effect can be traced to its operation. The kinds of violation
 * are:
 * - lost: an acknowledged write is missing at the end, although no other write replaced it
 * - doubled: an operation took effect twice, or took effect although it was rejected
 * - stale: a read returned data older than what was known before it began
 * - watch: events are out of order, duplicated or missing
 * - linearizability, transactions, bank: used by the consensus tier; see linearizability.ts, list-append.ts
 *
 * Other checks of a run use the same type, with these kinds: diverged (nodes differ), consensus (Raft's own
 * invariants), liveness (no progress although nothing is broken), answer (a response that no client should get),
 * removed (a container was removed although its Pod exists), mistake (a programming error seen in a log).
 */
import { countRunCheck, type RunCheckCounts } from './run-checks.ts';

export type OperationOutcome = 'ok' | 'refused' | 'unknown';

export interface WriteOperation {
  type: 'write';
  client: string;
  key: string;
  token: string;
  invokedMs: number;
  /**
   * The completion time; undefined if there was no response, in which case the operation may take effect at any later
   * time.
   */
  completedMs: number | undefined;
  outcome: OperationOutcome;
  /** resourceVersion of the acknowledged write. */
  revision: number | undefined;
  /** The revision on which the update is conditional; undefined for a create. */
  expectedRevision: number | undefined;
}

export interface ReadOperation {
  type: 'read';
  client: string;
  key: string;
  invokedMs: number;
  completedMs: number;
  /** The resourceVersion that was read; 0 if the object was not found. */
  revision: number;
  token: string | undefined;
}

export interface WatchHistory {
  client: string;
  /** The watch must deliver every event with a revision greater than this. */
  fromRevision: number;
  /** The received events over all resumptions, in order. */
  events: { key: string; revision: number; token: string }[];
  /** The revision of the last event or bookmark. Every event at or below it must have been delivered. */
  throughRevision: number;
}

export interface FinalNodeState {
  node: string;
  revision: number;
  /** Token and resourceVersion of the last write, by key. */
  objects: Map<string, { token: string; revision: number }>;
}

export interface ClientHistory {
  writes: WriteOperation[];
  reads: ReadOperation[];
  watches: WatchHistory[];
  finals: FinalNodeState[];
}

export interface SimViolation {
  kind:
    | 'lost'
    | 'doubled'
    | 'stale'
    | 'watch'
    | 'linearizability'
    | 'transactions'
    | 'bank'
    | 'lease'
    | 'diverged'
    | 'consensus'
    | 'liveness'
    | 'answer'
    | 'removed'
    | 'bounds'
    | 'mistake'
    /** In an experiment: a rule threw an error, or returned an invalid value. */
    | 'rule';
  message: string;
}

/** Lists the violations in this history; empty when a correct store could have produced it. */
export function checkClientHistory(history: ClientHistory, applied: RunCheckCounts = {}): SimViolation[] {
  const { writes, reads, watches, finals } = history;
  if (finals.length > 0) countRunCheck(applied, 'writes', writes.filter(({ outcome }) => outcome === 'ok').length);
  countRunCheck(applied, 'reads', reads.length);
  for (const { events } of watches) countRunCheck(applied, 'watches', events.length);
  return [...checkFinals(history), ...checkDoubled(history), ...checkReads(history), ...checkWatches(history)];
}

function checkFinals({ writes, finals }: ClientHistory): SimViolation[] {
  const violations: SimViolation[] = [];
  const [first] = finals;
  for (const state of finals) {
    if (!first) break;
    for (const key of new Set([...first.objects.keys(), ...state.objects.keys()])) {
      const a = first.objects.get(key);
      const b = state.objects.get(key);
      if (a?.token !== b?.token || a?.revision !== b?.revision) {
        violations.push({
          kind: 'diverged',
          message: `${key} is ${a?.token} at ${a?.revision} on ${first.node}, and ${b?.token} at ${b?.revision} on ${state.node}`,
        });
      }
    }
    const newest = new Map<string, WriteOperation>();
    for (const write of writes) {
      if (write.outcome === 'ok' && (write.revision ?? 0) > (newest.get(write.key)?.revision ?? 0))
        newest.set(write.key, write);
    }
    for (const write of newest.values()) {
      const found = state.objects.get(write.key);
      if (!found || found.revision < (write.revision ?? 0)) {
        violations.push({
          kind: 'lost',
          message: `${write.key}=${write.token} was acknowledged at revision ${write.revision}; ${state.node} has ${found ? `${found.token} at ${found.revision}` : 'nothing'}`,
        });
      } else if (found.revision === write.revision && found.token !== write.token) {
        violations.push({
          kind: 'lost',
          message: `${write.key} at ${found.revision} is ${found.token} on ${state.node}; acknowledged was ${write.token}`,
        });
      }
    }
  }
  return violations;
}

/** Checks that each operation took effect at most once, and that rejected operations had no effect. */
function checkDoubled({ writes, watches, reads, finals }: ClientHistory): SimViolation[] {
  const violations: SimViolation[] = [];
  const effects = new Map<string, Set<number>>();
  const see = (token: string | undefined, revision: number): void => {
    if (token === undefined) return;
    const revisions = effects.get(token) ?? new Set();
    revisions.add(revision);
    effects.set(token, revisions);
  };
  for (const watch of watches) for (const event of watch.events) see(event.token, event.revision);
  for (const read of reads) see(read.token, read.revision);
  for (const state of finals) for (const found of state.objects.values()) see(found.token, found.revision);
  for (const write of writes) {
    const revisions = effects.get(write.token);
    if (write.outcome === 'ok' && write.revision !== undefined) see(write.token, write.revision);
    if (revisions && write.outcome === 'refused') {
      violations.push({
        kind: 'doubled',
        message: `${write.key}=${write.token} was refused to ${write.client} and took effect at revision ${[...revisions].join(', ')}`,
      });
    }
    if ((effects.get(write.token)?.size ?? 0) > 1) {
      violations.push({
        kind: 'doubled',
        message: `${write.key}=${write.token} took effect at revisions ${[...(effects.get(write.token) ?? [])].join(' and ')}`,
      });
    }
  }
  const used = new Map<string, WriteOperation>();
  for (const write of writes) {
    if (write.outcome !== 'ok' || write.expectedRevision === undefined) continue;
    const id = `${write.key}@${write.expectedRevision}`;
    const other = used.get(id);
    if (other)
      violations.push({
        kind: 'doubled',
        message: `${other.token} and ${write.token} both replaced revision ${write.expectedRevision} of ${write.key}`,
      });
    used.set(id, write);
  }
  return violations;
}

/**
 * Checks that a read is at least as new as anything that an operation on its key had returned before the read began.
 */
function checkReads({ writes, reads }: ClientHistory): SimViolation[] {
  const known = [
    ...writes.flatMap((w) =>
      w.outcome === 'ok' && w.completedMs !== undefined
        ? [{ key: w.key, at: w.completedMs, revision: w.revision ?? 0 }]
        : [],
    ),
    ...reads.map((r) => ({ key: r.key, at: r.completedMs, revision: r.revision })),
  ];
  const byKey = Map.groupBy(known, (fact) => fact.key);
  for (const [key, facts] of byKey) {
    // The operations are sorted by completion time with a running maximum, so that checking each read takes one binary
    // search.
    const sorted = facts.toSorted((a, b) => a.at - b.at);
    let max = 0;
    byKey.set(
      key,
      sorted.map((fact) => ({ ...fact, revision: (max = Math.max(max, fact.revision)) })),
    );
  }
  const violations: SimViolation[] = [];
  for (const read of reads) {
    const facts = byKey.get(read.key) ?? [];
    const bound = lastBefore(facts, read.invokedMs)?.revision ?? 0;
    if (read.revision < bound) {
      violations.push({
        kind: 'stale',
        message: `${read.client} read ${read.key} at revision ${read.revision} from ${read.invokedMs} ms on; revision ${bound} was known before`,
      });
    }
  }
  return violations;
}

function lastBefore<T extends { at: number }>(sorted: T[], time: number): T | undefined {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle]?.at ?? 0) < time) low = middle + 1;
    else high = middle;
  }
  return sorted[low - 1];
}

/**
 * Checks that watch events are ordered, unique and reliable: every acknowledged revision in the watched range has
 * arrived.
 */
function checkWatches({ writes, watches }: ClientHistory): SimViolation[] {
  const violations: SimViolation[] = [];
  const acknowledged = writes.filter((write) => write.outcome === 'ok' && write.revision !== undefined);
  for (const watch of watches) {
    let last = watch.fromRevision;
    const seen = new Set<number>();
    for (const event of watch.events) {
      if (event.revision <= last) {
        violations.push({
          kind: 'watch',
          message: `${watch.client} got revision ${event.revision} of ${event.key} after revision ${last}`,
        });
      }
      last = Math.max(last, event.revision);
      seen.add(event.revision);
    }
    for (const write of acknowledged) {
      const revision = write.revision ?? 0;
      if (revision > watch.fromRevision && revision <= watch.throughRevision && !seen.has(revision)) {
        violations.push({
          kind: 'watch',
          message: `${watch.client} watched from ${watch.fromRevision} through ${watch.throughRevision} and never got ${write.key}=${write.token} at ${revision}`,
        });
      }
    }
  }
  return violations;
}
