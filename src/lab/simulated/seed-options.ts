/** The options that `kontiki sim` applies to each seed. */
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import type { ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import type { FaultProfile } from '#src/sim/faults.ts';
import type { PlantedSiteBug } from '#src/sim/sites/planted-bugs.ts';

export const SIM_TIERS = ['nodes', 'consensus', 'federation'] as const;

/** The options for one seed. */
export interface SimOptions {
  tier: (typeof SIM_TIERS)[number];
  profile: FaultProfile;
  /**
   * The number of nodes. If undefined, the `nodes` tier uses three and the other tiers derive the number from the seed.
   */
  nodes: number | undefined;
  /** The number of writes that must be acknowledged before the faults end. Only for the `nodes` tier. */
  writes: number;
  mutation: ReplicaPlantedBug | 'none';
  /** A user-written protocol that replaces Kontiki's replicas. Only for the `consensus` tier. */
  core?: ConsensusCoreChoice;
  /** The bug to plant in the `federation` tier. */
  mistake?: PlantedSiteBug | undefined;
  /** Whether to print the events of the run. Only for the `federation` tier. */
  story?: boolean;
}
