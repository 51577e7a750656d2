/** Draws the faults of a run from its seed. All variants get the same. Pure. */
import { createPrng } from '#src/lab/sim/random.ts';
import type { ApplicationFaultEntry } from './experiment.ts';

/** The range of the time for which a healthy application takes writes before a fault. */
const CALM_MS = { min: 1000, max: 3000 };

export interface ScheduledFault {
  entry: ApplicationFaultEntry;
  calmMs: number;
  /** Chooses the Pod, and the blocks that a power cut keeps. */
  draw: number;
}

export function scheduleApplicationFaults(entries: readonly ApplicationFaultEntry[], seed: number): ScheduledFault[] {
  const prng = createPrng(seed, 'lab/application');
  const left = entries.flatMap((entry) => Array.from({ length: entry.times }, () => entry));
  return Array.from({ length: left.length }, () => ({
    entry: left.splice(prng.below(left.length), 1)[0]!,
    calmMs: CALM_MS.min + prng.below(CALM_MS.max - CALM_MS.min),
    draw: prng.uint32(),
  }));
}
