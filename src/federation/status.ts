/** The state of a federation, for users and tools. Pure. */
import type { ClusterView } from './own-records.ts';

/** A cluster that was heard within this time counts as up. */
export const HEARD_MS = 5000;

export type FederationStatus =
  | { isMember: false }
  | {
      isMember: true;
      federation: string;
      id: string;
      self: string;
      /** Why this cluster's membership is no longer valid. */
      ended?: string;
      /** Absent: none is known. */
      leader?: string;
      term?: number;
      /** Infinity is null. */
      members: (Omit<ClusterView, 'lastHeardMs'> & { lastHeardMs: number | null; isUp: boolean })[];
      /** The time since a majority of the clusters last confirmed the shared state; null: never since this node leads its cluster. */
      stateAgeMs: number | null;
      /** How many more clusters may fail without losing the quorum; negative if it is lost. */
      mayFail: number;
    };

/** A majority of all voters must be up. */
export function mayFail(members: readonly { isVoter: boolean; isUp: boolean }[]): number {
  const voters = members.filter(({ isVoter }) => isVoter);
  const majority = Math.floor(voters.length / 2) + 1;
  return voters.filter(({ isUp }) => isUp).length - majority;
}
