/**
 * The warning for results saved by release 0.8.0, which record where a default, or the beginning or end of a run, has
 * distorted their figures. Pure.
 */
import type { ExperimentRunOutcome } from './experiment.ts';

const FORMER_DISTORTIONS = {
  endedLeaderless: 'ended without a leader',
  endedWithoutPods: 'ended without all Pods',
  endedWhileWaiting: 'ended while requests waited',
  lateAnswers: 'counted late answers',
  sessionPercent: 'timed the opening of sessions',
  unsentReads: 'left reads unsent',
  missedReads: 'read absent objects',
  hadOtherLeader: 'began under another leader',
  hasRested: 'slowed their heartbeats',
  voters: 'had members that did not vote',
  hitFollowerTwice: 'hit one follower twice',
  mayHaveStalled: 'counted a stalled leader as leading',
  decidedWithoutQuorum: 'judged a core by majorities',
};

export function describeFormerDistortions(outcomes: readonly ExperimentRunOutcome[]): string[] {
  const found = Object.entries(FORMER_DISTORTIONS).flatMap(([name, what]) =>
    outcomes.some(({ adaptations = {} }) => name in adaptations) ? what : [],
  );
  return found.length === 0 ? [] : [`runs of an earlier release ${found.join(', ')}; play them again`];
}
