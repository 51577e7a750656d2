/**
 * A tier is the part of the system that a measurement runs: `consensus`, `nodes`, `federation` or `scheduler`. This
 * file says which fields of an experiment's file belong to which tier, and describes the capabilities of the code under
 * test.
 */
import { EXPERIMENT_FAULTS, type ExperimentWorld, type MeasuredStorySpec } from './experiment.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { YamlField } from '#src/lab/fields.ts';

type Tier = ExperimentWorld['tier'];

/** The allowed values of a setting: a numeric range or a list of choices. */
export type SettingBounds =
  | { min: number; max: number; whole?: boolean; tier?: ExperimentWorld['tier'] }
  | { choices: readonly string[]; tier?: ExperimentWorld['tier'] }
  | readonly string[];

/** The features that the code under test has, by name. */
export interface LabCapabilities {
  /**
   * The settings that can be varied. Those with `tier` apply to complete nodes or to federations; the others apply to a
   * replica.
   */
  settings: Readonly<Record<string, SettingBounds>>;
  mutations: readonly string[];
  /** The safeguards of controllers that `without` can name. */
  safeguards?: readonly string[];
  /** Returns true for the name of a program with a hidden planted bug; absent if there are none. */
  isProgram?: (name: string) => boolean;
  /** The faults that can be injected in experiments with complete nodes. */
  nodeFaults: readonly InjectedFaultKind[];
  /** The faults of sites; absent if there are none. */
  siteFaults?: readonly InjectedFaultKind[];
  /** Resolves the path of a file that the experiment names; undefined when it does not exist. */
  locate: (path: string) => string | undefined;
  /** Reads a file at a path returned by `locate`. If this is absent, an experiment cannot use data files. */
  read?: (path: string) => string;
  /** If this is absent, an experiment cannot have a story. */
  readStory?: (
    fields: Record<'setup' | 'story' | 'nodes' | 'faults' | 'pods', YamlField>,
    checks: StoryCheckFields | undefined,
  ) => MeasuredStorySpec;
}

/** The fields that only a story has, and that no variant changes. */
export const STORY_CHECK_FIELDS = ['invariants', 'require', 'waive', 'neverReady', 'exhaustive'] as const;
export type StoryCheckFields = Record<(typeof STORY_CHECK_FIELDS)[number] | 'name' | 'expect' | 'accept', YamlField>;

/** The experiment tiers to which each field of an experiment's file belongs. An unlisted field belongs to all tiers. */
const FIELDS = {
  members: ['consensus', 'nodes'],
  agents: ['nodes'],
  nodes: ['nodes'],
  agentsVia: ['nodes'],
  places: ['consensus', 'nodes'],
  leader: ['consensus', 'nodes'],
  workload: ['scheduler'],
  faults: ['consensus', 'nodes', 'federation'],
  warmup: ['consensus', 'nodes', 'federation'],
  duration: ['consensus', 'nodes', 'federation'],
  setup: ['nodes'],
  story: ['nodes'],
  sites: ['federation'],
  pods: ['nodes', 'federation'],
  network: ['consensus', 'nodes', 'federation'],
  disk: ['consensus', 'nodes'],
  work: ['consensus', 'nodes'],
  load: ['consensus', 'nodes'],
  rules: ['consensus', 'nodes'],
  core: ['consensus', 'nodes'],
  policy: ['nodes', 'scheduler'],
  lifecycle: ['nodes'],
  without: ['nodes'],
} as const satisfies Record<string, readonly Tier[]>;
type TierField = keyof typeof FIELDS;
const isTierField = (name: string): name is TierField => Object.hasOwn(FIELDS, name);

/**
 * Rejects fields that only another tier uses, because they would have no effect and identical variants would be
 * compared.
 */
export function rejectOtherSimTierFields(
  top: Record<TierField | 'vary' | 'variants' | 'settings', YamlField>,
  tier: Tier,
  { settings }: LabCapabilities,
): void {
  const tiersOf = (name: string): readonly Tier[] | undefined => {
    const [field = ''] = name.split('.');
    if (isTierField(field)) return FIELDS[field];
    const bounds = settings[name];
    return bounds && ('tier' in bounds && bounds.tier !== undefined ? [bounds.tier] : ['consensus', 'nodes']);
  };
  const variants = top.variants.items().filter(({ isMap }) => isMap);
  const given = [
    ...Object.keys(FIELDS)
      .filter(isTierField)
      .filter((name) => top[name].isGiven)
      .map((name) => [name, top[name]] as const),
    ...[top.vary, top.settings, ...variants].flatMap((field) => [...field.entries()]),
    ...variants.flatMap((field) => [...(field.entries().get('settings')?.entries() ?? [])]),
  ];
  for (const [name, field] of given) {
    const tiers = tiersOf(name);
    if (tiers === undefined || tiers.includes(tier)) continue;
    const why = `belongs to 'tier: ${tiers.join("' or 'tier: ")}'`;
    // Releases have accepted these two in every tier.
    if (name === 'warmup' || name === 'duration') field.noteIdle(why);
    else field.refuse(why);
  }
}

/** Returns the faults that a tier can inject. The tier `scheduler` refuses the whole field instead. */
export function faultsOfTier(
  tier: Tier,
  { nodeFaults, siteFaults = [] }: LabCapabilities,
): readonly InjectedFaultKind[] {
  if (tier === 'nodes') return nodeFaults;
  return tier === 'federation' ? siteFaults : EXPERIMENT_FAULTS;
}
