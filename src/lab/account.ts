/**
 * Finds out when a group of real processes had no leader. Each node's log says what it took itself for, which an isolated leader does
 * not know better; so the writes of clients count, too: what nobody acknowledges, nobody leads. Pure.
 */

/** What a node wrote about itself. */
export interface RoleNote {
  atMs: number;
  member: string;
  role: string;
  term: number;
}

export interface Account {
  /** Of all nodes. */
  notes: readonly RoleNote[];
  /** Every attempt to write, with the time of its acknowledgement. */
  writes: readonly { askedMs: number; ackedMs?: number }[];
  /** The faults that happened, with their victims. */
  faults: readonly { atMs: number; members: readonly string[] }[];
  fromMs: number;
  toMs: number;
}

export interface Reigns {
  /** The leaders, and since when each led. */
  leaders: [member: string, sinceMs: number][];
  /** From the loss of a leader to the next one. */
  failovers: [fromMs: number, toMs: number][];
  /** The same, and times in which writes waited and none was acknowledged, although the leader stayed. */
  gaps: [fromMs: number, toMs: number][];
  elections: number;
}

/** Writes may wait this long while there is a leader: a busy machine and a slow disk take some 100 ms. */
export const SILENCE_MS = 500;

export function reignsIn({ notes, writes, faults, fromMs, toMs }: Account): Reigns {
  const sorted = notes.toSorted((a, b) => a.atMs - b.atMs);
  const elected = sorted.filter(({ role, atMs }) => role === 'leader' && atMs <= toMs);
  const acks = writes.flatMap(({ ackedMs = [] }) => ackedMs).sort((a, b) => a - b);
  const leaders: Reigns['leaders'] = [];
  const failovers: Reigns['failovers'] = [];
  for (const [i, next] of elected.entries()) {
    const last = elected[i - 1];
    if (last?.member !== next.member) leaders.push([next.member, next.atMs]);
    if (last === undefined || next.atMs <= fromMs) continue;
    const isWithin = (atMs: number): boolean => atMs > last.atMs && atMs <= next.atMs;
    // What last worked: a hung disk stops a leader long after the fault, since its followers write on.
    const acked = acks.findLast(isWithin);
    const hit = faults.findLast(({ atMs, members }) => isWithin(atMs) && members.includes(last.member))?.atMs;
    const doubted = sorted.find(({ atMs, role }) => isWithin(atMs) && role !== 'leader')?.atMs;
    const lostMs = acked === undefined && hit === undefined ? (doubted ?? next.atMs) : Math.max(acked ?? 0, hit ?? 0);
    failovers.push([Math.max(fromMs, lostMs), next.atMs]);
  }
  // Leaders before the time that is measured: the last of them led when it began.
  const first = leaders.findLastIndex(([, sinceMs]) => sinceMs <= fromMs);
  const terms = sorted.filter(({ atMs }) => atMs <= toMs);
  const termAt = (untilMs: number): number =>
    terms.reduce((most, { atMs, term }) => (atMs <= untilMs ? Math.max(most, term) : most), 0);
  return {
    leaders: leaders.slice(Math.max(0, first)),
    failovers,
    gaps: joined([...failovers, ...silences(writes, acks, { fromMs, toMs })]),
    elections: termAt(toMs) - termAt(fromMs),
  };
}

function silences(
  writes: Account['writes'],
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
      return untilMs - waitsFromMs > SILENCE_MS ? [[waitsFromMs, untilMs]] : [];
    },
  );
}

/** Times that overlap become one. */
function joined(gaps: readonly [number, number][]): [number, number][] {
  const result: [number, number][] = [];
  for (const [fromMs, toMs] of gaps.toSorted((a, b) => a[0] - b[0])) {
    const last = result.at(-1);
    if (last !== undefined && fromMs <= last[1]) last[1] = Math.max(last[1], toMs);
    else result.push([fromMs, toMs]);
  }
  return result;
}
