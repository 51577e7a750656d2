/**
 * The exhaustive state search for a user's reconciler. It continues after a violation, and also searches a control
 * graph without faults and stale caches (entries.ts).
 */
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { ActorsState } from '#src/search/model-checker/state.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import type { StoryViolation } from '#src/search/model-checker/tally.ts';
import { isFaultStep } from '#src/search/model-checker/whole-runs/deviations.ts';
import { exploreStateGraph, type SimGraphOptions, type SimGraphResult } from '#src/search/graph.ts';
import type { SimGraphExpansion, SimStateGraph } from '#src/search/world.ts';
import type { FindingEntries } from './entries.ts';

type StoryGraph = SimStateGraph<ActorsState, ActorStep>;
type Expansion = SimGraphExpansion<ActorsState, ActorStep>;

function withViolations(
  graph: StoryGraph,
  choose: (violations: readonly StoryViolation[], state: ActorsState) => StoryViolation[],
): StoryGraph {
  const expand = (state: ActorsState): Expansion | Promise<Expansion> => {
    const change = (done: Expansion): Expansion => ({ ...done, violations: choose(done.violations, state) });
    const expansion = graph.expand(state);
    return expansion instanceof Promise ? expansion.then(change) : change(expansion);
  };
  return { ...graph, expand };
}

const readsOldCache = (step: ActorStep, { reconciler }: ActorsState): boolean =>
  step.do === 'reconciler-acts' && reconciler!.views.some(({ unseen }) => unseen.length > 0);

/** Shows `entries` every order of steps that has no fault and no stale cache. */
export async function searchControlGraph(
  model: StoryModel,
  entries: FindingEntries,
  bounds: SimGraphOptions,
): Promise<void> {
  // The first step comes at rest, so only a second one can be early.
  if (model.story.steps.length < 2) return;
  const control = model.without((step, state) => isFaultStep(step) || readsOldCache(step, state));
  const noteAll = (violations: readonly StoryViolation[]): [] => {
    for (const one of violations) entries.noteInControl(one);
    return [];
  };
  await exploreStateGraph(withViolations(control, noteAll), bounds);
}

/** Returns the shortest path to each violation that `entries` does not have yet. */
export async function searchGraphForEntries(
  model: StoryModel,
  entries: FindingEntries,
  bounds: SimGraphOptions,
): Promise<SimGraphResult<ActorStep>> {
  // The search keeps one violation of each rule, so each check and fault passes for a rule of its own.
  const byKey = new Map<string, StoryViolation>();
  const graph = withViolations(
    model.without(() => false),
    (violations, { history: { facts } }) =>
      violations
        .filter((one) => entries.isNew(one, facts.reconcilerFault))
        .map((one) => {
          const key = `${one.cause} ${facts.reconcilerFault}`;
          byKey.getOrInsert(key, one);
          return { ...one, rule: key };
        }),
  );
  const result = await exploreStateGraph(graph, { ...bounds, violationsMax: entries.stopsAtFirst ? 1 : Infinity });
  const findings = result.findings.map(({ steps, broken }) => ({ steps, broken: byKey.get(broken.rule) ?? broken }));
  return { ...result, findings };
}
