/**
 * The fault schedule of an application run: the order and timing of its faults, drawn from the seed, and its YAML form.
 * All variants get the same schedule. Pure.
 */
import { stringify } from 'yaml';
import { createPrng } from '#src/sim/random.ts';
import type { ApplicationExperiment } from './experiment.ts';
import { type ApplicationFaultEntry, usesSeed } from './fault-entries.ts';

/** The range of the time for which a healthy application takes writes before a fault. */
const CALM_MS = { min: 1000, max: 3000 };
/** The longest wait before a fault that follows a restart, a kill or a power cut. */
const SOON_MS = 500;
/** What a fault takes beyond its `for`, with a service that recovers at once. */
const AROUND_FAULT_MS = 7000;

export const stopsPods = ({ request: { kind } }: ApplicationFaultEntry): boolean =>
  kind === 'delete' || kind === 'rollout';

export interface ScheduledFault {
  entry: ApplicationFaultEntry;
  /** The wait before it: since the application works, or since the outer fault or its recovery began. */
  afterMs: number;
  /** Chooses the Pod, and the blocks that a power cut keeps. */
  draw: number;
  meanwhile: ScheduledFault[];
  inRecovery: ScheduledFault[];
}

export function scheduleApplicationFaults(
  { faults, order }: Pick<ApplicationExperiment, 'faults' | 'order'>,
  seed: number,
): ScheduledFault[] {
  const prng = createPrng(seed, 'lab/application');
  // A stream of its own, so that an overlapping fault in the file changes nothing else in the schedule.
  const inner = createPrng(seed, 'lab/application/overlapping');
  const schedule = (entry: ApplicationFaultEntry, afterMs: number, draw: number): ScheduledFault => {
    const within = (spanMs: number) => (one: ApplicationFaultEntry) =>
      schedule(one, inner.below(spanMs), inner.uint32());
    return {
      entry,
      afterMs: entry.afterMs ?? afterMs,
      draw: entry.seed ?? draw,
      meanwhile: entry.meanwhile.map(within(Math.ceil(entry.request.forMs / 2) || SOON_MS)),
      inRecovery: entry.inRecovery.map(within(SOON_MS)),
    };
  };
  const left = faults.flatMap((entry) => Array.from({ length: entry.times }, () => entry));
  return Array.from({ length: left.length }, () =>
    schedule(
      left.splice(order === 'listed' ? 0 : prng.below(left.length), 1)[0]!,
      CALM_MS.min + prng.below(CALM_MS.max - CALM_MS.min),
      prng.uint32(),
    ),
  );
}

/** `stopMs` is how long a Pod has been seen to take to stop. */
export function estimateScheduleTime(schedule: readonly ScheduledFault[], stopMs = 0): string {
  const msOf = ({ afterMs, entry }: ScheduledFault): number =>
    afterMs + entry.request.forMs + AROUND_FAULT_MS + (stopsPods(entry) ? stopMs : 0);
  const ms = schedule.reduce((sum, fault) => sum + msOf(fault), 0);
  const minutes = Math.ceil(ms / 60_000);
  return `up to ${schedule.length} fault${schedule.length === 1 ? '' : 's'} will take about ${minutes} minute${minutes === 1 ? '' : 's'}`;
}

/** Returns the lines of an experiment's file that play exactly this schedule, with any seed. */
export function formatScheduleAsYaml(schedule: readonly ScheduledFault[]): string[] {
  const style = { collectionStyle: 'flow', lineWidth: 0 } as const;
  return [
    'order: listed',
    'faults:',
    ...schedule.map((fault) => `  - ${stringify(writtenFormOf(fault), style).trim()}`),
  ];
}

function writtenFormOf({ entry, afterMs, draw, meanwhile, inRecovery }: ScheduledFault): object {
  const { kind } = entry.request;
  const { kind: _kind, target, ...options } = entry.given;
  const isChosen = entry.pods !== 'same' && entry.pods !== entry.request.pods;
  return {
    [kind]: entry.pods === 'same' ? 'same' : target,
    ...options,
    ...(isChosen && { pods: entry.pods }),
    after: `${afterMs}ms`,
    ...(usesSeed(entry) && { seed: draw }),
    ...(meanwhile.length > 0 && { meanwhile: meanwhile.map(writtenFormOf) }),
    ...(inRecovery.length > 0 && { inRecovery: inRecovery.map(writtenFormOf) }),
  };
}
