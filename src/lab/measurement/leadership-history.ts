/**
 * Determines when a group of real processes had no leader. Each node logs the role that it believed it had, but an
 * isolated leader does not know that it was replaced. Client writes are therefore used too: a period in which no write
 * is acknowledged counts as leaderless. Pure.
 */

/** A log record in which a node reports its own Raft role. */
export interface RoleLogRecord {
  atMs: number;
  member: string;
  role: string;
  term: number;
}

export interface LeadershipEvidence {
  /** The role records of all nodes. */
  notes: readonly RoleLogRecord[];
  /** Every attempt to write, with the time of its acknowledgement. */
  writes: readonly { askedMs: number; ackedMs?: number }[];
  /** The faults that happened, with their victims. */
  faults: readonly { atMs: number; members: readonly string[] }[];
  fromMs: number;
  toMs: number;
}

export interface LeadershipHistory {
  /** The leaders, each with the time at which it became leader. */
  leaders: [member: string, sinceMs: number][];
  /** The intervals from the loss of a leader that a fault has hit to the election of the next. */
  failovers: [fromMs: number, toMs: number][];
  /** The same for leaders that no fault has hit. */
  unseatings: [fromMs: number, toMs: number][];
  /**
   * The failovers and unseatings, plus the intervals in which the leader did not change but writes were pending and none was
   * acknowledged.
   */
  gaps: [fromMs: number, toMs: number][];
  elections: number;
}

/**
 * How long writes may go unacknowledged before the time counts as a gap. A busy machine or a slow disk causes delays of
 * a few hundred ms.
 */
export const WRITE_STALL_MS = 500;

export function deriveLeadershipHistory({
  notes,
  writes,
  faults,
  fromMs,
  toMs,
}: LeadershipEvidence): LeadershipHistory {
  const sorted = notes.toSorted((a, b) => a.atMs - b.atMs);
  const elected = sorted.filter(({ role, atMs }) => role === 'leader' && atMs <= toMs);
  const acks = writes.flatMap(({ ackedMs = [] }) => ackedMs).sort((a, b) => a - b);
  const leaders: LeadershipHistory['leaders'] = [];
  const failovers: LeadershipHistory['failovers'] = [];
  const unseatings: LeadershipHistory['unseatings'] = [];
  for (const [i, next] of elected.entries()) {
    const last = elected[i - 1];
    if (last?.member !== next.member) leaders.push([next.member, next.atMs]);
    if (last === undefined || next.atMs <= fromMs) continue;
    const isWithin = (atMs: number): boolean => atMs > last.atMs && atMs <= next.atMs;
    // The time of the last acknowledged write is used, because a hung disk stops a leader only long after the fault
    // began, while its followers keep writing.
    const acked = acks.findLast(isWithin);
    const hit = faults.findLast(({ atMs, members }) => isWithin(atMs) && members.includes(last.member))?.atMs;
    const doubted = sorted.find(({ atMs, role }) => isWithin(atMs) && role !== 'leader')?.atMs;
    const lostMs = acked === undefined && hit === undefined ? (doubted ?? next.atMs) : Math.max(acked ?? 0, hit ?? 0);
    (hit === undefined ? unseatings : failovers).push([Math.max(fromMs, lostMs), next.atMs]);
  }
  // Of the leaders elected before the measured period, keep only the last, which was leading when the period began.
  const first = leaders.findLastIndex(([, sinceMs]) => sinceMs <= fromMs);
  const terms = sorted.filter(({ atMs }) => atMs <= toMs);
  const termAt = (untilMs: number): number =>
    terms.reduce((most, { atMs, term }) => (atMs <= untilMs ? Math.max(most, term) : most), 0);
  return {
    leaders: leaders.slice(Math.max(0, first)),
    failovers,
    unseatings,
    gaps: joined([...failovers, ...unseatings, ...silences(writes, acks, { fromMs, toMs })]),
    elections: termAt(toMs) - termAt(fromMs),
  };
}

function silences(
  writes: LeadershipEvidence['writes'],
  acks: readonly number[],
  { fromMs, toMs }: { fromMs: number; toMs: number },
): [number, number][] {
  const asked = writes.map(({ askedMs }) => askedMs).sort((a, b) => a - b);
  let next = 0;
  return [fromMs, ...acks.filter((atMs) => atMs > fromMs && atMs < toMs)].flatMap(
    (ackedMs, i, all): [number, number][] => {
      while (next < asked.length && (asked[next] ?? 0) < ackedMs) next += 1;
      const waitsFromMs = asked[next] ?? Infinity;
      const untilMs = all[i + 1] ?? toMs;
      return untilMs - waitsFromMs > WRITE_STALL_MS ? [[waitsFromMs, untilMs]] : [];
    },
  );
}

/** Merges overlapping intervals. */
function joined(gaps: readonly [number, number][]): [number, number][] {
  const result: [number, number][] = [];
  for (const [fromMs, toMs] of gaps.toSorted((a, b) => a[0] - b[0])) {
    const last = result.at(-1);
    if (last !== undefined && fromMs <= last[1]) last[1] = Math.max(last[1], toMs);
    else result.push([fromMs, toMs]);
  }
  return result;
}
