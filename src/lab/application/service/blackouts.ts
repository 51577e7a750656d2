/**
 * A blackout is a control experiment that freezes all Pods of a workload for a moment, before the default faults are
 * injected. If no request fails or slows, the generated load does not depend on that workload, and it would pass any
 * fault.
 */
import { quantileOfSorted } from '../../measurement/statistics.ts';
import type { Visit } from '../history.ts';
import type { RunControl } from '../run-control.ts';
import { type ApplicationPod, type ApplicationTestbed, fullNameOfPod } from '../testbed.ts';
import type { ServiceVisitors } from './visitors.ts';
import { type ApplicationWorkload, labelOfWorkload, targetOfWorkload } from '#src/lab/manifests/workloads.ts';

/** Too short for a probe or a failover to react. */
const BLACKOUT = { ms: 2000, requests: 10 };
/** A single request is slow from this time on, and the median from a lower one, as when a short timeout precedes a fallback. */
const SLOW = { times: 3, singleMsMin: 250, medianMsMin: 25 };
/** One bad request may be an accident of the machine. */
const BAD_MIN = 2;
const CALM = { ms: 500, requests: 5 };
/** A service that needs over 6 s for the requests that a freeze has queued is more than three quarters busy without any fault. */
const RECOVERY_MS = { atLowestRate: 120_000, other: 6000 };

interface BlackoutHost {
  testbed: ApplicationTestbed;
  control: RunControl;
  /** They have just measured their baseline. */
  visitors: ServiceVisitors;
}

const forMsMin = (rate: number): number => Math.max(BLACKOUT.ms, (1000 * BLACKOUT.requests) / rate);
const ownMsOf = ({ latencyMs, lateMs }: Visit): number => latencyMs - lateMs;
const quantileMsOf = (visits: readonly Visit[], quantile: number): number =>
  quantileOfSorted(
    visits.map(ownMsOf).sort((a, b) => a - b),
    quantile,
  );

/**
 * The first crash ends the blackouts, since each further one would double that Pod's back-off. The remaining workloads are
 * then kept without this evidence.
 * @throws those of RUN_END_CODES.
 */
export async function findReachedWorkloads(
  workloads: readonly ApplicationWorkload[],
  { testbed, control, visitors }: BlackoutHost,
): Promise<{ reached: ApplicationWorkload[]; isComplete: boolean }> {
  const { rate, lowerRates } = visitors.spec;
  const limitMs =
    lowerRates.length === 0 ? RECOVERY_MS.atLowestRate : (RECOVERY_MS.other * forMsMin(rate)) / BLACKOUT.ms;
  const findCrashedPod = await watchForCrashes(workloads, testbed);
  const slowMs = SLOW.times * quantileMsOf(visitors.visits, 0.9);
  const isBad = (one: Visit): boolean =>
    visitors.isSound(one) && (!one.isOk || ownMsOf(one) > Math.max(slowMs, SLOW.singleMsMin));
  const forMs = Math.ceil(Math.max(forMsMin(rate), 2 * slowMs));
  const reached: ApplicationWorkload[] = [];
  for (const [at, workload] of workloads.entries()) {
    const order = { kind: 'pause', target: targetOfWorkload(workload), namespace: workload.namespace };
    const { ended } = await testbed.inject({ ...order, for: `${forMs}ms` });
    const fromMs = testbed.nowMs();
    await ended;
    const toMs = testbed.nowMs();
    const failure = `the service did not recover from a freeze of ${labelOfWorkload(workload)} for ${forMs / 1000} s`;
    const calmCount = Math.max(CALM.requests, Math.ceil((CALM.ms * rate) / 1000));
    await control.until({ what: 'the recovery from a freeze', failure, blame: 'load', limitMs }, async () => {
      const isCalm = visitors.visits.slice(-calmCount).every((one) => one.atMs >= toMs && !isBad(one));
      return isCalm || (await findCrashedPod()) ? undefined : `at ${rate} requests a second, some fail or are slow`;
    });
    const crashed = await findCrashedPod();
    if (crashed !== undefined) {
      control.show(
        `the Pod ${crashed} has crashed after the freeze of ${labelOfWorkload(workload)}, so no more are frozen`,
      );
      return { reached: [...reached, ...workloads.slice(at)], isComplete: false };
    }
    const during = visitors.visits.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    // Requests that were not measured show nothing, and a workload is spared only on evidence.
    const isUnknown = during.filter((one) => visitors.isSound(one)).length < during.length / 2 + BAD_MIN;
    const isShown =
      isUnknown ||
      during.filter(isBad).length >= BAD_MIN ||
      quantileMsOf(during, 0.5) > Math.max(slowMs, SLOW.medianMsMin);
    if (isShown) reached.push(workload);
  }
  return { reached, isComplete: true };
}

/** Returns a function that names a Pod whose container has exited since this call. */
async function watchForCrashes(
  workloads: readonly ApplicationWorkload[],
  testbed: ApplicationTestbed,
): Promise<() => Promise<string | undefined>> {
  const namespaces = [...new Set(workloads.map(({ namespace }) => namespace))];
  const list = async () => (await Promise.all(namespaces.map((one) => testbed.podsOf('', one)))).flat();
  const stateOf = ({ restarts = 0, waiting = '' }: ApplicationPod): string => `${restarts} ${waiting}`;
  const before = new Map(
    (await list()).filter(({ isReady }) => isReady).map((pod) => [fullNameOfPod(pod), stateOf(pod)]),
  );
  return async () =>
    (await list()).find((pod) => (before.get(fullNameOfPod(pod)) ?? stateOf(pod)) !== stateOf(pod))?.name;
}
