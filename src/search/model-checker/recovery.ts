/**
 * Restores the full checks for workloads that have recovered from a disturbance (excuses.ts), in the model checker and
 * on simulated or real nodes.
 */
import type { KubeObject } from '#src/api/object.ts';
import { assert } from '#src/base/errors.ts';
import { listRecoveredDaemonSets } from './daemon-set-guarantees.ts';
import { settledStepOf } from './excuses.ts';
import { listRecoveredWorkloads, type StoryView } from './guarantees.ts';
import type { StoryFacts } from './history.ts';
import { keyOfStoryObject } from './kind-facts.ts';

/** A Job keeps its excuses, since its count of failures never falls either. */
export function factsAfterRecovery(view: StoryView): Pick<StoryFacts, 'excuses' | 'settled'> {
  // Before that, a cache may still hold the lost Pod or an earlier version, although the store looks right.
  assert(view.isQuiet, 'an excuse ends only at rest');
  const excuses = { ...view.facts.excuses };
  const settled = { ...view.facts.settled };
  for (const workload of [...listRecoveredWorkloads(view), ...listRecoveredDaemonSets(view)]) {
    delete excuses[keyOfStoryObject(workload)];
    if (hasChanged(workload, view)) settled[keyOfStoryObject(workload)] = view.facts.told;
  }
  return { excuses, settled };
}

/** To note a step that has not concerned the workload would only multiply the states. */
function hasChanged(workload: KubeObject, view: StoryView): boolean {
  const since = settledStepOf(workload, view);
  const inputs = [workload, ...(workload.kind === 'DaemonSet' ? view.all('Node') : [])];
  const isNew = since === undefined && !view.isEstablished(workload);
  return isNew || inputs.some((one) => view.asked(one, since).length > 1);
}
