/**
 * Regenerates src/api/objects/ from the table of type schemas: `npm run generate`.
 * To serve a new kind, add it to FILES. test/api/documents.test.ts fails while the generated files are out of date.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { findTypeSchema, requireTypeSchema, type FieldSchema } from '#src/api/facts/facts.ts';

const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';

/**
 * The types of each file in src/api/objects. A type is declared in the first file that needs it, and later files import
 * it.
 */
const FILES: Record<string, readonly string[]> = {
  // The reference and selector types that kinds of every group use.
  'reference.ts': [
    `${META}.LabelSelector`,
    `${META}.Condition`,
    'core.v1.ObjectReference',
    'core.v1.LocalObjectReference',
    'core.v1.TypedObjectReference',
    'core.v1.TypedLocalObjectReference',
  ],
  'volume.ts': ['core.v1.Volume'],
  'container.ts': ['core.v1.Container', 'core.v1.EphemeralContainer'],
  'placement.ts': ['core.v1.Affinity', 'core.v1.Toleration', 'core.v1.TopologySpreadConstraint'],
  'pod.ts': ['core.v1.Pod', 'core.v1.Binding', 'core.v1.PodTemplateSpec'],
  'node.ts': ['core.v1.Node'],
  'service.ts': ['core.v1.Service', 'core.v1.Endpoints', 'discovery.v1.EndpointSlice'],
  'namespace.ts': [
    'core.v1.Namespace',
    'core.v1.ConfigMap',
    'core.v1.Secret',
    'core.v1.ServiceAccount',
    'coordination.v1.Lease',
  ],
  'event.ts': ['core.v1.Event', 'events.v1.Event'],
  'storage.ts': [
    'core.v1.PersistentVolume',
    'core.v1.PersistentVolumeClaim',
    'storage.v1.StorageClass',
    'storage.v1.CSIDriver',
    'storage.v1.CSINode',
    'storage.v1.CSIStorageCapacity',
    'storage.v1.VolumeAttachment',
    'storage.v1.VolumeAttributesClass',
    'storagemigration.v1.StorageVersionMigration',
  ],
  'workloads.ts': [
    'apps.v1.Deployment',
    'apps.v1.ReplicaSet',
    'core.v1.PodTemplate',
    'core.v1.ReplicationController',
    'apps.v1.StatefulSet',
    'apps.v1.DaemonSet',
    'apps.v1.ControllerRevision',
  ],
  'jobs.ts': ['batch.v1.Job', 'batch.v1.CronJob'],
  'autoscaling-v1.ts': ['autoscaling.v1.HorizontalPodAutoscaler', 'autoscaling.v1.Scale'],
  'autoscaling-v2.ts': ['autoscaling.v2.HorizontalPodAutoscaler'],
  'policy.ts': [
    'core.v1.LimitRange',
    'core.v1.ResourceQuota',
    'policy.v1.PodDisruptionBudget',
    'scheduling.v1alpha2.PodGroup',
    'scheduling.v1.PriorityClass',
    'node.v1.RuntimeClass',
  ],
  'devices.ts': [
    'resource.v1.ResourceClaim',
    'resource.v1.ResourceClaimTemplate',
    'resource.v1.DeviceClass',
    'resource.v1.ResourceSlice',
    'resource.v1.DeviceTaintRule',
  ],
  'flowcontrol.ts': ['flowcontrol.v1.FlowSchema', 'flowcontrol.v1.PriorityLevelConfiguration'],
  'networking.ts': [
    'networking.v1.Ingress',
    'networking.v1.IngressClass',
    'networking.v1.NetworkPolicy',
    'networking.v1.IPAddress',
    'networking.v1.ServiceCIDR',
  ],
  'access.ts': [
    'rbac.v1.Role',
    'rbac.v1.RoleBinding',
    'rbac.v1.ClusterRole',
    'rbac.v1.ClusterRoleBinding',
    'certificates.v1.CertificateSigningRequest',
    'certificates.v1.ClusterTrustBundle',
    'certificates.v1.PodCertificateRequest',
    'authentication.v1.TokenReview',
    'authentication.v1.SelfSubjectReview',
    'authorization.v1.SubjectAccessReview',
    'authorization.v1.LocalSubjectAccessReview',
    'authorization.v1.SelfSubjectAccessReview',
    'authorization.v1.SelfSubjectRulesReview',
  ],
  'admission.ts': [
    'admissionregistration.v1.MutatingWebhookConfiguration',
    'admissionregistration.v1.ValidatingWebhookConfiguration',
    'admissionregistration.v1.ValidatingAdmissionPolicy',
    'admissionregistration.v1.ValidatingAdmissionPolicyBinding',
    'admissionregistration.v1.MutatingAdmissionPolicy',
    'admissionregistration.v1.MutatingAdmissionPolicyBinding',
  ],
};

