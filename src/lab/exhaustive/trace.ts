/** Turns a saved run of the controllers' model checker into the trace that `kontiki lab trace` steps through. */
import type { RunTrace, TraceStep } from '#src/lab/trace.ts';
import type { ReplayableSimCase } from '#src/search/world.ts';
import type { ActorsState } from '#src/search/model-checker/state.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { tellPods } from '#src/search/model-checker/words.ts';
import type { ActorsSimWorld } from '#src/search/model-checker/world.ts';

/** The members between which a step is drawn as an arrow. The other steps are drawn across all. */
const ARROWS: Partial<Record<ActorStep['do'], [from: string, to: string]>> = {
  user: ['others', 'store'],
  bind: ['others', 'store'],
  start: ['others', 'store'],
  finish: ['others', 'store'],
  stop: ['others', 'store'],
  remove: ['others', 'store'],
  collect: ['others', 'store'],
  see: ['store', 'cache'],
  reconcile: ['cache', 'actors'],
  arrive: ['actors', 'store'],
  'arrive-late': ['actors', 'store'],
};

function shownOf(state: ActorsState, story: ActorStory): Record<string, string> {
  const unseen = state.lanes.reduce((sum, lane) => sum + lane.unseen.length, 0);
  return {
    others: `step ${state.history.facts.told} of ${story.steps.length}`,
    store: tellPods(state).replace(/, \d+ terminating/, ''),
    cache: `${unseen} behind`,
    actors: `${state.actors.filter(({ flight }) => flight !== undefined).length + state.late.length} in flight`,
  };
}

/** The world has no time between its steps, so a step's number stands in for the milliseconds. */
export async function traceActorsCase(
  world: ActorsSimWorld,
  { setup, steps }: ReplayableSimCase<ActorStory, ActorStep>,
): Promise<RunTrace> {
  const run = await world.begin(setup, () => undefined);
  const traced: TraceStep[] = [];
  let shown: Record<string, string> = {};
  const show = (atMs: number): void => {
    const now = shownOf(run.state, setup);
    for (const [member, text] of Object.entries(now)) {
      const state = {
        role: '',
        term: 0,
        leader: undefined,
        votedFor: undefined,
        lastIndex: 0,
        commitIndex: 0,
        shown: { text },
      };
      if (shown[member] !== text) traced.push({ type: 'state', atMs, member, state });
    }
    shown = now;
  };
  show(0);
  for (const [at, step] of steps.entries()) {
    if (run.broken !== undefined) break;
    const atMs = at + 1;
    const isPossible = await run.take(step);
    const text = isPossible ? run.tell().replace('⚡ ', '') : `not possible here: ${JSON.stringify(step)}`;
    const [from, to] = (isPossible && ARROWS[step.do]) || [];
    traced.push(
      from && to ? { type: 'message', atMs, from, to, text, arrivesMs: atMs } : { type: 'fault', atMs, text },
    );
    show(atMs);
  }
  const { broken } = run;
  if (broken)
    traced.push({ type: 'fault', atMs: steps.length, text: `${broken.rule}: ${broken.message}`, isVerdict: true });
  return {
    format: 'kontiki-trace-1',
    title: world.describe(setup),
    members: Object.keys(shown),
    steps: traced,
    isCut: false,
  };
}
