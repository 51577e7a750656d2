/**
 * Decides whether a run had anything to count for a measure (its "base"). A run without reads has 0 stale reads, which
 * is true enough for a table but proves no `expect`. Measures other than counts are absent from a run that has nothing
 * to measure. Pure.
 */
import { type ExperimentRunOutcome, type ExperimentWorld, hasReads, hasWrites } from './experiment.ts';

type HasBase = (outcome: ExperimentRunOutcome, world: ExperimentWorld) => boolean;

const isAnyPositive = ({ values }: ExperimentRunOutcome, ...measures: string[]): boolean =>
  measures.some((name) => (values[name] ?? 0) > 0);
const among = (measures: string, hasBase: HasBase) => measures.split(' ').map((name) => [name, hasBase] as const);

const BASES = new Map<string, HasBase>([
  // That a load got no answer at all is a result.
  ...among('writes writesPerSecond', (_, { load }) => hasWrites(load)),
  ...among('reads readsPerSecond', (_, { load }) => hasReads(load)),
  ...among('goodput finalGoodput sentPerSecond waitingRequests', (_, { load }) => hasWrites(load) || hasReads(load)),
  ...among('staleReads refusedReads', (one) => isAnyPositive(one, 'reads')),
  ...among('refusedWrites unknownWrites unavailableMs', (one) =>
    isAnyPositive(one, 'writes', 'refusedWrites', 'unknownWrites'),
  ),
  // Results of 0.7.0 and before do not say which faults have acted.
  ...among(
    'missedFaults idleFaults',
    (one, { faults }) => (one.actedFaults ?? faults).length > 0 || isAnyPositive(one, 'missedFaults', 'idleFaults'),
  ),
  ...among('refusedCreates', (one) => isAnyPositive(one, 'createdPods')),
  ...among('missingWaterfalls', ({ samples }) =>
    ['firstTrafficMs', 'rolloutCommits'].some((name) => (samples[name] ?? []).length > 0),
  ),
  ...among('unfinishedSteps', (_, { story }) => (story?.steps ?? []).length > 0),
]);

/** False if the measure is 0 in this run only because there was nothing to count. */
export function hasMeasureBase(measure: string, outcome: ExperimentRunOutcome, world: ExperimentWorld): boolean {
  return isAnyPositive(outcome, measure) || (BASES.get(measure)?.(outcome, world) ?? true);
}
