/**
 * Decides for each CSI driver whether its own sidecars or the leader call it. Only objects that an administrator controls count: the
 * CSIDriver, the definition of VolumeSnapshots, and Leases in kube-system. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import { CSI_DRIVERS, CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { SNAPSHOT_GROUP } from '#src/api/snapshots.ts';
import { REPLICATED } from '#src/api/volume-binding.ts';
import type { Informers } from '../informers.ts';

/** The annotation that lists the sidecars which run, separated by commas. It takes precedence over Leases. */
const SIDECARS_ANNOTATION = 'csi.kontiki/sidecars';
const LEASE_NAMESPACE = 'kube-system';

/** With `--leader-election`, each sidecar holds a Lease whose name is this prefix and the name of its driver. */
const LEASE_PREFIXES = {
  'csi-provisioner': '',
  'csi-attacher': 'external-attacher-leader-',
  'csi-resizer': 'external-resizer-',
  'csi-snapshotter': 'external-snapshotter-leader-',
};

export type Sidecar = keyof typeof LEASE_PREFIXES;

/** Returns true if a sidecar does this part for the driver. The built-in driver has none. */
export function isLeftToSidecar(informers: Informers, driver: string, sidecar: Sidecar): boolean {
  if (driver === REPLICATED) return false;
  const listed = listedIn(informers.whole(CSI_DRIVERS).get(undefined, driver));
  if (listed !== undefined) return listed.includes(sidecar);
  const lease = LEASE_PREFIXES[sidecar] + driver.replaceAll(/[^a-zA-Z0-9-]/g, '-');
  return informers.leases.get(LEASE_NAMESPACE, lease) !== undefined;
}

/** Calls `changed` when `isLeftToSidecar` may have another answer. */
export function followSidecars(informers: Informers, changed: () => void): void {
  informers.whole(CSI_DRIVERS).onChange(changed);
  informers.leases.onChange((type, { metadata }) => {
    if (type === 'DELETED' && metadata.namespace === LEASE_NAMESPACE) changed();
  });
}

/** Four times the duration of that controller's Lease. */
const SILENT_MS = 60_000;

/**
 * Returns for how long a snapshot-controller in the cluster can be taken to do its work; 0: none runs. It serves all drivers, the
 * built-in one too, so the Lease that stays when it is uninstalled counts only while it is renewed.
 */
export function otherSnapshotControllerMs(informers: Informers, nowMs: number): number {
  const definition = informers.whole(CUSTOM_RESOURCE_DEFINITIONS).get(undefined, `volumesnapshots.${SNAPSHOT_GROUP}`);
  const listed = listedIn(definition);
  if (listed !== undefined) return listed.includes('snapshot-controller') ? SILENT_MS : 0;
  const { renewTime = '' } = informers.leases.get(LEASE_NAMESPACE, 'snapshot-controller-leader')?.spec ?? {};
  return Math.abs(nowMs - Date.parse(renewTime)) < SILENT_MS ? SILENT_MS : 0;
}

function listedIn(object: KubeObject | undefined): string[] | undefined {
  return object?.metadata?.annotations?.[SIDECARS_ANNOTATION]?.split(',').map((name) => name.trim());
}
