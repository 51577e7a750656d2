/**
 * The verdict on a story that tests Kontiki's own controllers, whether the model checker, the simulator or real
 * nodes ran it. Pure.
 */
import { decideVerdict, type LabEvidence, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { wrapList } from '#src/lab/verdict/text.ts';
import { STORY_GUARANTEES } from '#src/search/model-checker/checks.ts';
import type { ServiceReadiness } from '#src/search/model-checker/ready-pods.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import type { StoryTally } from '#src/search/model-checker/tally.ts';
import type { ExcuseCount } from '#src/sim/check.ts';
import { manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';
import { describePodOutputs } from './pod-outputs.ts';

export interface StoryOutcome extends Pick<LabEvidence, 'findings' | 'doubts' | 'notes'> {
  readonly tally: StoryTally;
  /** What was played: `all 300 states`. */
  readonly extent: string;
  /** Notes that only `--details` and the reports show. */
  readonly details?: readonly string[];
  /** The headline if the search has ended at a finding that was expected. What it has not reached is then no doubt. */
  readonly summary?: string;
  /** The kinds of steps on the way to the search's finding. */
  readonly verbs?: ReadonlySet<string>;
}

export interface StoryVerdict extends LabVerdict {
  /** The fewest ready Pods of each Service, in the states that were examined. */
  readonly services: readonly ServiceReadiness[];
  readonly excuses: readonly ExcuseCount[];
}

export function decideStoryVerdict(story: ActorStory, outcome: StoryOutcome, tookMs: number): StoryVerdict {
  const { tally, extent, findings = [], doubts = [], notes = [] } = outcome;
  const accepted = [...tally.accepted].map(([cause, { message }]) => ({ cause, message }));
  const unjudged = manifestsOfStory(story.reconciler ? { setup: [], steps: [] } : story).filter(
    ({ kind }) => !STORY_GUARANTEES.some((one) => one.kind === kind),
  );
  const services = [...tally.services.values()];
  const excuses = tally.excuses();
  const details = [
    ...(outcome.details ?? []),
    ...wrapList('not modelled:', [...tally.unmodelled].sort()),
    ...wrapList('no built-in check looks at:', [...new Set(unjudged.map(titleOfObject))]),
    ...wrapList(
      'excused:',
      excuses.map(
        ({ name, why, applied }) =>
          `${name} (${applied.toLocaleString('en-US')} ${applied === 1 ? 'state' : 'states'}: ${why})`,
      ),
    ),
  ];
  const verdict = decideVerdict(
    {
      title: story.name,
      tookMs,
      summary:
        outcome.summary ?? `no ${accepted.length + findings.length > 0 ? 'other ' : ''}check is broken in ${extent}`,
      findings: [...findings, ...accepted],
      doubts: doubts.length > 0 || outcome.summary !== undefined ? doubts : tally.doubts(),
      checks: tally.checks().map((one) => (outcome.summary === undefined ? one : { ...one, isRequired: false })),
      models: [...tally.models],
      notes: [
        // A search that a finding has ended has not seen the worst.
        ...(findings.length === 0 ? describeServices(services) : []),
        ...describePodOutputs(story),
        ...tally.notes,
        ...notes,
        ...wrapList('waived:', story.waive),
      ],
    },
    story.accept,
  );
  const brief = [
    ...verdict.notes,
    ...(verdict.outcome === 'passed' ? [summarizeDetails(story, verdict, excuses)] : []),
  ];
  return { ...verdict, notes: [...verdict.notes, ...details], brief, services, excuses };
}

function describeServices(services: readonly ServiceReadiness[]): string[] {
  const nameOf = ({ service, namespace }: ServiceReadiness): string =>
    services.filter((one) => one.service === service).length > 1 ? `${service} in ${namespace}` : service;
  const outages = Map.groupBy(
    services.filter(({ ready }) => ready === 0),
    ({ after }) => after,
  );
  return [
    ...wrapList(
      'fewest ready Pods:',
      services.map((one) => `${nameOf(one)} ${one.ready}`),
    ),
    ...[...outages].flatMap(([after, same]) =>
      wrapList(after === undefined ? '! no ready Pod at the end:' : `! outage after ${after}:`, same.map(nameOf)),
    ),
  ];
}

function summarizeDetails({ pods }: ActorStory, { checks }: LabVerdict, excuses: readonly ExcuseCount[]): string {
  const { length } = checks.filter(({ applied }) => applied > 0);
  const excused = excuses.length === 0 ? '' : `, ${excuses.length} ${excuses.length === 1 ? 'excuse' : 'excuses'}`;
  const lead = pods === 'real' ? '' : "the Pods' programs did not run; ";
  return `${lead}--details lists ${length} ${length === 1 ? 'check' : 'checks'}${excused} and what is only modelled`;
}
