/** The state of a federation, for users and tools. Pure. */
import type { FederatedClusterView } from './own-records.ts';

/** A cluster counts as up if a message from it has arrived within this time. */
export const CLUSTER_UP_WINDOW_MS = 5000;

export type FederationStatus =
  | { isMember: false }
  | {
      isMember: true;
      federation: string;
      id: string;
      self: string;
      /** The reason why this cluster's membership is no longer valid. */
      ended?: string;
      /** The cluster that leads the federation; absent if no leader is known. */
      leader?: string;
      term?: number;
      /** The member clusters. `lastHeardMs` is null instead of Infinity. */
      members: (Omit<FederatedClusterView, 'lastHeardMs'> & { lastHeardMs: number | null; isUp: boolean })[];
      /**
       * The time since a majority of the clusters last confirmed the shared state; null if that has not happened since
       * this node became its cluster's leader.
       */
      stateAgeMs: number | null;
      /** How many more clusters may fail without losing the quorum; negative if it is lost. */
      mayFail: number;
    };

/** How many more voters may fail while a majority stays up; negative if the majority is lost. */
export function toleratedClusterFailures(members: readonly { isVoter: boolean; isUp: boolean }[]): number {
  const voters = members.filter(({ isVoter }) => isVoter);
  const majority = Math.floor(voters.length / 2) + 1;
  return voters.filter(({ isUp }) => isUp).length - majority;
}
