/**
 * Writes cluster-config/federation.jsonl: the kinds that a cluster gets when it joins a federation. Run it after a change of the
 * tables beside it: `npm run generate`.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PrinterColumn } from '#src/api/custom/definition.ts';
import { record } from '../gateway-api/parts.ts';
import { OVERRIDE, PROPAGATION } from './policies.ts';
import { BINDING, CLUSTER, EXPORT, IMPORT, PROPERTY } from './results.ts';

export const FILE = fileURLToPath(new URL('../../../cluster-config/federation.jsonl', import.meta.url));

interface Row {
  group: string;
  kind: string;
  plural: string;
  shortNames?: string[];
  categories?: string[];
  scope?: 'Cluster';
  annotations?: Record<string, string>;
  schema: { spec: JsonSchema; status?: JsonSchema };
  columns: PrinterColumn[];
  /** The API versions, storage version first. All have the same schema. */
  versions: string[];
}

const column = (name: string, jsonPath: string, more: Partial<PrinterColumn> = {}): PrinterColumn => ({
  name,
  type: 'string',
  jsonPath,
  ...more,
});
const AGE = column('Age', '.metadata.creationTimestamp', { type: 'date' });
const isTrue = (type: string): string => `.status.conditions[?(@.type=="${type}")].status`;
const both = (row: Omit<Row, 'scope'>): Row[] => [
  row,
  {
    ...row,
    kind: `Cluster${row.kind}`,
    plural: `cluster${row.plural}`,
    shortNames: (row.shortNames ?? []).map((name) => `c${name}`),
    scope: 'Cluster',
  },
];

const POLICY = { group: 'policy.karmada.io', categories: ['karmada-io'], versions: ['v1alpha1'] };
const SERVICES = { group: 'multicluster.x-k8s.io', versions: ['v1beta1', 'v1alpha1'] };

const TABLE: Row[] = [
  ...both({
    ...POLICY,
    kind: 'PropagationPolicy',
    plural: 'propagationpolicies',
    shortNames: ['pp'],
    schema: { spec: PROPAGATION },
    columns: [column('Conflict-Resolution', '.spec.conflictResolution'), column('Priority', '.spec.priority'), AGE],
  }),
  ...both({
    ...POLICY,
    kind: 'OverridePolicy',
    plural: 'overridepolicies',
    shortNames: ['op'],
    schema: { spec: OVERRIDE },
    columns: [AGE],
  }),
  ...both({
    group: 'work.karmada.io',
    kind: 'ResourceBinding',
    plural: 'resourcebindings',
    shortNames: ['rb'],
    categories: ['karmada-io'],
    schema: BINDING,
    columns: [column('Scheduled', isTrue('Scheduled')), column('FullyApplied', isTrue('FullyApplied')), AGE],
    versions: ['v1alpha2'],
  }),
  {
    group: 'cluster.karmada.io',
    kind: 'Cluster',
    plural: 'clusters',
    scope: 'Cluster',
    schema: CLUSTER,
    columns: [
      column('Version', '.status.kubernetesVersion'),
      column('Mode', '.spec.syncMode'),
      column('Ready', isTrue('Ready')),
      AGE,
      column('Zones', '.spec.zones', { priority: 1 }),
      column('Region', '.spec.region', { priority: 1 }),
      column('Provider', '.spec.provider', { priority: 1 }),
      column('API-Endpoint', '.spec.apiEndpoint', { priority: 1 }),
    ],
    versions: ['v1alpha1'],
  },
  {
    ...SERVICES,
    kind: 'ServiceExport',
    plural: 'serviceexports',
    shortNames: ['svcex', 'svcexport'],
    schema: EXPORT,
    columns: [AGE],
  },
  {
    ...SERVICES,
    kind: 'ServiceImport',
    plural: 'serviceimports',
    shortNames: ['svcim', 'svcimport'],
    schema: IMPORT,
    columns: [column('Type', '.spec.type'), column('IP', '.spec.ips'), AGE],
  },
  {
    group: 'about.k8s.io',
    kind: 'ClusterProperty',
    plural: 'clusterproperties',
    categories: ['multicluster'],
    scope: 'Cluster',
    // The API server requires this annotation on CRDs in Kubernetes' own API groups.
    annotations: { 'api-approved.kubernetes.io': 'https://github.com/kubernetes/enhancements/pull/3084' },
    schema: PROPERTY,
    columns: [column('value', '.spec.value'), column('age', '.metadata.creationTimestamp', { type: 'date' })],
    versions: ['v1beta1', 'v1alpha1'],
  },
];

function definitionOf(row: Row): KubeObject & { spec: object } {
  const { group, kind, plural, annotations, schema, shortNames, categories } = row;
  const openAPIV3Schema = record({
    apiVersion: { type: 'string' },
    kind: { type: 'string' },
    metadata: { type: 'object' },
    // A ServiceExport needs no fields, so its spec is optional.
    [kind === 'ServiceExport' ? 'spec' : 'spec!']: schema.spec,
    ...(schema.status === undefined ? {} : { status: schema.status }),
  });
  const more = {
    schema: { openAPIV3Schema },
    ...(schema.status === undefined ? {} : { subresources: { status: {} } }),
    additionalPrinterColumns: row.columns,
  };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}`, ...(annotations === undefined ? {} : { annotations }) },
    spec: {
      group,
      names: {
        kind,
        listKind: `${kind}List`,
        plural,
        singular: kind.toLowerCase(),
        ...(shortNames === undefined ? {} : { shortNames }),
        ...(categories === undefined ? {} : { categories }),
      },
      scope: row.scope ?? 'Namespaced',
      versions: row.versions.map((name, i) => ({ name, served: true, storage: i === 0, ...more })),
    },
  };
}

export const definitions = (): KubeObject[] => TABLE.map(definitionOf);

export const fileText = (): string =>
  definitions()
    .map((one) => `${JSON.stringify(one)}\n`)
    .join('');

if (import.meta.main) writeFileSync(FILE, fileText());
