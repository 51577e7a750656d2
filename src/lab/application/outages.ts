/**
 * Measures the outage that each fault caused in an application: the longest time without a successful request. Pure.
 */
import { endOfAttempt } from './history.ts';
import { stalledMsIn } from './stalls.ts';
import type { ApplicationRun } from './testbed.ts';
import { blindSpansOf } from './service/costs.ts';

/**
 * Measures with the probe, or else the visitors, or else the writes. An outage belongs to the last fault that began before
 * it ended. Kontiki's own delays are left out, so this is the least that it has lasted; `withStalls` gives the most.
 */
export function outagesOf(run: ApplicationRun, { withStalls = false } = {}): number[] {
  const { writes, probes, visits = [], faults, durationMs } = run;
  const attempts = [probes, visits].find(({ length }) => length > 0) ?? writes;
  const openings = attempts.flatMap(({ atMs, lateMs = 0 }) => (lateMs > 0 ? { atMs, latencyMs: lateMs } : []));
  const own = attempts === visits ? blindSpansOf(visits, run.stalls ?? []) : [...(run.stalls ?? []), ...openings];
  const stalls = withStalls ? [] : own.sort((a, b) => a.atMs - b.atMs);
  const successes = attempts
    .filter(({ isOk }) => isOk)
    .map(endOfAttempt)
    .sort((a, b) => a - b);
  const outages = faults.map(() => 0);
  let lastMs = faults[0]?.fromMs ?? Infinity;
  let fault = 0;
  for (const atMs of [...successes, durationMs]) {
    if (atMs <= lastMs) continue;
    while ((faults[fault + 1]?.fromMs ?? Infinity) < atMs) fault += 1;
    const gap = { atMs: lastMs, latencyMs: atMs - lastMs };
    if (gap.latencyMs > outages[fault]!)
      outages[fault] = Math.max(outages[fault]!, gap.latencyMs - stalledMsIn(stalls, gap));
    lastMs = atMs;
  }
  return outages;
}
