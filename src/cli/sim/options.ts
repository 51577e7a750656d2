/** The options of `kontiki sim` for its seeds. */
import type { ReplicaMutation } from '#src/consensus/replica/replica.ts';
import type { CoreChoice } from '#src/lab/experiment.ts';
import type { Profile } from '#src/lab/sim/faults.ts';
import type { SiteMistake } from '#src/lab/sim/sites/mistakes.ts';

export const TIERS = ['nodes', 'consensus', 'federation'] as const;

/** The options for one seed. */
export interface SimOptions {
  tier: (typeof TIERS)[number];
  profile: Profile;
  /** Undefined means three in the tier of nodes, and numbers that the seed draws in the others. */
  nodes: number | undefined;
  /** The writes that must be acknowledged before the faults end; only in the tier of nodes. */
  writes: number;
  mutation: ReplicaMutation | 'none';
  /** A protocol in the place of Kontiki's replicas; only in the tier of consensus. */
  core?: CoreChoice;
  /** A planted mistake of the tier of federations. */
  mistake?: SiteMistake | undefined;
  /** Prints what happened in the run; only in the tier `federation`. */
  story?: boolean;
}
