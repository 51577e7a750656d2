/**
 * The fields, steps and faults that each engine (model checker, simulator, real nodes and others) supports in a
 * story's file. The parser refuses the rest, and names an engine that supports it. test/lab/story/fields.sim.test.ts
 * plays every entry.
 */
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import { type FaultKindWith, faultKindsWith } from '#src/base/fault-table.ts';

/** The faults of stories on Kontiki's own controllers, each with its name in saved cases, and in files of 0.7.0. */
export const STORY_FAULT_COUNTERS = {
  'leader-change': 'leaderChanges',
  'refused-write': 'refusedWrites',
  'lost-answer': 'lostAnswers',
  'early-timer': 'earlyTimers',
  'container-crash': 'crashes',
  'lost-pod': 'lostPods',
  'lost-node': 'lostNodes',
} as const satisfies Record<FaultKindWith<'story'>, string>;

export interface StoryEngineAbilities {
  /** How a user chooses it. */
  readonly title: string;
  readonly fields: readonly string[];
  /** The steps, and the options of steps. */
  readonly steps: readonly string[];
  readonly faults: readonly string[];
}

const FIELDS = ['name', 'question', 'setup', 'story', 'faults', 'invariants', 'accept', 'nodes'] as const;
/** `exhaustive` holds the bounds of that target alone, as its name says, so that one file can serve all targets. */
const BUILT_IN_FIELDS = [...FIELDS, 'expect', 'require', 'waive', 'neverReady', 'exhaustive'] as const;
const STEPS = ['apply', 'patch', 'scale', 'image', 'undo', 'delete', 'wait', 'namespace'] as const;
const API_STEPS = [...STEPS, 'sleep', 'selector', 'subresource', 'cascade', 'timeout', 'serverSide'] as const;
/** One file serves the search and a real cluster, so each takes what only the other needs: `exhaustive`, and the times and counts of runs. */
const CONTROLLER_FIELDS = [
  ...FIELDS,
  'controller',
  'exhaustive',
  'references',
  'quiet',
  'patience',
  'runsMax',
  'unjudgedMax',
  'ignore',
  'expect',
  'variants',
] as const;
const NODE_FAULTS = ['leader-change', 'container-crash', 'lost-pod', 'lost-node'] as const;

export const STORY_ENGINES = {
  exhaustive: {
    title: '--target exhaustive',
    fields: [...BUILT_IN_FIELDS, 'lifecycle', 'without'],
    steps: [...STEPS, 'serverSide', 'lose', 'drain', 'load'],
    faults: faultKindsWith('story'),
  },
  simulator: {
    title: '--target simulator',
    fields: [...BUILT_IN_FIELDS, 'lifecycle', 'without'],
    steps: [...API_STEPS, 'lose', 'drain', 'load'],
    faults: NODE_FAULTS,
  },
  local: {
    title: '--target local',
    fields: [...BUILT_IN_FIELDS, 'pods'],
    steps: [...API_STEPS, 'lose', 'drain'],
    faults: NODE_FAULTS,
  },
  controller: {
    title: "a file with 'controller'",
    fields: [...CONTROLLER_FIELDS, 'pods'],
    steps: [...API_STEPS, 'pods'],
    faults: CONTROLLER_FAULT_KINDS,
  },
  reconciler: {
    title: "the search of a controller's 'reconcile'",
    fields: CONTROLLER_FIELDS,
    steps: [...STEPS, 'serverSide', 'subresource'],
    faults: CONTROLLER_FAULT_KINDS,
  },
  measurement: {
    title: "a file with 'tier'",
    fields: ['setup', 'story'],
    steps: [...API_STEPS, 'lose', 'drain', 'load'],
    faults: [],
  },
} as const satisfies Record<string, StoryEngineAbilities>;

export type StoryEngine = keyof typeof STORY_ENGINES;
export type StoryFieldName = (typeof STORY_ENGINES)[StoryEngine]['fields'][number];
type Part = Exclude<keyof StoryEngineAbilities, 'title'>;

/** The engines that `--target` chooses from for a story without `controller`. */
export const STORY_TARGETS = ['exhaustive', 'simulator', 'local'] as const;
export type StoryTarget = (typeof STORY_TARGETS)[number];

const ALL: readonly StoryEngineAbilities[] = Object.values(STORY_ENGINES);

export const namesOfAnyEngine = (part: Part): string[] => [...new Set(ALL.flatMap((engine) => engine[part]))];

/** Says why an engine refuses a field, a step or a fault; undefined if it takes it. */
export function whyEngineRefuses(engine: StoryEngine, part: Part, name: string): string | undefined {
  const able = ALL.filter((one) => one[part].includes(name));
  if (able.includes(STORY_ENGINES[engine])) return undefined;
  return `${STORY_ENGINES[engine].title} does not take '${name}'; leave it out, or use ${able.map(({ title }) => title).join(' or ')}`;
}
