/**
 * Runs the self-tests of a node: at its start, soon after changes, and again and again. A test that keeps failing is a problem.
 * Read next: probes.ts (what is tested).
 */
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { TestResult } from '#src/base/ports/dataplane.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { observe } from '#src/base/problems.ts';

/** With the time that a failure must last, every view names it within a minute. */
const EVERY_MS = 40_000;
/** A rollout changes the rules many times a second. */
const AFTER_CHANGE_MS = 10_000;
const RETRY_MS = 100;
const RETRY_MS_MAX = 3000;

export interface SelfTest extends TestResult {
  name: string;
}

/** One attempt that gives the results of one or more tests. */
export interface Probe<Name extends string = string> {
  /** What the failure of each test means. */
  tests: Record<Name, ProblemKind>;
  /** Rejects when the probe itself cannot run. */
  run(): Promise<Record<Name, TestResult>>;
  /** The time from the start of the node to the first run; absent: none. */
  firstMs?: number;
}

export interface SelfTests {
  start(): void;
  stop(): void;
  /** Something that the tests depend on has changed. */
  changed(): void;
  /** Runs all now, and resolves when they have ended, or after `waitMs`. */
  runNow(waitMs: number): Promise<void>;
  results(): SelfTest[];
}

export function createSelfTests(options: { clock: Clock; log: Log; probes: readonly Probe[] }): SelfTests {
  const { clock } = options;
  const results = new Map<string, TestResult>();
  const runners = options.probes.map((probe) => createRunner(probe, { ...options, results }));
  return {
    start() {
      for (const runner of runners) runner.start();
    },
    stop() {
      for (const runner of runners) runner.stop();
    },
    changed() {
      for (const runner of runners) runner.changed();
    },
    async runNow(waitMs) {
      const late = Promise.withResolvers<void>();
      const timer = clock.after(waitMs, late.resolve);
      await Promise.race([Promise.all(runners.map((runner) => runner.runNow())), late.promise]);
      timer.cancel();
    },
    results: () => [...results].map(([name, result]) => ({ name, ...result })),
  };
}

function createRunner(
  probe: Probe,
  { clock, log, results }: { clock: Clock; log: Log; results: Map<string, TestResult> },
) {
  const tests = Object.entries(probe.tests);
  let retryMs = RETRY_MS;
  let lastMs = -Infinity;
  let isStopped = false;
  let next: PromiseWithResolvers<void> | undefined;

  function record(resultOf: (name: string) => TestResult): void {
    for (const [name, kind] of tests) {
      const { result, detail } = resultOf(name);
      if (result === 'failed' && results.get(name)?.result !== 'failed')
        log.debug('a self-test failed', { name, detail });
      results.set(name, { result, detail });
      observe(log.problems, kind, result === 'failed' ? detail : undefined);
    }
  }

  async function look(): Promise<number | undefined> {
    const asked = next;
    next = undefined;
    try {
      const found = await probe.run();
      if (!isStopped) record((name) => found[name]!);
    } catch (error) {
      record(() => ({ result: 'not measured', detail: 'the self-test cannot run' }));
      throw error;
    } finally {
      lastMs = clock.monotonicMs();
      asked?.resolve();
    }
    const isSettled = tests.every(([name]) => !['failed', 'pending'].includes(results.get(name)?.result ?? ''));
    retryMs = isSettled ? RETRY_MS : Math.min(2 * retryMs, RETRY_MS_MAX);
    return isSettled ? undefined : retryMs;
  }

  const effect = `It is unknown whether this works on this node: ${tests.map(([name]) => name).join(', ')}.`;
  const loop = createLoop({
    clock,
    log,
    look,
    pauseMs: EVERY_MS,
    retryMs: RETRY_MS_MAX,
    problem: { part: 'self-test', effect },
  });
  record(() => ({
    result: probe.firstMs === undefined ? 'pending' : 'not measured',
    detail: 'the node has just started',
  }));
  return {
    start: (): void => loop.start(probe.firstMs ?? 0),
    stop(): void {
      isStopped = true;
      loop.stop();
      next?.resolve();
    },
    changed(): void {
      if (lastMs === -Infinity) return;
      // The change may be what a test was waiting for.
      loop.soon(retryMs > RETRY_MS ? RETRY_MS : Math.max(0, lastMs + AFTER_CHANGE_MS - clock.monotonicMs()));
    },
    runNow(): Promise<void> {
      next ??= Promise.withResolvers();
      loop.soon();
      return next.promise;
    },
  };
}
