/** The conditions and steps of a run with real volume processes. Both are saved in cases. */
import {
  amount,
  between,
  count,
  fields,
  flag,
  listOf,
  maybe,
  oneOf,
  positive,
  tagged,
  text,
} from '../../search/case-fields.ts';
import type { CaseRules } from '../../search/case-fields.ts';

export const LOADS = ['mixed', 'idle', 'hot spot', 'borders', 'large'] as const;

export const PROCESS_FAULTS = [
  'kill',
  'power',
  'power-all',
  'restart-node',
  'shut-down',
  'pause',
  'full-disk',
  'failing-write',
  'failing-sync',
  'failing-read',
  'failing-names',
  'slow-disk',
  'lost-links',
  'no-links',
  'no-cluster',
  'isolated',
  'long-away',
  'lost-answers',
] as const;
export type ProcessFault = (typeof PROCESS_FAULTS)[number];

/** The actions of users and administrators. Each runs in the background, concurrently with the faults. */
export const ACTIONS = [
  'move-pod',
  'stop-pod',
  'fence-pod',
  'burst',
  'discard',
  'snapshot',
  'drop-snapshot',
  'read-snapshot',
  'clone',
  'fill',
  'grow',
  'add-copy',
  'remove-copy',
  'delete',
  'upgrade',
] as const;
export type Action = (typeof ACTIONS)[number];

/**
 * The scenarios that could legitimately lose data if combined with other faults. Each runs alone and checks its own
 * outcome.
 */
export const STORIES = [
  'lost-files',
  'all-files-lost',
  'rot',
  'roll-back',
  'verify',
  'damaged-head',
  'restore',
  'fork',
  'late-copy',
  'outage',
  'bad-requests',
  'delete-all',
] as const;
export type Story = (typeof STORIES)[number];

export interface ProcessSetup {
  kind: 'process';
  seed: number;
  nodes: number;
  /** The number of nodes that are agents. */
  agents: number;
  copies: number;
  regions: number;
  load: (typeof LOADS)[number];
  hasFixedPorts: boolean;
  faults: ProcessFault[];
  actions: Action[];
}

export type ProcessStep =
  | { do: 'pass'; ms: number }
  /** Injects a fault. With `afterChanges`, the fault waits for that many name changes and syncs on the node's disk. */
  | { do: 'fault'; kind: ProcessFault; node: string; lastsMs: number; afterChanges?: number }
  | { do: 'act'; action: Action }
  | { do: 'story'; story: Story }
  /** Ends all faults, after which every volume must converge. */
  | { do: 'heal' };

export const PROCESS_CASES: CaseRules = {
  setup: fields({
    kind: oneOf(['process']),
    seed: count,
    nodes: between(2, 9),
    agents: between(0, 1),
    copies: between(1, 3),
    regions: between(2, 64),
    load: oneOf(LOADS),
    hasFixedPorts: flag,
    faults: listOf(oneOf(PROCESS_FAULTS)),
    actions: listOf(oneOf(ACTIONS)),
  } satisfies Record<keyof ProcessSetup, unknown>),
  step: () =>
    tagged('do', {
      pass: { ms: amount },
      fault: { kind: oneOf(PROCESS_FAULTS), node: text, lastsMs: amount, afterChanges: maybe(positive) },
      act: { action: oneOf(ACTIONS) },
      story: { story: oneOf(STORIES) },
      heal: {},
    } satisfies Record<ProcessStep['do'], unknown>),
};
