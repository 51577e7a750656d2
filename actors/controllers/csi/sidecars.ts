/**
 * Decides for each CSI driver whether its own sidecars or the leader call it. The decision uses only objects that an
 * administrator controls: the CSIDriver, the CustomResourceDefinition of VolumeSnapshots, Leases in kube-system,
 * PersistentVolumes, VolumeAttachments and ClusterRoleBindings. A tenant's Lease or image name changes nothing. Pure.
 */
import { VOLUME_ATTACHMENT_FINALIZER } from '#actors/volume-attachment/plan.ts';
import { CSI_FINALIZER, CSI_SIDECARS_ANNOTATION } from '#src/api/csi-volumes.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ClusterRole, ClusterRoleBinding } from '#src/api/objects/access.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, VolumeAttachment } from '#src/api/objects/storage.ts';
import {
  CLUSTER_ROLE_BINDINGS,
  CLUSTER_ROLES,
  CSI_DRIVERS,
  CUSTOM_RESOURCE_DEFINITIONS,
  PERSISTENT_VOLUMES,
  VOLUME_ATTACHMENTS,
} from '#src/api/resources.ts';
import { VOLUME_SNAPSHOT_API_GROUP } from '#src/api/snapshots.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { BY_NAMESPACE_INDEX, type Informers } from '../informers.ts';

const LEASE_NAMESPACE = 'kube-system';

/** With `--leader-election`, each sidecar holds a Lease whose name is this prefix and the name of its driver. */
const LEASE_PREFIXES = {
  'csi-provisioner': '',
  'csi-attacher': 'external-attacher-leader-',
  'csi-resizer': 'external-resizer-',
  'csi-snapshotter': 'external-snapshotter-leader-',
};

export type CsiSidecar = keyof typeof LEASE_PREFIXES;

/**
 * Returns true if this work is left to the driver's own sidecar. In order of precedence: the built-in driver has no
 * sidecars; the CSIDriver's annotation lists them; a sidecar has its Lease in kube-system; whoever has served the
 * driver before goes on; and otherwise the work is left to any Pod that has the rights of a csi-provisioner.
 *
 * Standing back is the safe mistake: the claim waits, with an Event. Calling a driver past its sidecars makes volumes
 * without their flags, and attaches them twice.
 */
export function isHandledByCsiSidecar(informers: Informers, driver: string, sidecar: CsiSidecar): boolean {
  if (driver === REPLICATED_VOLUME_DRIVER) return false;
  const listed = listedIn(informers.whole(CSI_DRIVERS).get(undefined, driver));
  if (listed !== undefined) return listed.includes(sidecar);
  const lease = LEASE_PREFIXES[sidecar] + driver.replaceAll(/[^a-zA-Z0-9-]/g, '-');
  if (informers.leases.get(LEASE_NAMESPACE, lease) !== undefined) return true;
  const volumes = informers
    .whole<PersistentVolume>(PERSISTENT_VOLUMES)
    .list()
    .filter(({ spec }) => spec?.csi?.driver === driver);
  if (volumes.some(({ metadata }) => metadata.finalizers?.includes(CSI_FINALIZER))) return false;
  if (hasOwnAttachment(informers, driver)) return false;
  // These volumes keep the decision while the sidecars' Pod is being replaced.
  if (volumes.some(({ metadata }) => metadata.annotations?.[PROVISIONED_BY_ANNOTATION] === driver)) return true;
  return volumeCreatorsOf(informers).some((creator) =>
    informers.pods.byIndex(BY_NAMESPACE_INDEX, creator.namespace).some((pod) => !hasEnded(pod) && runsAs(pod, creator)),
  );
}

/** Calls `changed` when work that was left to a sidecar may have become the leader's. */
export function watchCsiSidecars(informers: Informers, changed: () => void): void {
  informers.whole(CSI_DRIVERS).onChange(changed);
  informers.leases.onChange((type, { metadata }) => {
    if (type === 'DELETED' && metadata.namespace === LEASE_NAMESPACE) changed();
  });
  /** Kept until a role or binding changes, because every Pod that ends needs them. */
  let creators: ServiceAccountSubject[] | undefined;
  for (const resource of [CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS])
    informers.whole(resource).onChange((type) => {
      creators = undefined;
      if (type !== 'ADDED') changed();
    });
  informers.pods.onChange(
    informers.whileActive((type, pod) => {
      if (type !== 'DELETED' && !hasEnded(pod)) return;
      creators ??= volumeCreatorsOf(informers);
      if (creators.some((one) => runsAs(pod, one))) changed();
    }),
  );
}

const hasOwnAttachment = (informers: Informers, driver: string): boolean =>
  informers
    .whole<VolumeAttachment>(VOLUME_ATTACHMENTS)
    .list()
    .some(
      ({ metadata, spec }) => spec.attacher === driver && metadata.finalizers?.includes(VOLUME_ATTACHMENT_FINALIZER),
    );

/** A ServiceAccount, or all those of the namespace if `name` is absent. */
interface ServiceAccountSubject {
  namespace: string;
  name?: string;
}

/** Returns the ServiceAccounts that may create PersistentVolumes. */
function volumeCreatorsOf(informers: Informers): ServiceAccountSubject[] {
  const roles = informers.whole<ClusterRole>(CLUSTER_ROLES);
  const has = (list: readonly string[] | undefined, value: string): boolean =>
    list?.some((one) => one === value || one === '*') === true;
  const mayCreate = ({ roleRef }: ClusterRoleBinding): boolean =>
    (roles.get(undefined, roleRef.name)?.rules ?? []).some(
      (rule) => has(rule.resources, 'persistentvolumes') && has(rule.verbs, 'create') && has(rule.apiGroups, ''),
    );
  return informers
    .whole<ClusterRoleBinding>(CLUSTER_ROLE_BINDINGS)
    .list()
    .filter(mayCreate)
    .flatMap(({ subjects = [] }) => subjects)
    .flatMap(({ kind, namespace = '', name }): ServiceAccountSubject[] => {
      if (kind === 'ServiceAccount') return [{ namespace, name }];
      // A binding can also name a ServiceAccount as a user, or those of a namespace as a group.
      const [, home, account] = /^system:serviceaccounts?:([^:]+)(?::(.+))?$/.exec(name) ?? [];
      return home === undefined ? [] : [{ namespace: home, ...(account !== undefined && { name: account }) }];
    });
}

const runsAs = ({ metadata, spec }: Pod, { namespace, name }: ServiceAccountSubject): boolean =>
  metadata.namespace === namespace && (name === undefined || name === (spec?.serviceAccountName ?? 'default'));

/** A pending Pod has not ended: a driver's node plug-in often registers before its sidecars' images are pulled. */
const hasEnded = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';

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
  return object?.metadata?.annotations?.[CSI_SIDECARS_ANNOTATION]?.split(',').map((name) => name.trim());
}
