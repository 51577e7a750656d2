/**
 * Planted bugs that the federation checks must detect. Each writes what a faulty planner or policy would have written,
 * and the clusters then act on it with the real code.
 */
import { FEDERATION_OBJECTS_PREFIX, FEDERATION_PLACEMENTS_PREFIX } from '#src/federation/shared-records.ts';
import type { ClusterPlacementRecord, PropagatedObjectRecord } from '#src/federation/workloads/records.ts';
import type { SimViolation } from '../history.ts';
import { federationRecordWriteOp, readSimFederationRecord, unchangedSinceCondition } from './shared-records.ts';
import { federationKeyOfWorkload, type SimFederationUsers } from './users.ts';
import type { SimSites } from './sites.ts';

const DEADLINE_MS = 5000;

export const PLANTED_SITE_BUGS = {
  'lost-placement': 'a placement is removed, while its object is there',
  'one-too-few': 'the placement of a Deployment has one replica less than people want',
  'dropped-edits': 'changes that were made to copies are dropped before the object at home has them',
  'same-ordinals': 'a StatefulSet begins with the same ordinal in all clusters',
} as const;
export type PlantedSiteBug = keyof typeof PLANTED_SITE_BUGS;
export const isPlantedSiteBug = (name: string): name is PlantedSiteBug => Object.hasOwn(PLANTED_SITE_BUGS, name);

/** The kind of violation that each planted bug must cause. */
export const SITE_BUG_VIOLATION_KINDS: Record<PlantedSiteBug, SimViolation['kind']> = {
  'lost-placement': 'lost',
  'one-too-few': 'lost',
  'dropped-edits': 'lost',
  'same-ordinals': 'doubled',
};

/** Plants a bug and returns a function that removes it. What the bug has already written remains. */
export function plantSiteBug(
  mistake: PlantedSiteBug,
  { sites, shop }: { sites: SimSites; shop: SimFederationUsers },
): () => void {
  switch (mistake) {
    case 'lost-placement':
      return rewrite<ClusterPlacementRecord>(
        sites,
        FEDERATION_PLACEMENTS_PREFIX + federationKeyOfWorkload('web'),
        () => 'removed',
      );
    case 'one-too-few':
      // Clusters keep replicas that a successful placement omits, so the bug also marks the placement as unschedulable.
      return rewrite<ClusterPlacementRecord>(
        sites,
        FEDERATION_PLACEMENTS_PREFIX + federationKeyOfWorkload('web'),
        (placement) =>
          sumOf(placement) < shop.wanted.web ? placement : { ...withOneLess(placement), reason: 'Unschedulable' },
      );
    case 'dropped-edits':
      return rewrite<PropagatedObjectRecord>(
        sites,
        FEDERATION_OBJECTS_PREFIX + federationKeyOfWorkload('web'),
        ({ edits, ...record }) => (edits === undefined ? undefined : record),
      );
    case 'same-ordinals':
      void shop.override('db', [{ path: '/spec/ordinals/start', operator: 'replace', value: 0 }]);
      return () => void shop.override('db', []);
  }
}

type Rewritten<T> = T | 'removed' | undefined;

/** Rewrites a record each time it changes. If `change` returns undefined, the record is left as it is. */
function rewrite<T extends object>(sites: SimSites, key: string, change: (record: T) => Rewritten<T>): () => void {
  let isOn = true;
  let seen: number | undefined;
  sites.watch(() => {
    const { shared } = sites;
    const revision = shared.get(key)?.modRevision;
    if (!isOn || revision === undefined || revision === seen) return;
    // Write through the leading cluster, because it rejects records that other clusters write in its place.
    const { leading } = sites;
    if (leading === undefined) return;
    seen = revision;
    const record = readSimFederationRecord<T>(shared, key)!;
    const next = change(record);
    if (next === undefined || next === record) return;
    const operations = [federationRecordWriteOp(key, next === 'removed' ? undefined : next)];
    // If another writer is faster, the record changes again and triggers another rewrite.
    leading.proposer
      .propose([{ conditions: [unchangedSinceCondition(key, revision)], operations }], { deadlineMs: DEADLINE_MS })
      .catch(() => undefined);
  });
  return () => {
    isOn = false;
  };
}

const sumOf = ({ shares }: ClusterPlacementRecord): number =>
  Object.values(shares).reduce((sum, { replicas }) => sum + replicas, 0);

function withOneLess(placement: ClusterPlacementRecord): ClusterPlacementRecord {
  const [largest] = Object.entries(placement.shares).toSorted(([, a], [, b]) => b.replicas - a.replicas);
  if (largest === undefined) return placement;
  const [name, { replicas }] = largest;
  return { ...placement, shares: { ...placement.shares, [name]: { replicas: replicas - 1 } } };
}
