/**
 * A node's single list of persistent failures. Loops, work queues, helper processes and self-tests write to it. Every
 * health view displays this list and makes no health decisions of its own.
 * Read next: ports/problems.ts (the types), loop.ts (the main source), health/health.ts (where the list is
 * published).
 */
import { errorMessageOf } from './errors.ts';
import type { Clock } from './ports/clock.ts';
import type { Log } from './ports/log.ts';
import type { Problem, ProblemKind, Problems } from './ports/problems.ts';

export type { Problem } from './ports/problems.ts';

const AFTER_MS = 5000;
/** The maximum number of failing keys tracked per problem kind. Above it, the count is shown as "at least". */
const KEYS_MAX = 1000;
/** The maximum length of a problem's cause. It is limited because the list is stored in the Node object. */
const CAUSE_LENGTH_MAX = 600;

interface Streak {
  sinceWallMs: number;
  firstMs: number;
  lastMs: number;
  cause: string;
}

export function createProblems(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>): Problems {
  const failing = new Map<ProblemKind, Map<string, Streak>>();
  let isLeaderless = false;

  const hasExpired = ({ expiresMs = Infinity }: ProblemKind, { lastMs }: Streak): boolean =>
    clock.monotonicMs() - lastMs > expiresMs;

  function lasting(kind: ProblemKind, streaks: Map<string, Streak>): Problem[] {
    for (const [key, streak] of streaks) if (hasExpired(kind, streak)) streaks.delete(key);
    if (streaks.size === 0) failing.delete(kind);
    const found = [...streaks].filter(([, { firstMs, lastMs }]) => lastMs - firstMs >= (kind.afterMs ?? AFTER_MS));
    if (found[0] === undefined) return [];
    const [key, { sinceWallMs, cause }] = found[0];
    const more =
      found.length === 1 ? '' : ` (and ${streaks.size < KEYS_MAX ? '' : 'at least '}${found.length - 1} more)`;
    const { part, effect, remedy, blocks } = kind;
    return [
      {
        part,
        sinceMs: Math.round(sinceWallMs),
        cause: sanitizeCause(key === '' ? cause : `${key}: ${cause}`) + more,
        effect,
        ...(remedy === undefined ? {} : { remedy }),
        ...(blocks === undefined ? {} : { blocks }),
      },
    ];
  }

  return {
    failed(kind, cause, key = '') {
      if (isLeaderless && kind.needsLeader) return;
      const streaks = failing.get(kind) ?? new Map<string, Streak>();
      failing.set(kind, streaks);
      const nowMs = clock.monotonicMs();
      const streak = streaks.get(key);
      if (streak !== undefined && !hasExpired(kind, streak)) Object.assign(streak, { lastMs: nowMs, cause });
      else if (streak !== undefined || streaks.size < KEYS_MAX)
        streaks.set(key, { sinceWallMs: clock.wallMs(), firstMs: nowMs, lastMs: nowMs, cause });
    },
    ended(kind, key) {
      const streaks = failing.get(kind);
      if (streaks === undefined) return;
      // No success would clear those that only expire, and they would seem to begin just as the part is back.
      if (kind.coversPart && lasting(kind, streaks).length > 0)
        for (const other of failing.keys())
          if (other.part === kind.part && other.expiresMs !== undefined && !other.blocks) failing.delete(other);
      if (key !== undefined) streaks.delete(key);
      if (key === undefined || streaks.size === 0) failing.delete(kind);
    },
    list() {
      const found = [...failing].flatMap(([kind, streaks]) =>
        lasting(kind, streaks).map((problem) => ({ kind, problem })),
      );
      const down = new Set(found.flatMap(({ kind }) => (kind.coversPart ? [kind.part] : [])));
      return found
        .filter(({ kind }) => kind.coversPart === true || kind.blocks !== undefined || !down.has(kind.part))
        .map(({ problem }) => problem)
        .toSorted((a, b) => severityOf(b) - severityOf(a) || a.sinceMs - b.sinceMs);
    },
    setLeaderless(now) {
      isLeaderless = now;
    },
  };
}

const severityOf = ({ blocks }: Problem): number => (blocks === 'new-pods' ? 2 : blocks === 'traffic' ? 1 : 0);

/**
 * Shortens a cause to one line and strips credentials and query strings from URLs, because every user who can read
 * Nodes can see the cause.
 */
function sanitizeCause(cause: string): string {
  const line = cause
    .slice(0, 2 * CAUSE_LENGTH_MAX)
    .replaceAll(/[\s\p{Cc}]+/gu, ' ')
    .replaceAll(/(:\/\/)[^/@ ]+@/g, '$1')
    .replaceAll(/(:\/\/[^? ]+)\?[^ ]*?(?="?:?( |$))/g, '$1')
    .trim();
  return line.length > CAUSE_LENGTH_MAX ? `${line.slice(0, CAUSE_LENGTH_MAX)}…` : line;
}

/**
 * Records the result of a periodic check: reports `cause` as a problem, or clears the problem if `cause` is undefined.
 */
export function reportOrClearProblem(
  problems: Problems,
  kind: ProblemKind,
  cause: string | undefined,
  key?: string,
): void {
  if (cause === undefined) problems.ended(kind, key);
  else problems.failed(kind, cause, key);
}

/** Formats a problem as all text output prints it. */
export function formatNodeProblem({ part, cause, effect, remedy }: Problem): string {
  return `${part}: ${cause.replace(/\.$/, '')}. ${effect}${remedy === undefined ? '' : ` ${remedy}`}`;
}

/** Runs `work` and records a failure as the given problem instead of throwing, so that other work continues. */
export async function runReportingProblem(log: Log, problem: ProblemKind, work: () => Promise<unknown>): Promise<void> {
  try {
    await work();
    log.problems.ended(problem);
  } catch (error) {
    log.warn(`${problem.part} failed; retrying`, { error: errorMessageOf(error) });
    log.problems.failed(problem, errorMessageOf(error));
  }
}
