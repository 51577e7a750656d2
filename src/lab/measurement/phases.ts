/**
 * The three phases of a measurement's run, simulated or real: a warm-up under load, until the file's conditions hold;
 * the window, which lasts for `duration`; and a bounded drain. A request, an election or a rollout belongs to the
 * window if it began there.
 */
import type { ExperimentRun, ExperimentWorld } from './experiment.ts';

const POLL_MS = 25;
/** The most by which a warm-up is lengthened. */
const WARM_UP_EXTRA_MS = 15_000;
/** A client gives up after 10 s, and a drain that goes on for longer than this is one that waits for timers. */
const LOADED_DRAIN_MS = 30_000;
const NODES_DRAIN_MS = 120_000;
/** A Pod that must not run twice waits five minutes for its lost node. */
const STORY_EXTRA_MS = 600_000;

export interface RunClock {
  nowMs(): number;
  /** Lets this time pass, or less if `isEnough` comes true. Returns whether it has. */
  pass(ms: number, isEnough?: () => boolean): Promise<boolean>;
  /** True if the run cannot be measured any more. */
  isBroken(): boolean;
}

export interface PhasedLoad {
  /** Sends what the first requests would otherwise wait for, or miss. */
  prime(): void;
  isPrimed(): boolean;
  warmUp(): void;
  endWindow(): void;
  stop(): void;
}

export interface WarmUpParts {
  load?: PhasedLoad | undefined;
  /** True if the file's `leader` leads, or anybody if it names none. */
  isLed: () => boolean;
  handOver?: () => void;
  /** Called when the window is put off. */
  onPostponed?: ((byMs: number) => void) | undefined;
}

/**
 * Resolves when the window is to begin. That is after `warmup` if the conditions hold by then, so that the variants of a
 * seed meet the same delays at the same times. Returns the reason if the run must not be measured.
 */
export async function warmUp(
  { warmupMs, durationMs }: ExperimentWorld,
  clock: RunClock,
  { load, isLed, handOver, onPostponed }: WarmUpParts,
): Promise<string | undefined> {
  if (warmupMs === 0) {
    load?.warmUp();
    return undefined;
  }
  let zeroMs = clock.nowMs() + warmupMs;
  const limitMs = zeroMs + WARM_UP_EXTRA_MS;
  const leftMs = (): number => zeroMs - clock.nowMs();
  const leave = (ms: number): void => {
    const byMs = Math.ceil((ms - leftMs()) / POLL_MS) * POLL_MS;
    if (byMs <= 0) return;
    zeroMs += byMs;
    onPostponed?.(byMs);
  };
  const waitFor = async (holds: () => boolean): Promise<void> => {
    while (!holds() && !clock.isBroken() && clock.nowMs() < limitMs) {
      if (!isLed()) handOver?.();
      leave(POLL_MS);
      await clock.pass(POLL_MS);
    }
  };
  await waitFor(isLed);
  if (load !== undefined) {
    if (isLed()) load.prime();
    await waitFor(() => load.isPrimed());
    // A warm-up that waits for long election timeouts must not cost more requests than the window.
    const loadedMs = Math.min(warmupMs, durationMs);
    leave(loadedMs / 4);
    await clock.pass(Math.max(0, leftMs() - loadedMs));
    load.warmUp();
  }
  await clock.pass(Math.max(0, leftMs()));
  await waitFor(isLed);
  if (leftMs() > 0) await clock.pass(leftMs());
  if (load === undefined || load.isPrimed() || !isLed()) return undefined;
  return `the clients' first writes have not ended within ${WARM_UP_EXTRA_MS / 1000} s after the warm-up, so reads would miss their keys; raise 'warmup', or lower 'keys'`;
}

/** A run that begins under another leader than the file's would measure something else. One without any leader is a result. */
export function whyLeaderIsAnother(
  { leader, warmupMs }: ExperimentWorld,
  found: string | undefined,
): string | undefined {
  if (leader === undefined || found === undefined || found === leader || warmupMs === 0) return undefined;
  return `${found} leads, and ${leader} has not taken over within ${WARM_UP_EXTRA_MS / 1000} s after the warm-up; check that 'electionMs' is longer than its links, or name another 'leader'`;
}

/** Lets the window pass. It lasts to the end of a story, however short `duration` is. */
export async function passWindow(
  { durationMs, story }: ExperimentWorld,
  clock: RunClock,
  isStoryOver: () => boolean,
): Promise<void> {
  await clock.pass(durationMs);
  if (story !== undefined && !isStoryOver()) await clock.pass(STORY_EXTRA_MS, isStoryOver);
}

/** Lets the run go on, with its load and the faults that are in force, until all that began in the window has ended. */
export async function drain(
  run: ExperimentRun,
  clock: RunClock,
  { load, isSettled }: { load?: PhasedLoad | undefined; isSettled: () => boolean },
): Promise<void> {
  load?.endWindow();
  const isOver = isSettled() || (await clock.pass(LOADED_DRAIN_MS, isSettled));
  load?.stop();
  if (!isOver) await clock.pass(drainLimitMsOf(run) - LOADED_DRAIN_MS, isSettled);
}

function drainLimitMsOf({ world: { tier }, variant: { settings } }: ExperimentRun): number {
  const msOf = (name: string): number => Number(settings[name] ?? 0);
  const timersMs = 10 * msOf('electionMs') + msOf('nodeGraceMs') + msOf('podEvictionMs') + msOf('clusterGraceMs');
  return timersMs + (tier === 'consensus' ? LOADED_DRAIN_MS : NODES_DRAIN_MS);
}

/** The reason why a measure is absent from a run whose drain has reached its limit. */
export const absentFor = (measures: string, what: string): Record<string, string> =>
  Object.fromEntries(measures.split(' ').map((name) => [name, `${what}, also long after 'duration'`]));
