/**
 * Writes cluster-config/manifests/gateway-api.jsonl: the definitions of Gateway API, standard channel, that every cluster starts
 * with. Run it after a change of the tables beside it: `npm run generate`.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PrinterColumn } from '#src/api/custom/definition.ts';
import { CLASS, GATEWAY, GRANT, LISTENER_SET, TLS_POLICY } from './gateways.ts';
import { GROUP, record } from './parts.ts';
import { GRPC, HTTP, PLAIN, TLS } from './routes.ts';

export const FILE = fileURLToPath(new URL('../../../cluster-config/manifests/gateway-api.jsonl', import.meta.url));
/** The CRDs' annotations, from which clients read the installed release of Gateway API. */
const ANNOTATIONS = {
  'api-approved.kubernetes.io': 'https://github.com/kubernetes-sigs/gateway-api/pull/4530',
  'gateway.networking.k8s.io/bundle-version': 'v1.6.1',
  'gateway.networking.k8s.io/channel': 'standard',
  // Distinguishes the built-in CRDs from those that users have installed (src/server/registry/extensions/shipped-definitions.ts).
  'kontiki/given': 'true',
  // Raise it with every change, or existing clusters keep their definitions.
  'kontiki/revision': '2',
};

/**
 * Kontiki owns only its marker annotation, so that a user who installs a Gateway API release by server-side apply or
 * Helm takes over the other fields without a conflict.
 */
const MANAGED_FIELDS = [
  {
    manager: 'kontiki',
    operation: 'Update',
    apiVersion: 'apiextensions.k8s.io/v1',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:metadata': { 'f:annotations': { 'f:kontiki/given': {} } } },
  },
];

interface Row {
  kind: string;
  plural: string;
  shortNames?: string[];
  scope?: 'Cluster';
  labels?: Record<string, string>;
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
const HOSTNAMES = column('Hostnames', '.spec.hostnames');
const isTrue = (type: string): string => `.status.conditions[?(@.type=="${type}")].status`;

const TABLE: Row[] = [
  {
    kind: 'GatewayClass',
    plural: 'gatewayclasses',
    shortNames: ['gc'],
    scope: 'Cluster',
    schema: CLASS,
    columns: [
      column('Controller', '.spec.controllerName'),
      column('Accepted', isTrue('Accepted')),
      AGE,
      column('Description', '.spec.description', { priority: 1 }),
    ],
    versions: ['v1', 'v1beta1'],
  },
  {
    kind: 'Gateway',
    plural: 'gateways',
    shortNames: ['gtw'],
    schema: GATEWAY,
    columns: [
      column('Class', '.spec.gatewayClassName'),
      column('Address', '.status.addresses[*].value'),
      column('Programmed', isTrue('Programmed')),
      AGE,
    ],
    versions: ['v1', 'v1beta1'],
  },
  {
    kind: 'ListenerSet',
    plural: 'listenersets',
    shortNames: ['lset'],
    schema: LISTENER_SET,
    columns: [column('Accepted', isTrue('Accepted')), column('Programmed', isTrue('Programmed')), AGE],
    versions: ['v1'],
  },
  { kind: 'HTTPRoute', plural: 'httproutes', schema: HTTP, columns: [HOSTNAMES, AGE], versions: ['v1', 'v1beta1'] },
  { kind: 'GRPCRoute', plural: 'grpcroutes', schema: GRPC, columns: [HOSTNAMES, AGE], versions: ['v1'] },
  {
    kind: 'TLSRoute',
    plural: 'tlsroutes',
    schema: TLS,
    columns: [AGE],
    versions: ['v1'],
  },
  { kind: 'TCPRoute', plural: 'tcproutes', schema: PLAIN, columns: [AGE], versions: ['v1'] },
  { kind: 'UDPRoute', plural: 'udproutes', schema: PLAIN, columns: [AGE], versions: ['v1'] },
  {
    kind: 'ReferenceGrant',
    plural: 'referencegrants',
    shortNames: ['refgrant'],
    schema: GRANT,
    columns: [AGE],
    versions: ['v1beta1', 'v1'],
  },
  {
    kind: 'BackendTLSPolicy',
    plural: 'backendtlspolicies',
    shortNames: ['btlspolicy'],
    labels: { 'gateway.networking.k8s.io/policy': 'Direct' },
    schema: TLS_POLICY,
    columns: [AGE],
    versions: ['v1'],
  },
];

function definitionOf(row: Row): KubeObject & { spec: object } {
  const { kind, plural, labels, schema, columns } = row;
  const openAPIV3Schema = record({
    apiVersion: { type: 'string' },
    kind: { type: 'string' },
    metadata: { type: 'object' },
    'spec!': schema.spec,
    ...(schema.status === undefined ? {} : { status: schema.status }),
  });
  const more = {
    schema: { openAPIV3Schema },
    ...(schema.status === undefined ? {} : { subresources: { status: {} } }),
    additionalPrinterColumns: columns,
  };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: {
      name: `${plural}.${GROUP}`,
      annotations: ANNOTATIONS,
      managedFields: MANAGED_FIELDS,
      ...(labels === undefined ? {} : { labels }),
    },
    spec: {
      group: GROUP,
      names: {
        kind,
        listKind: `${kind}List`,
        plural,
        singular: kind.toLowerCase(),
        ...(row.shortNames === undefined ? {} : { shortNames: row.shortNames }),
        categories: ['gateway-api'],
      },
      scope: row.scope ?? 'Namespaced',
      versions: [...row.versions.map((name, i) => ({ name, served: true, storage: i === 0, ...more }))],
    },
  };
}

export const definitions = (): KubeObject[] => TABLE.map(definitionOf);

/**
 * Returns the file's text, with one compact line per CRD. Only programs read it, and a longer text would slow a
 * cluster's start.
 */
export const fileText = (): string =>
  definitions()
    .map((one) => `${JSON.stringify(one)}\n`)
    .join('');

if (import.meta.main) writeFileSync(FILE, fileText());
