/**
 * What is stored only since a version of Kubernetes, by that minor version. A node of an earlier release would drop such
 * a field in its next write, and would not act on such a kind, so they wait until all nodes are upgraded
 * (src/server/registry/writes/version-gates.ts). An upgrade may skip releases, so entries are never removed.
 */
import type { ApiKind } from '../kind.ts';
import { FieldSearch, type FoundField } from './field-search.ts';

export const ADDED_KINDS: Readonly<Record<string, number>> = {
  ClusterTrustBundle: 37,
  DeviceTaintRule: 37,
  PodCertificateRequest: 37,
  StorageVersionMigration: 37,
};

export interface AddedField {
  readonly since: number;
  /** Set if the field is older, and only this value is new. */
  readonly value?: unknown;
}

const SCALE_TO_ZERO: AddedField = { since: 37, value: 0 };
const FILE_USER: AddedField = { since: 38 };

export const ADDED_FIELDS: Readonly<Record<string, AddedField>> = {
  'autoscaling.v1.HorizontalPodAutoscalerSpec.minReplicas': SCALE_TO_ZERO,
  'autoscaling.v2.HorizontalPodAutoscalerSpec.minReplicas': SCALE_TO_ZERO,
  'autoscaling.v2.HorizontalPodAutoscalerCondition.observedGeneration': { since: 37 },
  'core.v1.NodeSystemInfo.runningInUserNamespace': { since: 37 },
  'core.v1.ClusterTrustBundleProjection.user': FILE_USER,
  'core.v1.ConfigMapVolumeSource.defaultUser': FILE_USER,
  'core.v1.DownwardAPIVolumeFile.user': FILE_USER,
  'core.v1.DownwardAPIVolumeSource.defaultUser': FILE_USER,
  'core.v1.KeyToPath.user': FILE_USER,
  'core.v1.PodCertificateProjection.user': FILE_USER,
  'core.v1.ProjectedVolumeSource.defaultUser': FILE_USER,
  'core.v1.SecretVolumeSource.defaultUser': FILE_USER,
  'core.v1.ServiceAccountTokenProjection.user': FILE_USER,
  'core.v1.NodeSpec.podPreemptionPolicy': { since: 38 },
  'resource.v1.DeviceTaintSelector.all': { since: 38 },
};

const SEARCH = new FieldSearch(ADDED_FIELDS);

export const findAddedFields = ({ typeName }: ApiKind, object: object): FoundField<AddedField>[] =>
  SEARCH.find(typeName, object).filter(
    ({ parent, name, entry }) => !('value' in entry) || entry.value === parent[name],
  );
