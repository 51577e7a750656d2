/** Restricts a Pod to the zone or region that the labels of its volumes name. */
import { BETA_REGION_LABEL, BETA_ZONE_LABEL, REGION_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';
import type { SchedulerPlugin } from '../framework.ts';
import { VOLUME_ZONE_MISMATCH } from './dynamic-resources.ts';

const KEYS = [ZONE_LABEL, REGION_LABEL, BETA_ZONE_LABEL, BETA_REGION_LABEL];
/** The separator in the zone label of a volume that is accessible from several zones. */
const SEPARATOR = '__';

export const volumeZonePlugin: SchedulerPlugin = {
  name: 'VolumeZone',
  filter({ claims }, { storage }) {
    const wanted: [string, string[]][] = [];
    for (const claim of claims) {
      const slash = claim.indexOf('/');
      const name = storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.volumeName ?? '';
      const labels = name === '' ? undefined : storage.volume(name)?.metadata.labels;
      for (const key of KEYS) if (labels?.[key] !== undefined) wanted.push([key, labels[key].split(SEPARATOR)]);
    }
    if (wanted.length === 0) return undefined;
    return {
      refuse: ({ labels }) =>
        // A node without any zone or region label passes, as in a cluster without zones.
        KEYS.some((key) => labels[key] !== undefined) &&
        !wanted.every(([key, values]) => values.includes(labels[key] ?? ''))
          ? VOLUME_ZONE_MISMATCH
          : undefined,
    };
  },
  mayHelp: (_pod, change) => change.type === 'node' || change.type === 'storage',
  remedy: () => 'add a node in the zone of the volume',
};
