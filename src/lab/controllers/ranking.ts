/** Orders injection points by priority, for when there may not be time to try all of them. */
import { locateInjectionPoint, type PlannedControllerFault, type InjectionPointSource } from './faults.ts';

/**
 * Orders the planned faults by how likely they are to reveal a bug. Bugs tend to hide between two writes of one step,
 * and around creates and deletes. A second injection point of the same category, such as a crash after another `create
 * pods`, mostly repeats the first, so each category gets one run before any gets two.
 */
export function rankPlannedFaults(
  planned: readonly PlannedControllerFault[],
  places: InjectionPointSource,
): PlannedControllerFault[] {
  const ranked = planned
    .map((fault) => ({ fault, score: scoreOf(fault, places) }))
    .toSorted((a, b) => b.score - a.score);
  const bySort = Map.groupBy(ranked, ({ fault }) => `${fault.kind} ${fault.what.split(' ', 2).join(' ')}`);
  return [...bySort.values()]
    .flatMap((all) => all.map((one, round) => ({ ...one, round })))
    .toSorted((a, b) => a.round - b.round || b.score - a.score)
    .map(({ fault }) => fault);
}

function scoreOf(fault: PlannedControllerFault, places: InjectionPointSource): number {
  const createsOrDeletes = /^(create|delete|DELETED)/.test(fault.what);
  const isStatus = /^\S+ \S+\/status /.test(fault.what);
  return (
    2 * Number(createsOrDeletes) +
    Number(locateInjectionPoint(fault, places)?.isLastOfStep === false) -
    Number(isStatus)
  );
}
