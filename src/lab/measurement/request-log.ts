/** Computes the metrics of a measurement's run from its client requests. Simulated and real runs share it. Pure. */
import type { ExperimentRunOutcome, ExperimentWorld } from './experiment.ts';
import type { TimelineRequest } from './timeline-data.ts';
import { measuresOfGroups } from './measures.ts';
import { isScarce, LevelOverTime, TIME_SLOTS } from './overload.ts';
import { absentFor } from './phases.ts';

const LONG_MS = 50;
/** The one-way delays that a write can take without a fault. Through the API it may need a read first. */
const API_TRIPS = 10;
export const REPLICA_TRIPS = 5;
/** `finalGoodput` is of this last part of `duration`. */
const FINAL_SLOTS = TIME_SLOTS / 5;

export type RequestResult = 'ok' | 'stale' | 'refused' | 'unknown';

/** A write that waits for longer than this is held up by more than links and disks. */
export function longWaitMsOf({ network, disk }: ExperimentWorld, trips = API_TRIPS): number {
  const links = [network, ...(network.links ?? [])];
  const linkMs = Math.max(...links.map(({ delayMs, jitterMs }) => delayMs + jitterMs));
  // Clients with a place have two more trips, and of a distribution only the median is known here.
  const isPlain = network.links === undefined && network.delay === undefined;
  return LONG_MS + (isPlain ? trips : API_TRIPS) * (linkMs + disk.syncMs);
}

/**
 * Latencies and failures are of the requests that began in the window. Throughput is of the answers that came in it, since
 * an overloaded cluster answers all requests in the end.
 */
