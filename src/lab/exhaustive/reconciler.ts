/**
 * Converts an experiment on a controller that has `reconcile` into the model checker's input, and gives its verdict.
 * Pure.
 */
import { createDifferenceFilter, describeIdleIgnores } from '#src/lab/controllers/excuses.ts';
import type { ControllerExperiment, ControllerVariant } from '#src/lab/controllers/experiment.ts';
import { FaultFreeReferenceRuns } from '#src/lab/controllers/reference.ts';
import { withNamespacesOfManifests } from '#src/lab/story/former-forms.ts';
import type { ObservedObject } from '#src/lab/story/pretended-nodes.ts';
import type { StoryOutcome } from '#src/lab/story/verdict.ts';
import { wrapList } from '#src/lab/verdict/text.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { assert } from '#src/base/errors.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import type { EndComparer } from '#src/search/model-checker/reconciler/end-comparison.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import type { StoryTally } from '#src/search/model-checker/tally.ts';
import { UNATTENDED_KINDS } from '#src/search/model-checker/reconciler/limits.ts';

/** The search of a planted mistake ends at its first finding, so each fault that is expected to have one gets its own. */
export const searchesOfVariant = (variant: ControllerVariant): ControllerVariant[] =>
  variant.expect.length < 2 ? [variant] : variant.expect.map((fault) => ({ ...variant, expect: [fault] }));

/** A variant with a planted mistake gets only the faults that must find it. */
export function storyOfReconciler(
  experiment: ControllerExperiment,
  variant: ControllerVariant,
  name: string,
  file?: string,
): ActorStory {
  const { setup, story, bounds, nodes, accept, ignore, invariants } = experiment;
  const { controller, faults, expect } = variant;
  assert(controller.type === 'reconcile', 'the file was read for the search');
  const { command, directory, env } = controller;
  return {
    ...ACTOR_STORY_DEFAULTS,
    ...bounds,
    ...(invariants !== undefined && { invariants }),
    name,
    setup,
    steps: withNamespacesOfManifests(setup, story),
    nodes: Math.max(1, nodes),
    accept,
    reconciler: {
      command,
      directory,
      env,
      ignore,
      faults: expect.length > 0 ? expect : faults,
      ...(file !== undefined && { origin: { file, variant: variant.name } }),
    },
  };
}

/** Compares as the runs on a cluster are compared. */
export function endComparerOf({ reconciler }: ActorStory, tally?: StoryTally): EndComparer {
  const excuse = createDifferenceFilter(reconciler?.ignore ?? [], tally?.matchedIgnores);
  const snapshotOf = (objects: readonly object[]) => ({
    objects: objects.map(withoutNodeNames),
    created: [],
    deleted: [],
  });
  return (calm) => {
    const reference = new FaultFreeReferenceRuns(
      calm.map((objects) => ({ steps: [{ snapshot: snapshotOf(objects) }] })),
    );
    return (objects, kind) =>
      reference.compare(0, snapshotOf(objects)).filter((one) => excuse(one, { kind: kind }) === undefined);
  };
}

/** The node of a Pod or of an endpoint is the scheduler's choice, and differs between correct runs. */
const withoutNodeNames = (object: object): ObservedObject =>
  /^(?:Pod|Endpoints|EndpointSlice)$/.test((object as ObservedObject).kind)
    ? (JSON.parse(
        JSON.stringify(object, (key, value: unknown) => (key === 'nodeName' ? undefined : value)),
      ) as ObservedObject)
    : (object as ObservedObject);

/** Adds what is particular to a reconciler. A finding that the variant `expect`s becomes an accepted cause. */
export function withReconcilerEvidence(
  story: ActorStory,
  { expect, namesFaults }: Pick<ControllerVariant, 'expect' | 'namesFaults'>,
  outcome: StoryOutcome,
): { story: ActorStory; outcome: StoryOutcome } {
  const { tally, doubts = [] } = outcome;
  const isAccepted = ({ cause }: LabFinding): boolean => matchesAnyWildcard(story.accept ?? [], cause);
  const findings = (outcome.findings ?? []).filter((one) => !isAccepted(one));
  const { runCount = 0, writtenKinds = [], neverSucceeded = [] } = tally.reconciler ?? {};
  if (findings.length > 0 && expect.length > 0 && !expect.every((fault) => outcome.verbs?.has(fault)))
    return {
      story,
      outcome: { ...outcome, notes: [`this is not the expected finding: it needs no ${expect.join(', ')}`] },
    };
  if (findings.length > 0 && expect.length > 0)
    return {
      story: { ...story, accept: outcome.findings!.map(({ cause }) => cause) },
      outcome: { ...outcome, summary: `a finding as expected, with ${expect.join(', ')}`, notes: [], doubts: [] },
    };
  if (findings.length > 0 || doubts.length > 0) return { story, outcome: { ...outcome, notes: [] } };
  const missed = expect.map((kind) => ({
    cause: `no finding with ${kind}`,
    message: `expected a finding with ${kind}, and there is none`,
  }));
  const idle = story.reconciler!.faults.filter((fault) => !tally.reconcilerFaults.has(fault));
  const notes = [
    `the reconciler ran ${runCount.toLocaleString('en-US')} times`,
    ...wrapList('it wrote:', writtenKinds),
    ...wrapList(
      'no controller acts here on:',
      writtenKinds.filter((kind) => UNATTENDED_KINDS.test(kind)),
    ),
    ...wrapList('could not happen:', idle),
    ...describeIdleIgnores(story.reconciler!.ignore, tally.matchedIgnores),
  ];
  const reasons = [
    ...neverSucceeded.map(
      ({ title, error }) =>
        `the reconcile of ${title} never succeeds: ${error}; check its stand-ins, and that the story has what it needs`,
    ),
    ...(writtenKinds.length === 0 && neverSucceeded.length === 0
      ? [
          'the reconciler never wrote anything; let the story create an object that it handles, and make any schedule in it due at once',
        ]
      : []),
    ...(namesFaults === true
      ? idle.map((fault) => `no ${fault} could happen in this story; remove it from 'faults'`)
      : []),
  ];
  return { story, outcome: { ...outcome, notes, findings: [...(outcome.findings ?? []), ...missed], doubts: reasons } };
}
