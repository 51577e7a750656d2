/**
 * Whole simulated nodes judge the models of the search. A drawn story is played on both, and the state in which the nodes
 * end must be one in which the search does. A path to it is proof enough, so the stories need not be small.
 */
import test from 'ava';
import { deepEqual, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { waitForPromisesToSettle } from '#src/lab/real/simulation/event-loop.ts';
import { playStoryOnSimulatedNodes } from '#src/lab/story/simulated-nodes.ts';
import { CONVERGES, StoryChecks, WAITS } from '#src/search/model-checker/checks.ts';
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { StoryTally } from '#src/search/model-checker/tally.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { isLong } from '#test/sim/seeds.ts';
import { drawStory, THEME_COUNT } from './drawn-stories.ts';
import { modelOf } from './support.ts';

const WALKS = { least: 10, most: 400 };
const WALK_STEPS_MAX = 3000;

interface End {
  readonly objects: string[];
  /** The guarantees that were broken on the way, each with its message. */
  readonly broken: Map<string, string>;
}

/** Tells what matters of the objects, without generated names, uids and times. */
function describeEnd(objects: readonly KubeObject[], { claims }: ActorStory): string[] {
  const describe = (object: KubeObject): unknown[] | undefined => {
    const { kind = '', metadata, spec, status = {} } = object as Pod;
    const head = [kind, metadata.deletionTimestamp && 'terminating'];
    if (kind === 'PersistentVolumeClaim') return [...head, metadata.name, claims && status.phase];
    if (kind === 'Pod') {
      const { image, env = [] } = spec!.containers[0]!;
      const ordinal = metadata.labels?.['apps.kubernetes.io/pod-index'];
      const isReady = isConditionTrue(status.conditions, 'Ready');
      return [
        ...head,
        ordinal,
        image,
        ...env.map(({ name }) => name),
        spec?.nodeName,
        status.phase,
        isReady && 'ready',
      ];
    }
    if (!/Deployment|StatefulSet|DaemonSet|Job|Budget|Autoscaler/.test(kind)) return undefined;
    const counts = Object.entries(status).filter(
      ([name, value]) => typeof value === 'number' && value > 0 && name !== 'observedGeneration',
    );
    return [...head, ...counts.map((one) => one.join('=')).sort()];
  };
  return objects.flatMap((object) => describe(object)?.filter(Boolean).join(' ') ?? []).sort();
}

async function playOnNodes({ story: drawn, lastsSeconds }: ReturnType<typeof drawStory>, seed: number): Promise<End> {
  const story: ActorStory = {
    ...drawn,
    invariants: 'last',
    steps: [...drawn.steps, { do: 'sleep', ms: 1000 * lastsSeconds }],
  };
  let last: readonly KubeObject[] = [];
  const note = ({ objects }: { objects: KubeObject[] }): boolean => ((last = objects), true);
  const tally = new StoryTally(story);
  const checks = new StoryChecks(story, { default: { note } }, tally);
  const findings = await playStoryOnSimulatedNodes({ story, seed, checks, tally }, { settle: waitForPromisesToSettle });
  return {
    objects: describeEnd(last, story),
    broken: new Map(findings.map(({ message }) => [message.split(':')[0]!, message])),
  };
}

/** Takes drawn steps of the search until there is none. */
async function walkToEnd(model: StoryModel, prng: Prng): Promise<End> {
  const haste = [0, 0.02, 0.1, 0.5][prng.below(4)]!;
  const broken = new Map<string, string>();
  for (let state = model.first, count = 0; count < WALK_STEPS_MAX; count += 1) {
    const { steps, violations } = model.survey(state);
    for (const { rule, message } of violations) broken.set(rule, `${rule}: ${message}`);
    if (steps.length === 0) {
      const objects = state.lanes.flatMap(({ store }) => store.versions.map(({ object }) => object));
      return { objects: describeEnd(objects, model.story), broken };
    }
    const busy = steps.filter(({ step, process }) => process !== undefined && step.do !== 'pass-time');
    const choice = busy.length === 0 || prng.chance(haste) ? steps : busy;
    state = await model.after(state, choice[prng.below(choice.length)]!);
  }
  throw new Error(`the search has not ended after ${WALK_STEPS_MAX} steps`);
}

/** A rollout that anti-affinity stops, and deleted claims that are never bound. The search once got both wrong. */
const FURTHER_SEEDS = [28, 31];

for (const seed of new Set([...Array(THEME_COUNT * (isLong ? 8 : 1)).keys(), ...FURTHER_SEEDS])) {
  const drawn = drawStory(seed);
  test.serial(`whole nodes end where the search does: ${drawn.story.name}, seed ${seed}`, async (t) => {
    t.timeout(300_000);
    // In the first round each step waits for rest. In the later ones, steps fall into the controllers' work.
    const played = await playOnNodes(drawn, 1 + Math.floor(seed / THEME_COUNT));
    // Unless something looks at their nodes, the search puts Pods without rules on the first.
    const offServers = ({ pods }: { pods: Pod[] }) =>
      pods.every(({ spec }) => spec?.nodeName?.startsWith('node-') ?? true);
    const loadModule = () => Promise.resolve({ default: { offServers } });
    const model = await modelOf({ ...drawn.story, invariants: 'nodes' }, { loadModule });
    const prng = createPrng(seed, 'walks');
    const ends: End[] = [];
    const isSame = ({ objects, broken }: End): boolean =>
      deepEqual(objects, played.objects) && played.broken.keys().every((rule) => broken.has(rule));
    while (ends.length < (ends.some(isSame) ? WALKS.least : WALKS.most)) ends.push(await walkToEnd(model, prng));
    const tell = ({ objects, broken }: End): string => [...objects, ...broken.keys()].join('; ');
    t.true(
      ends.some(isSame),
      [
        JSON.stringify(drawn.story.steps),
        'The nodes end with',
        tell(played),
        ...played.broken.values(),
        'and the search with',
        ...new Set(ends.map(tell)),
      ].join('\n'),
    );
    // A drawn story may be stuck, but it gives the controllers no reason to break anything else.
    const others = [played, ...ends]
      .flatMap(({ broken }) => [...broken])
      .filter(([rule]) => rule !== CONVERGES && rule !== WAITS);
    t.deepEqual([...new Map(others).values()], []);
  });
}