export class RequestLog {
  /** Their times are in ms since the window began. */
  readonly requests: TimelineRequest[] = [];
  readonly #counts = { staleReads: 0, refusedReads: 0, refusedWrites: 0, unknownWrites: 0 };
  readonly #answers = { write: 0, read: 0 };
  readonly #latenciesMs = { write: [] as number[], read: [] as number[] };
  readonly #groupSamples: Record<string, number[]> = {};
  readonly #slots = {
    write: new Float64Array(TIME_SLOTS),
    read: new Float64Array(TIME_SLOTS),
    sent: new Float64Array(TIME_SLOTS),
  };
  #sent = 0;
  /** The requests that have not ended, those of the warm-up too. */
  #waiting = 0;
  readonly #waitingOverTime: LevelOverTime;
  readonly #unansweredMs: number[] = [];
  #unavailableMs = 0;
  /** The start of the first write since the last acknowledgement. */
  #waitingSinceMs: number | undefined;
  #zeroMs = Infinity;
  #endMs = Infinity;
  #open = 0;
  readonly #world: ExperimentWorld;
  readonly #longMs: number;

  constructor(world: ExperimentWorld, trips?: number) {
    this.#world = world;
    this.#waitingOverTime = new LevelOverTime(world.durationMs);
    for (const name of measuresOfGroups(world.load)) this.#groupSamples[name] = [];
    this.#longMs = longWaitMsOf(world, trips);
  }

  get writes(): number {
    return this.#answers.write;
  }

  /** Begins the window. */
  begin(nowMs: number): void {
    this.#zeroMs = nowMs;
    if (this.#waitingSinceMs !== undefined) this.#waitingSinceMs = nowMs;
  }

  end(nowMs: number): void {
    this.#endMs = nowMs;
  }

  /** Counts each time that a request goes to a member. */
  countSent(nowMs: number): void {
    if (!this.#isInWindow(nowMs)) return;
    this.#sent += 1;
    this.#countInSlot('sent', nowMs);
  }

  /** Returns the function that ends the request. */
  began(kind: 'write' | 'read', group: string, beganMs: number): (result: RequestResult, nowMs: number) => void {
    const isMeasured = this.#isInWindow(beganMs);
    if (isMeasured) this.#open += 1;
    if (kind === 'write') this.#waitingSinceMs ??= beganMs;
    this.#countWaiting(1, beganMs);
    return (result, nowMs) => {
      this.#countWaiting(-1, nowMs);
      const isAnswered = result === 'ok' || result === 'stale';
      if (isAnswered) this.#countAnswer(kind, { beganMs, nowMs });
      if (!isMeasured) return;
      this.#open -= 1;
      const latencyMs = nowMs - beganMs;
      this.requests.push({ atMs: beganMs - this.#zeroMs, latencyMs, outcome: isAnswered ? 'ok' : 'failed' });
      if (result === 'stale') this.#counts.staleReads += 1;
      if (isAnswered) {
        this.#latenciesMs[kind].push(latencyMs);
        if (group !== '') this.#groupSamples[`${kind}Ms@${group}`]!.push(latencyMs);
      } else if (kind === 'read') this.#counts.refusedReads += 1;
      else this.#counts[result === 'refused' ? 'refusedWrites' : 'unknownWrites'] += 1;
    };
  }

  isSettled(): boolean {
    return this.#open === 0 && !this.#isInWindow(this.#waitingSinceMs ?? Infinity);
  }

  /** Call it at the end of the drain, before the faults are healed. */
  measures(): Pick<ExperimentRunOutcome, 'values' | 'samples' | 'throughput' | 'absent' | 'overTime'> {
    const { durationMs, faults } = this.#world;
    const { write: writeMs, read: readMs } = this.#latenciesMs;
    const { write: writes, read: reads } = this.#answers;
    const rateOf = (count: number): number => (count * 1000) / (this.#endMs - this.#zeroMs);
    const perSecond = (slots: Float64Array): number[] =>
      Array.from(slots, (count) => Math.round((count * TIME_SLOTS * 1000) / durationMs));
    const hasScarcity = isScarce(this.#world);
    const hasThroughput = (faults.length > 0 || hasScarcity) && this.requests.length > 0;
    const waiting = this.#waitingOverTime.end(this.#endMs - this.#zeroMs);
    const answers = this.#slots.write.map((count, at) => count + this.#slots.read[at]!);
    const finalAnswers = answers.subarray(-FINAL_SLOTS).reduce((sum, count) => sum + count, 0);
    const openMs = Math.max(0, this.#endMs - (this.#waitingSinceMs ?? Infinity));
    return {
      values: {
        writes,
        reads,
        writesPerSecond: rateOf(writes),
        readsPerSecond: rateOf(reads),
        goodput: rateOf(writes + reads),
        finalGoodput: (finalAnswers * TIME_SLOTS * 1000) / (FINAL_SLOTS * durationMs),
        sentPerSecond: rateOf(this.#sent),
        waitingRequests: waiting.mean,
        ...this.#counts,
        unavailableMs: this.#unavailableMs + openMs,
      },
      samples: { unansweredMs: [...this.#unansweredMs], writeMs, readMs, ...this.#groupSamples },
      ...(openMs > 0 && { absent: absentFor('unansweredMs', 'no write was acknowledged any more') }),
      ...(hasThroughput && {
        overTime: {
          goodput: perSecond(answers),
          sentPerSecond: perSecond(this.#slots.sent),
          waitingRequests: waiting.slots,
        },
        throughput: { writes: perSecond(this.#slots.write), reads: perSecond(this.#slots.read) },
      }),
    };
  }

  #isInWindow(atMs: number): boolean {
    return atMs >= this.#zeroMs && atMs < this.#endMs;
  }

  #countWaiting(by: number, nowMs: number): void {
    this.#waiting += by;
    this.#waitingOverTime.set(this.#waiting, Math.min(nowMs, this.#endMs) - this.#zeroMs);
  }

  #countInSlot(what: 'write' | 'read' | 'sent', nowMs: number): void {
    const slot = Math.floor(((nowMs - this.#zeroMs) / this.#world.durationMs) * TIME_SLOTS);
    if (slot < TIME_SLOTS) this.#slots[what][slot]! += 1;
  }

  #countAnswer(kind: 'write' | 'read', { beganMs, nowMs }: { beganMs: number; nowMs: number }): void {
    if (this.#isInWindow(nowMs)) {
      this.#answers[kind] += 1;
      this.#countInSlot(kind, nowMs);
    }
    if (kind === 'read') return;
    const sinceMs = this.#waitingSinceMs ?? nowMs;
    this.#waitingSinceMs = undefined;
    // On long links an outage can be shorter than a write. It then shows in the writes that were under way.
    const isOutage = nowMs - sinceMs > LONG_MS && nowMs - Math.min(sinceMs, beganMs) > this.#longMs;
    if (!isOutage || !this.#isInWindow(sinceMs)) return;
    this.#unansweredMs.push(nowMs - sinceMs);
    this.#unavailableMs += Math.min(nowMs, this.#endMs) - sinceMs;
  }
}
