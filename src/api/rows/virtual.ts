/** Kinds that are served but never stored: reviews, Binding, metrics.k8s.io and ComponentStatus. */
import type { ApiKindDefinition } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import { addQuantity, formatQuantity, parseQuantity } from '../quantity.ts';
import { defaultTablePrinter, defineColumn, defineTablePrinter, NAME_COLUMN, nameCell } from '../tables/printer.ts';

const AUTHENTICATION = {
  group: 'authentication.k8s.io',
  version: 'v1',
  verbs: ['create'],
  ...defaultTablePrinter,
} as const;
const AUTHORIZATION = {
  group: 'authorization.k8s.io',
  version: 'v1',
  verbs: ['create'],
  ...defaultTablePrinter,
} as const;

/** The rows for the authentication and authorization reviews and for Binding, none of which is stored. */
export const VIRTUAL_KIND_DEFINITIONS: readonly ApiKindDefinition[] = [
  {
    group: '',
    version: 'v1',
    verbs: ['create'],
    kind: 'Binding',
    resource: 'bindings',
    namespaced: true,
    ...defaultTablePrinter,
  },
  { ...AUTHENTICATION, kind: 'SelfSubjectReview', resource: 'selfsubjectreviews', namespaced: false },
  { ...AUTHENTICATION, kind: 'TokenReview', resource: 'tokenreviews', namespaced: false },
  { ...AUTHORIZATION, kind: 'LocalSubjectAccessReview', resource: 'localsubjectaccessreviews', namespaced: true },
  { ...AUTHORIZATION, kind: 'SelfSubjectAccessReview', resource: 'selfsubjectaccessreviews', namespaced: false },
  { ...AUTHORIZATION, kind: 'SelfSubjectRulesReview', resource: 'selfsubjectrulesreviews', namespaced: false },
  { ...AUTHORIZATION, kind: 'SubjectAccessReview', resource: 'subjectaccessreviews', namespaced: false },
];

type Quantities = Record<string, string>;

interface Metrics extends KubeObject {
  window?: string;
  usage?: Quantities;
  containers?: { usage?: Quantities }[];
}

const measure = (name: string) => ({ ...defineColumn(name, ''), format: 'quantity' });

/** The usage of a node, or of all containers of a Pod. */
function sumOf(object: Metrics, resource: string): string {
  const all = object.containers?.map(({ usage }) => usage) ?? [object.usage];
  const sum = all.map((usage) => parseQuantity(usage?.[resource] ?? '0')).reduce(addQuantity, parseQuantity('0'));
  return formatQuantity(sum);
}

const printed = defineTablePrinter<Metrics>(
  [NAME_COLUMN, measure('cpu'), measure('memory'), { ...defineColumn('Window', ''), format: 'duration' }],
  (object) => [nameCell(object), sumOf(object, 'cpu'), sumOf(object, 'memory'), object.window ?? ''],
);

const GROUP = { group: 'metrics.k8s.io', verbs: ['get', 'list'], ...printed } as const;

/** The kind table rows of metrics.k8s.io. Nodes serve these requests, and nothing is stored (registry/verbs.ts). */
export const METRICS_KIND_DEFINITIONS: readonly ApiKindDefinition[] = ['v1', 'v1beta1'].flatMap((version) => [
  { ...GROUP, version, kind: 'NodeMetrics', resource: 'nodes', namespaced: false },
  { ...GROUP, version, kind: 'PodMetrics', resource: 'pods', namespaced: true },
]);

interface ComponentStatus extends KubeObject {
  conditions?: { type: string; status: string; message?: string; error?: string }[];
}

const STATUSES: Record<string, string> = { True: 'Healthy', False: 'Unhealthy' };

const printedColumns = defineTablePrinter<ComponentStatus>(
  [
    NAME_COLUMN,
    defineColumn('Status', 'Status of the component conditions'),
    defineColumn('Message', 'Message of the component conditions'),
    defineColumn('Error', 'Error of the component conditions'),
  ],
  (object) => {
    const healthy = object.conditions?.find(({ type }) => type === 'Healthy');
    return [
      nameCell(object),
      STATUSES[healthy?.status ?? ''] ?? 'Unknown',
      healthy?.message ?? '',
      healthy?.error ?? '',
    ];
  },
);

/** ComponentStatus, which is computed for each request and not stored (registry/verbs.ts). */
export const COMPONENT_STATUS_KIND_DEFINITIONS: readonly ApiKindDefinition[] = [
  {
    group: '',
    version: 'v1',
    kind: 'ComponentStatus',
    resource: 'componentstatuses',
    namespaced: false,
    shortNames: ['cs'],
    verbs: ['get', 'list'],
    ...printedColumns,
  },
];
