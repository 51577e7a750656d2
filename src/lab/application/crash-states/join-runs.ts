/**
 * Merges the runs of a crash-consistency test that have each covered one recording, so that they get one verdict. Pure.
 */
import { type CrashStateCheck, type CrashStatesRun, createCrashStatesRun } from './testbed.ts';

/** `missing` says why the runs are not all. Their findings stand then, but they cannot pass. */
export function joinCrashStatesRuns(runs: readonly CrashStatesRun[], missing: readonly string[]): CrashStatesRun {
  const joined = createCrashStatesRun();
  for (const { rounds, findings, accepted, unconfirmed, applied, clusters, ...optional } of runs) {
    Object.assign(joined, optional);
    joined.rounds.push(...rounds);
    // The rounds count the states of a cause, and a second finding of it would count them twice.
    joined.findings.push(...findings.filter((one) => joined.findings.every(({ cause }) => cause !== one.cause)));
    joined.accepted = joined.accepted.concat(accepted);
    joined.unconfirmed.push(...unconfirmed);
    joined.clusters = Math.max(joined.clusters, clusters);
    for (const [check, count] of Object.entries(applied) as [CrashStateCheck, number][])
      joined.applied[check] = (joined.applied[check] ?? 0) + count;
  }
  if (missing.length > 0) joined.end ??= { reason: missing.join('; '), isMistake: false };
  return joined;
}