const OBJECT_META = `${META}.ObjectMeta`;

/** The generated names of types whose name occurs in two API groups. The group that had the name first keeps it. */
const RENAMED: Record<string, string> = {
  'io.k8s.api.events.v1.Event': 'EventsV1Event',
  'io.k8s.api.events.v1.EventSeries': 'EventsV1EventSeries',
  'io.k8s.api.core.v1.EndpointPort': 'EndpointsPort',
  'io.k8s.api.authorization.v1.Condition': 'AuthorizationCondition',
};

const LEAVES: Record<string, string> = {
  boolean: 'boolean',
  int32: 'number',
  int64: 'number',
  double: 'number',
  IntOrString: 'number | string',
  RawExtension: 'unknown',
  FieldsV1: 'Record<string, unknown>',
};

export function interfaceName(typeName: string): string {
  return RENAMED[typeName] ?? typeName.slice(typeName.lastIndexOf('.') + 1);
}

function valueType(type: string): string {
  return findTypeSchema(type) === undefined ? (LEAVES[type] ?? 'string') : interfaceName(type);
}

function fieldLine(field: FieldSchema, isKind: boolean): string {
  const value = valueType(field.type);
  const item = value.includes(' ') ? `(${value})` : value;
  const types = {
    single: value,
    list: `${item}[]`,
    map: `Record<string, ${value}>`,
    mapOfLists: `Record<string, ${item}[]>`,
  };
  // Objects in the program always have metadata, even though the API type makes it optional.
  const present = (field.required && !field.omitEmpty) || (isKind && field.type === OBJECT_META);
  return `  ${field.name}${present ? '' : '?'}: ${types[field.shape]};`;
}

function interfaceOf(typeName: string): string {
  const { fields, byName } = requireTypeSchema(typeName);
  const isKind = byName.has('kind') && byName.has('metadata');
  const lines = fields.map((field) => fieldLine(field, isKind));
  // TypeMeta lists kind first, but manifests usually list apiVersion first.
  if (isKind) lines.splice(0, 2, '  apiVersion?: string;', '  kind?: string;');
  const head = `export interface ${interfaceName(typeName)} {`;
  return lines.length === 0 ? `${head}}` : [head, ...lines, '}'].join('\n');
}

/** Records each type once, before the types of its fields. */
function visit(typeName: string, seen: Map<string, string>, file: string): void {
  if (seen.has(typeName) || typeName === OBJECT_META || findTypeSchema(typeName) === undefined) return;
  seen.set(typeName, file);
  for (const field of requireTypeSchema(typeName).fields) visit(field.type, seen, file);
}

/** Returns the import lines of a file: the types that it uses from earlier files, and the metadata type. */
function importsOf(file: string, types: readonly string[], homes: ReadonlyMap<string, string>): string[] {
  const used = new Map<string, Set<string>>();
  for (const field of types.flatMap((name) => requireTypeSchema(name).fields)) {
    const home = field.type === OBJECT_META ? 'object.ts' : homes.get(field.type);
    if (home === undefined || home === file) continue;
    used.set(home, (used.get(home) ?? new Set()).add(interfaceName(field.type)));
  }
  const pathOf = (home: string): string => (home === 'object.ts' ? '../object.ts' : `./${home}`);
  const statements = [...used].map(([home, names]): [string, string[]] => [pathOf(home), [...names].sort()]);
  return statements.sort(([a], [b]) => (a < b ? -1 : 1)).map(([path, names]) => importLine(path, names));
}

function importLine(path: string, names: string[]): string {
  const line = `import type { ${names.join(', ')} } from '${path}';`;
  return line.length <= 120 ? line : `import type {\n${names.map((name) => `  ${name},\n`).join('')}} from '${path}';`;
}

/** Returns the generated source text of each file. */
export function objectsSources(): Map<string, string> {
  const homes = new Map<string, string>();
  const sources = new Map<string, string>();
  for (const [file, roots] of Object.entries(FILES)) {
    for (const root of roots) visit(root.startsWith(META) ? root : `io.k8s.api.${root}`, homes, file);
    const types = [...homes].filter(([, home]) => home === file).map(([name]) => name);
    const header = `/**
 * TypeScript types of some Kubernetes kinds and of their fields.
 * Times are RFC 3339 text, quantities are canonical text, bytes are base64 text.
 * Generated from src/api/facts by 'npm run generate'; do not edit.
 */
`;
    const imports = importsOf(file, types, homes).map((statement) => `${statement}\n`);
    sources.set(file, [header + imports.join(''), ...types.map((name) => `${interfaceOf(name)}\n`)].join('\n'));
  }
  return sources;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  for (const [file, text] of objectsSources()) {
    writeFileSync(fileURLToPath(new URL(`../../src/api/objects/${file}`, import.meta.url)), text);
  }
}
