/**
 * The overload metrics of a measurement with a limited resource, such as bandwidth: how many requests wait, and whether
 * the clients recover. Pure.
 */
import { clientGroupsOf, type ExperimentRunOutcome, type ExperimentWorld } from './experiment.ts';
import type { RunTimeline, TimelineRequest } from './timeline-data.ts';

/** The number of equal parts of the window for which rates and the lengths of queues are kept. */
export const TIME_SLOTS = 100;

/** A report without `measures` has these only if a variant `isScarce`. */
export const OVERLOAD_MEASURES = [
  'goodput',
  'finalGoodput',
  'sentPerSecond',
  'waitingRequests',
  'recoveryMs',
  'queuedRequests',
];

export const isScarce = ({ network, disk, work, load }: ExperimentWorld): boolean =>
  (network.bandwidth ?? disk.bytesPerSecond ?? work?.queueMax) !== undefined ||
  clientGroupsOf(load).some(({ patience, changes }) => (patience ?? changes) !== undefined);

/** The length of a queue, as its mean in each part of the window. */
export class LevelOverTime {
  readonly #sums = new Float64Array(TIME_SLOTS);
  readonly #slotMs: number;
  #total = 0;
  #level = 0;
  #sinceMs = 0;

  constructor(durationMs: number) {
    this.#slotMs = durationMs / TIME_SLOTS;
  }

  /** `atMs` is the time since the window began, and is negative before. */
  set(level: number, atMs: number): void {
    if (level !== this.#level) this.#passTo(atMs);
    this.#level = level;
  }

  /** The window of a story may be longer than `duration`. Only the mean covers the rest. */
  end(windowMs: number): { mean: number; slots: number[] } {
    this.#passTo(windowMs);
    return { mean: this.#total / windowMs, slots: Array.from(this.#sums, (sum) => round(sum / this.#slotMs)) };
  }

  #passTo(atMs: number): void {
    const fromMs = this.#sinceMs;
    if (atMs <= fromMs) return;
    this.#sinceMs = atMs;
    this.#total += this.#level * (atMs - fromMs);
    for (let at = Math.floor(fromMs / this.#slotMs); at < TIME_SLOTS && at * this.#slotMs < atMs; at += 1)
      this.#sums[at]! += this.#level * (Math.min(atMs, (at + 1) * this.#slotMs) - Math.max(fromMs, at * this.#slotMs));
  }
}

const round = (value: number): number => Number(value.toPrecision(4));

/**
 * The clients have recovered when, after the last fault or change of the load has ended, no more of them wait than did on
 * average before the first.
 */
export function measureRecovery(
  { load, durationMs }: ExperimentWorld,
  { requests, faults }: Pick<RunTimeline, 'requests' | 'faults'>,
): Partial<Pick<ExperimentRunOutcome, 'values' | 'absent'>> {
  const triggers = [...faults, ...clientGroupsOf(load).flatMap(({ changes = [] }) => changes)];
  const firstMs = Math.min(...triggers.map(({ fromMs }) => fromMs));
  const lastMs = Math.max(...triggers.map(({ toMs }) => toMs));
  if (triggers.length === 0 || requests.length === 0 || lastMs >= durationMs) return {};
  const endOf = ({ atMs, latencyMs }: TimelineRequest): number => atMs + latencyMs;
  const waitedMs = requests.reduce((sum, one) => sum + Math.max(0, Math.min(endOf(one), firstMs) - one.atMs), 0);
  const usual = Math.ceil(waitedMs / Math.max(1, firstMs));
  const starts = Float64Array.from(requests, ({ atMs }) => atMs).sort();
  const ends = Float64Array.from(requests, endOf).sort();
  let started = 0;
  let ended = 0;
  for (let atMs = lastMs; atMs < durationMs; atMs = ends[ended] ?? Infinity) {
    while (started < starts.length && starts[started]! <= atMs) started += 1;
    while (ended < ends.length && ends[ended]! <= atMs) ended += 1;
    if (started - ended <= usual) return { values: { recoveryMs: atMs - lastMs } };
  }
  return { absent: { recoveryMs: "the clients had not recovered at the end of 'duration'" } };
}
