/** Measures the queues of a simulated run that has finite processors, links or disks. */
import type { ExperimentRunOutcome, ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { LevelOverTime } from '#src/lab/measurement/overload.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import type { ProcessWork } from '#src/sim/process-work.ts';
import type { ExperimentBandwidths } from './bandwidths.ts';

export interface FiniteResources {
  work: ProcessWork | undefined;
  bandwidths: ExperimentBandwidths | undefined;
}

export class QueueMeter {
  readonly #sim: SimWorld;
  readonly #zeroMs: number;
  #queues: { measure: string; read: () => number; level: LevelOverTime }[];

  /** Create it when the window begins. */
  constructor(sim: SimWorld, { network, disk, durationMs }: ExperimentWorld, { work, bandwidths }: FiniteResources) {
    this.#sim = sim;
    this.#zeroMs = sim.nowMs();
    const readers = {
      ...(work && { queuedRequests: () => work.queuedRequests }),
      ...(network.bandwidth && { queuedLinkBytes: () => bandwidths!.links.queuedBytes }),
      ...(disk.bytesPerSecond !== undefined && { queuedDiskBytes: () => bandwidths!.disks.queuedBytes }),
    };
    this.#queues = Object.entries(readers).map(([measure, read]) => ({
      measure,
      read,
      level: new LevelOverTime(durationMs),
    }));
  }

  /** Called after each event. */
  sample(): void {
    for (const { read, level } of this.#queues) level.set(read(), this.#sim.nowMs() - this.#zeroMs);
  }

  /** Ends the window. */
  end(): Required<Pick<ExperimentRunOutcome, 'values' | 'overTime'>> {
    const windowMs = this.#sim.nowMs() - this.#zeroMs;
    const ended = this.#queues.map(({ measure, level }) => ({ measure, ...level.end(windowMs) }));
    this.#queues = [];
    return {
      values: Object.fromEntries(ended.map(({ measure, mean }) => [measure, mean])),
      overTime: Object.fromEntries(ended.map(({ measure, slots }) => [measure, slots])),
    };
  }
}
