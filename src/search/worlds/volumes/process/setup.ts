/** The conditions and steps of a simulator run with real volume processes. Both are saved for replay. */
import {
  booleanValidator,
  enumValidator,
  integerRangeValidator,
  listValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
  taggedUnionValidator,
} from '#src/base/validators.ts';
import { nonNegativeValidator, positiveNumberValidator, wholeNumberValidator } from '../../../case-fields.ts';
import type { SimCaseFileSchema } from '../../../case-fields.ts';

export const VOLUME_PROCESS_LOADS = ['mixed', 'idle', 'hot spot', 'borders', 'large'] as const;

export const VOLUME_PROCESS_FAULTS = [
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
  'hung-disk',
  'no-incoming',
  'no-outgoing',
] as const;
export type VolumeProcessFault = (typeof VOLUME_PROCESS_FAULTS)[number];

/** The actions of users and administrators. Each runs in the background, concurrently with the faults. */
export const VOLUME_USER_ACTIONS = [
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
export type VolumeUserAction = (typeof VOLUME_USER_ACTIONS)[number];

/**
 * The scenarios that could legitimately lose data if combined with other faults. Each runs alone and checks its own
 * outcome.
 */
export const VOLUME_SCENARIO_NAMES = [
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
  'rot-in-use',
  'snapshot-rot',
  'busy-crash',
  'hung-disk',
  'any-file-rot',
  'lost-block',
  'partition',
  'lost-quorum',
] as const;
export type VolumeScenarioName = (typeof VOLUME_SCENARIO_NAMES)[number];

export interface VolumeProcessSimSetup {
  kind: 'process';
  seed: number;
  nodes: number;
  /** The number of nodes that are agents. */
  agents: number;
  copies: number;
  regions: number;
  load: (typeof VOLUME_PROCESS_LOADS)[number];
  hasFixedPorts: boolean;
  /** The rates of each node's link and disk. Without them, data moves in no time. */
  linkMbitPerSecond?: number;
  diskMbPerSecond?: number;
  /** Whether the nodes sync their volumes each second, so that a write must be durable soon without a flush. */
  writesBack?: boolean;
  faults: VolumeProcessFault[];
  actions: VolumeUserAction[];
}

export type VolumeProcessSimStep =
  | { do: 'pass'; ms: number }
  /** Injects a fault. With `afterChanges`, the fault waits for that many name changes and syncs on the node's disk. */
  | { do: 'fault'; kind: VolumeProcessFault; node: string; lastsMs: number; afterChanges?: number }
  | { do: 'act'; action: VolumeUserAction }
  | { do: 'story'; story: VolumeScenarioName }
  /** Ends all faults, after which every volume must converge. */
  | { do: 'heal' };

export const VOLUME_PROCESS_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    kind: enumValidator(['process']),
    seed: wholeNumberValidator,
    nodes: integerRangeValidator(2, 9),
    agents: integerRangeValidator(0, 1),
    copies: integerRangeValidator(1, 3),
    regions: integerRangeValidator(2, 64),
    load: enumValidator(VOLUME_PROCESS_LOADS),
    hasFixedPorts: booleanValidator,
    linkMbitPerSecond: optionalValidator(positiveNumberValidator),
    diskMbPerSecond: optionalValidator(positiveNumberValidator),
    writesBack: optionalValidator(booleanValidator),
    faults: listValidator(enumValidator(VOLUME_PROCESS_FAULTS)),
    actions: listValidator(enumValidator(VOLUME_USER_ACTIONS)),
  } satisfies Record<keyof VolumeProcessSimSetup, unknown>),
  step: () =>
    taggedUnionValidator('do', {
      pass: { ms: nonNegativeValidator },
      fault: {
        kind: enumValidator(VOLUME_PROCESS_FAULTS),
        node: stringValidator,
        lastsMs: nonNegativeValidator,
        afterChanges: optionalValidator(positiveNumberValidator),
      },
      act: { action: enumValidator(VOLUME_USER_ACTIONS) },
      story: { story: enumValidator(VOLUME_SCENARIO_NAMES) },
      heal: {},
    } satisfies Record<VolumeProcessSimStep['do'], unknown>),
};
