/** Runs a simulation in this process: one event at a time, with all promises settled in between. */
import { createHash } from 'node:crypto';
import type { SimHost } from '#src/sim/engine.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import type { SimOptions } from '#src/lab/simulated/seed-options.ts';
import type { SimSeedOutcome } from '#src/lab/simulated/seed-totals.ts';

/** The number of simulated events between two turns of the real event loop, which handles signals and output. */
const stepsPerTurn = 20_000;
/**
 * The longest time between two real event-loop turns. An external consensus program makes simulated events slow,
 * especially on a busy machine, and a worker must still send its heartbeats.
 */
const turnMsMax = 500;
const stepsPerLook = 256;

/**
 * `process._tickCallback`, which Node.js keeps for embedders, runs all pending microtasks at once when it is called
 * outside a microtask. A turn of the real event loop for every simulated event would be much slower.
 */
const runMicrotasks = (process as unknown as { _tickCallback: () => void })._tickCallback;

/** Creates the host that drives a simulation. An unhandled rejection is a bug in Kontiki and aborts the run. */
export function createSimHost(): SimHost & { close(): void } {
  const failures: unknown[] = [];
  const note = (reason: unknown): void => void failures.push(reason);
  process.on('unhandledRejection', note);
  return {
    settle() {
      runMicrotasks();
      if (failures.length > 0) throw failures.shift();
    },
    sha256: () => {
      const hash = createHash('sha256');
      return { update: (bytes) => void hash.update(bytes), digest: () => hash.digest() };
    },
    loop: (step) =>
      new Promise((resolve, reject) => {
        const turn = (): void => {
          try {
            const endMs = performance.now() + turnMsMax;
            for (let i = 1; i <= stepsPerTurn; i += 1) {
              if (!step()) return resolve();
              if (i % stepsPerLook === 0 && performance.now() > endMs) break;
            }
            setImmediate(turn);
          } catch (error) {
            reject(error instanceof Error ? error : new Error(String(error)));
          }
        };
        setImmediate(turn);
      }),
    close: () => void process.off('unhandledRejection', note),
  };
}

/** The callers that are waiting in `waitForPromisesToSettle`, in arrival order. */
const waiting: (() => void)[] = [];
let isTurning = false;
/**
 * The number of waiters that are resumed per real event-loop turn. This corresponds to a few milliseconds of simulating
 * nodes.
 */
const settledPerTurn = 100;

/**
 * Resolves when every promise that can settle has settled, for simulations that are driven by an async function.
 * Node.js runs all microtasks and checks for unhandled rejections before the next waiter resumes, as it does between
 * two `setImmediate` callbacks. A real event-loop turn for each waiter would use a sixth of the CPU time of simulating
 * nodes.
 */
export function waitForPromisesToSettle(): Promise<void> {
  return new Promise((resolve) => {
    waiting.push(resolve);
    if (waiting.length === 1 && !isTurning) setImmediate(settleWaiting);
  });
}

function settleWaiting(): void {
  isTurning = true;
  try {
    // Resume one waiter at a time, so that everything it triggers has settled before the next waiter continues.
    for (let i = 0; i < settledPerTurn && waiting.length > 0; i += 1) {
      waiting.shift()?.();
      runMicrotasks();
    }
  } finally {
    isTurning = false;
    if (waiting.length > 0) setImmediate(settleWaiting);
  }
}

/** Runs a simulation of full nodes. An unhandled rejection is a bug in Kontiki and aborts the run. */
export async function runAsyncSimulation<T>(play: (settle: () => Promise<void>) => Promise<T>): Promise<T> {
  const failures: unknown[] = [];
  const note = (reason: unknown): void => void failures.push(reason);
  process.on('unhandledRejection', note);
  try {
    return await play(async () => {
      await waitForPromisesToSettle();
      if (failures.length > 0) throw failures.shift();
    });
  } finally {
    process.off('unhandledRejection', note);
  }
}

/** `kontiki sim --tier nodes`: runs a seed with full nodes, including the API server. */
export async function runFullNodeSimulation(seed: number, wanted: SimOptions): Promise<SimSeedOutcome> {
  // Imported on demand, because this is most of the program and processes that run only the consensus tier do not need
  // it.
  const { runSimulation } = await import('#src/sim/sim.ts');
  const manifests = await (await import('#src/host/manifests.ts')).readManifests();
  const startedMs = performance.now();
  const { profile, nodes = 3, writes, mutation } = wanted;
  const mutations = mutation === 'none' ? {} : { mutations: [mutation] };
  const result = await runAsyncSimulation((settle) =>
    runSimulation({ seed, profile, nodes, writes, ...mutations, manifests, settle }),
  );
  const { virtualMs, events, acknowledged, unknown, leaderChanges, faultsByKind, violations, traceHash, marks } =
    result;
  const failed = violations.length > 0;
  const faults = Object.values(faultsByKind).reduce((sum, times) => sum + times, 0);
  const seconds = (ms: number): string => (ms / 1000).toFixed(1);
  const lines = [
    `${failed ? '✘' : '✔'} seed ${seed} ${profile}: ${acknowledged} writes acknowledged, ${unknown} unknown, ` +
      `${leaderChanges} leader changes, ${faults} faults, ${events} events in ${seconds(virtualMs)} s ` +
      `(took ${seconds(performance.now() - startedMs)} s), trace ${traceHash}`,
  ];
  if (failed) {
    for (const { kind, message } of violations) lines.push(`    ${kind}: ${message}`);
    lines.push(result.details, `  again: ${replayCommand(seed, wanted)}`);
  }
  return {
    failed,
    virtualMs,
    counts: { events, acknowledged, unknown, leaderChanges },
    faults: faultsByKind,
    marks,
    violations,
    applied: result.applied,
    models: result.models,
    again: replayCommand(seed, wanted),
    traceHash,
    lines,
  };
}

function replayCommand(seed: number, { profile, nodes = 3, writes, mutation }: SimOptions): string {
  const extra = mutation === 'none' ? '' : ` --mutation ${mutation}`;
  return `${KONTIKI_INVOCATION} sim --seed ${seed} --profile ${profile} --nodes ${nodes} --writes ${writes}${extra}`;
}
