/** Keeps an application from being blamed for a machine that is down or degraded, and says what its failover may have cost. Pure. */
import { MACHINE_DEGRADATIONS } from '#src/api/machine-conditions.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import type { ObjectIssue } from '../answers/answers.ts';
import { mergeDiagnoses } from './diagnosis.ts';
import { describeFailoverLosses, type VolumeFailover } from './failovers.ts';

/** What a program shows when it, or its database, is slow to reach. A wrong image or setting stays the application's. */
const SYMPTOMS = /^(?:Answers5\d\d|Hangs|BrokenPage|VolumeLeaseExpired|Terminating)$/;
/** The verdict comes after the first symptoms. What is older has another cause. */
const NOTICED_WITHIN_MS = 120_000;

export const isDegradedMachineIssue = ({ kind, state }: ObjectIssue): boolean =>
  kind === 'Node' && Object.hasOwn(MACHINE_DEGRADATIONS, state);

export const isBadLinkIssue = (issue: ObjectIssue): boolean =>
  isDegradedMachineIssue(issue) && issue.state !== 'SlowDisk';

export const isDownMachineIssue = ({ kind, state }: ObjectIssue): boolean =>
  kind === 'Node' && (state === 'Silent' || state === 'NotReady');

/**
 * Nothing says which Pod calls which, so a Pod on the machine accounts for the symptoms of its whole namespace, and so does a
 * volume that has just left it.
 */
export function blameMachine(
  issues: readonly ObjectIssue[],
  found: ObjectIssue,
  { pods, failovers }: { pods: readonly Pod[]; failovers: readonly VolumeFailover[] },
): ObjectIssue[] {
  const moved = failovers.filter(({ node, atMs }) => node === found.name && atMs >= found.sinceMs - NOTICED_WITHIN_MS);
  const machine = withLosses(found, moved);
  const isHurt = (pod: Pod): boolean =>
    pod.spec?.nodeName === machine.name &&
    !isPodTerminal(pod) &&
    (machine.state !== 'SlowDisk' || volumeClaimNamesOf(pod).length > 0);
  const namespaces = new Set(
    [...pods.filter(isHurt).map(({ metadata }) => metadata), ...moved].map((one) => one.namespace),
  );
  // Only a bad link goes on hurting. Pods beside a slow disk are well again once its copies have gone, and those of a machine
  // that is down get no traffic.
  const untilMs = isBadLinkIssue(machine) ? Infinity : machine.sinceMs + NOTICED_WITHIN_MS;
  const isSymptom = ({ state, sinceMs, isAgeUnknown }: ObjectIssue): boolean =>
    SYMPTOMS.test(state) &&
    ((isAgeUnknown === true && !isDownMachineIssue(machine)) ||
      (sinceMs >= machine.sinceMs - NOTICED_WITHIN_MS && sinceMs <= untilMs));
  // A member that has lost its peers fails its readiness probe. So does a wrong release, at any later time.
  const hasLostPeers = ({ state, sinceMs }: ObjectIssue): boolean =>
    state === 'NotReady' && isBadLinkIssue(machine) && Math.abs(sinceMs - machine.sinceMs) <= NOTICED_WITHIN_MS;
  const isEffect = (issue: ObjectIssue): boolean =>
    namespaces.has(issue.namespace) && (isSymptom(issue) || hasLostPeers(issue));
  const asCaused = ({ affects, outages = [] }: ObjectIssue): ObjectIssue => ({
    ...machine,
    affects,
    ...(outages.length > 0 && { outages: outages.map(({ cause: _, ...outage }) => outage) }),
  });
  return mergeDiagnoses(issues.map((issue) => (issue === found ? machine : isEffect(issue) ? asCaused(issue) : issue)));
}

function withLosses(machine: ObjectIssue, moved: readonly VolumeFailover[]): ObjectIssue {
  if (moved.length === 0) return machine;
  const { reason, reasonWithoutOutput } = machine;
  const losses = describeFailoverLosses(moved);
  const extended = (text: string): string => `${text.replace(/\.$/, '')}. ${losses}`;
  return {
    ...machine,
    reason: extended(reason),
    ...(reasonWithoutOutput !== undefined && { reasonWithoutOutput: extended(reasonWithoutOutput) }),
  };
}
