/**
 * Decides for each CSI driver whether its own sidecars or the leader call it. The decision uses only objects that an
 * administrator controls: the CSIDriver, the CustomResourceDefinition of VolumeSnapshots, and Leases in kube-system.
 * Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import { CSI_DRIVERS, CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { VOLUME_SNAPSHOT_API_GROUP } from '#src/api/snapshots.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import type { Informers } from '../informers.ts';

/** The annotation that lists the running sidecars, separated by commas. It takes precedence over Leases. */
const SIDECARS_ANNOTATION = 'csi.kontiki/sidecars';
const LEASE_NAMESPACE = 'kube-system';

/** With `--leader-election`, each sidecar holds a Lease whose name is this prefix and the name of its driver. */
const LEASE_PREFIXES = {
  'csi-provisioner': '',
  'csi-attacher': 'external-attacher-leader-',
  'csi-resizer': 'external-resizer-',
  'csi-snapshotter': 'external-snapshotter-leader-',
};

export type CsiSidecar = keyof typeof LEASE_PREFIXES;

/** Returns true if the given sidecar runs for the driver and does this work. The built-in driver has no sidecars. */
export function isHandledByCsiSidecar(informers: Informers, driver: string, sidecar: CsiSidecar): boolean {
  if (driver === REPLICATED_VOLUME_DRIVER) return false;
  const listed = listedIn(informers.whole(CSI_DRIVERS).get(undefined, driver));
  if (listed !== undefined) return listed.includes(sidecar);
  const lease = LEASE_PREFIXES[sidecar] + driver.replaceAll(/[^a-zA-Z0-9-]/g, '-');
  return informers.leases.get(LEASE_NAMESPACE, lease) !== undefined;
}

/** Calls `changed` when the result of `isHandledByCsiSidecar` may have changed. */
export function watchCsiSidecars(informers: Informers, changed: () => void): void {
  informers.whole(CSI_DRIVERS).onChange(changed);
  informers.leases.onChange((type, { metadata }) => {
    if (type === 'DELETED' && metadata.namespace === LEASE_NAMESPACE) changed();
  });
}

/**
 * The time without a Lease renewal after which an external snapshot-controller counts as stopped: four times the
 * Lease's duration.
 */
const SILENT_MS = 60_000;

/**
 * Returns how much longer an external snapshot-controller can be assumed to be running; 0 if none runs. It serves all
 * drivers, including the built-in one, and its Lease remains after it is uninstalled, so the Lease counts only while it
 * is renewed.
 */
export function externalSnapshotterValidMs(informers: Informers, nowMs: number): number {
  const definition = informers
    .whole(CUSTOM_RESOURCE_DEFINITIONS)
    .get(undefined, `volumesnapshots.${VOLUME_SNAPSHOT_API_GROUP}`);
  const listed = listedIn(definition);
  if (listed !== undefined) return listed.includes('snapshot-controller') ? SILENT_MS : 0;
  const { renewTime = '' } = informers.leases.get(LEASE_NAMESPACE, 'snapshot-controller-leader')?.spec ?? {};
  return Math.abs(nowMs - Date.parse(renewTime)) < SILENT_MS ? SILENT_MS : 0;
}

function listedIn(object: KubeObject | undefined): string[] | undefined {
  return object?.metadata?.annotations?.[SIDECARS_ANNOTATION]?.split(',').map((name) => name.trim());
}
