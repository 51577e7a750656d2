/**
 * Runs the self-tests of a node: at startup, soon after changes, and periodically. A test that keeps failing is
 * reported as a problem.
 * Read next: probes.ts, container-probe.ts, machines-probe.ts (what is tested).
 */
import { backoffMs } from '#src/base/backoff.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NetworkCheckResult } from '#src/base/ports/dataplane.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';

/**
 * The interval between runs. Together with the time that a failure must last, it ensures that a failure is reported
 * everywhere within a minute.
 */
const EVERY_MS = 40_000;
/** The minimum time between runs triggered by changes, since a rollout changes the rules many times a second. */
const AFTER_CHANGE_MS = 10_000;
/** The backoff after a test that failed or is pending. It doubles from `firstMs` up to `maxMs`. */
const RETRY = { firstMs: 100, maxMs: 3000 };
const COSTLY_RETRY = { firstMs: 500, maxMs: EVERY_MS };

export interface SelfTest extends NetworkCheckResult {
  name: string;
  /** Only for a failed test: the `part` of the problem that the failure becomes if it lasts. */
  part?: string;
}

/** Returns the latest result of one of this node's tests. */
export type SelfTestResultLookup = (name: string) => NetworkCheckResult | undefined;

/** One attempt that gives the results of one or more tests. */
export interface SelfTestProbe<Name extends string = string> {
  /** The problem to report when each test fails. */
  tests: Record<Name, ProblemKind>;
  /**
   * Runs the probe. A test without a result does not currently apply to this node. Rejects if the probe itself cannot
   * run.
   */
  run(resultOf: SelfTestResultLookup): Promise<Partial<Record<Name, NetworkCheckResult>>>;
  /**
   * The tests that this probe depends on. It runs when their results change, instead of after each change of the rules.
   */
  after?: readonly string[];
  /** Marks an expensive probe, which runs only on request once it has passed. */
  isCostly?: true;
  /** Subscribes to events that should run the probe at once by calling `wake`. Returns the unsubscribe function. */
  watch?(wake: () => void): () => void;
  /** The delay between the start of the node and the first run; none by default. */
  firstMs?: number;
}

export interface SelfTests {
  start(): void;
  stop(): void;
  /** Call this when something that the tests depend on has changed. */
  changed(): void;
  /** Runs all tests now, and resolves when they have finished or after `waitMs`. */
  runNow(waitMs: number): Promise<void>;
  results(): SelfTest[];
}

export function createSelfTests(options: { clock: Clock; log: Log; probes: readonly SelfTestProbe[] }): SelfTests {
  const { clock } = options;
  const results = new Map<string, NetworkCheckResult>();
  const runners = options.probes.map((probe) => createRunner(probe, { ...options, results, onResult }));

  function onResult(name: string): void {
    for (const runner of runners) runner.resultChanged(name);
  }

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
    results: () =>
      [...results].map(([name, found]) => {
        const kind = options.probes.find(({ tests }) => name in tests)?.tests[name];
        return found.result === 'failed' && kind !== undefined
          ? { name, ...found, part: kind.part }
          : { name, ...found };
      }),
  };
}

interface RunnerParts {
  clock: Clock;
  log: Log;
  results: Map<string, NetworkCheckResult>;
  /** Called when a test's result differs from its previous one. */
  onResult: (name: string) => void;
}

function createRunner(probe: SelfTestProbe, { clock, log, results, onResult }: RunnerParts) {
  const tests = Object.entries(probe.tests);
  const retry = probe.isCostly ? COSTLY_RETRY : RETRY;
  /** The number of consecutive runs that failed or were pending. */
  let unsettledRuns = 0;
  let lastMs = -Infinity;
  let isStopped = false;
  let next: PromiseWithResolvers<void> | undefined;
  let unwatch: (() => void) | undefined;

  const has = (result: NetworkCheckResult['result']): boolean =>
    tests.some(([name]) => results.get(name)?.result === result);

  function record(resultOf: SelfTestResultLookup): void {
    for (const [name, kind] of tests) {
      const before = results.get(name);
      const found = resultOf(name);
      const failure = found?.result === 'failed' ? found.detail : undefined;
      if (failure !== undefined && before?.result !== 'failed')
        log.debug('a health self-test of this node failed', { name, detail: failure });
      if (found === undefined) results.delete(name);
      else results.set(name, found);
      reportOrClearProblem(log.problems, kind, failure);
      if (before !== undefined && found?.result !== before.result) onResult(name);
    }
  }

  async function runProbe(): Promise<number | undefined> {
    const asked = next;
    next = undefined;
    try {
      const found = await probe.run((name) => results.get(name));
      if (!isStopped) record((name) => found[name]);
    } catch (error) {
      record(() => ({ result: 'not measured', detail: 'the self-test cannot run' }));
      throw error;
    } finally {
      lastMs = clock.monotonicMs();
      asked?.resolve();
    }
    const isSettled = !has('failed') && !has('pending');
    unsettledRuns = isSettled ? 0 : unsettledRuns + 1;
    if (!isSettled) return backoffMs(retry, unsettledRuns + 1);
    return probe.isCostly ? Infinity : undefined;
  }

  function wake(): void {
    if (probe.isCostly && has('passed')) return;
    unsettledRuns = 0;
    loop.soon();
  }

  const effect = `It is unknown whether this works on this node: ${tests.map(([name]) => name).join(', ')}.`;
  const loop = createLoop({
    clock,
    log,
    run: runProbe,
    pauseMs: EVERY_MS,
    retryMs: retry.maxMs,
    problem: { part: 'self-test', effect },
  });
  record(() => ({
    result: probe.firstMs === undefined ? 'pending' : 'not measured',
    detail: 'the node has just started',
  }));
  return {
    start(): void {
      unwatch = probe.watch?.(wake);
      loop.start(probe.firstMs ?? 0);
    },
    stop(): void {
      isStopped = true;
      unwatch?.();
      loop.stop();
      next?.resolve();
    },
    changed(): void {
      if (lastMs === -Infinity || probe.after !== undefined) return;
      // A test that is failing or pending may have been waiting for this change.
      const isWaiting = unsettledRuns > 0;
      loop.soon(isWaiting ? retry.firstMs : Math.max(0, lastMs + AFTER_CHANGE_MS - clock.monotonicMs()));
    },
    resultChanged(name: string): void {
      if (!probe.after?.includes(name)) return;
      // The test becomes pending again: the reason why it was not measured may no longer apply, and callers must wait
      // for its next result.
      if (has('not measured')) record(() => ({ result: 'pending', detail: `the self-test '${name}' has just ended` }));
      wake();
    },
    runNow(): Promise<void> {
      next ??= Promise.withResolvers();
      loop.soon();
      return next.promise;
    },
  };
}

/**
 * Returns the result to report for a test whose prerequisites have not all passed; undefined if they have, and it can
 * run.
 */
export function resultIfPrerequisiteUnmet(
  names: readonly string[],
  resultOf: SelfTestResultLookup,
): NetworkCheckResult | undefined {
  for (const name of names) {
    const { result = 'not measured', detail = '' } = resultOf(name) ?? {};
    if (result === 'failed') return { result: 'not measured', detail: `the self-test '${name}' fails` };
    if (result !== 'passed') return { result, detail };
  }
  return undefined;
}
