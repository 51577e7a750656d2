/** Kinds that are served but never stored: reviews, Binding, metrics.k8s.io and ComponentStatus. */
import type { KindRow } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import { addQuantity, formatQuantity, parseQuantity } from '../quantity.ts';
import { column, NAME, nameOf, plain, printer } from '../tables/printer.ts';

const AUTHENTICATION = { group: 'authentication.k8s.io', version: 'v1', verbs: ['create'], ...plain } as const;
const AUTHORIZATION = { group: 'authorization.k8s.io', version: 'v1', verbs: ['create'], ...plain } as const;

/** The rows for the authentication and authorization reviews and for Binding, none of which is stored. */
export const VIRTUAL_ROWS: readonly KindRow[] = [
  { group: '', version: 'v1', verbs: ['create'], kind: 'Binding', resource: 'bindings', namespaced: true, ...plain },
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

const measure = (name: string) => ({ ...column(name, ''), format: 'quantity' });

/** The usage of a node, or of all containers of a Pod. */
function sumOf(object: Metrics, resource: string): string {
  const all = object.containers?.map(({ usage }) => usage) ?? [object.usage];
  const sum = all.map((usage) => parseQuantity(usage?.[resource] ?? '0')).reduce(addQuantity, parseQuantity('0'));
  return formatQuantity(sum);
}

const printed = printer<Metrics>(
  [NAME, measure('cpu'), measure('memory'), { ...column('Window', ''), format: 'duration' }],
  (object) => [nameOf(object), sumOf(object, 'cpu'), sumOf(object, 'memory'), object.window ?? ''],
);

const GROUP = { group: 'metrics.k8s.io', version: 'v1beta1', verbs: ['get', 'list'], ...printed } as const;

/** metrics.k8s.io: nodes answer these requests, and nothing is stored (registry/verbs.ts). */
export const METRICS_ROWS: readonly KindRow[] = [
  { ...GROUP, kind: 'NodeMetrics', resource: 'nodes', namespaced: false },
  { ...GROUP, kind: 'PodMetrics', resource: 'pods', namespaced: true },
];

interface ComponentStatus extends KubeObject {
  conditions?: { type: string; status: string; message?: string; error?: string }[];
}

const STATUSES: Record<string, string> = { True: 'Healthy', False: 'Unhealthy' };

const printedColumns = printer<ComponentStatus>(
  [
    NAME,
    column('Status', 'Status of the component conditions'),
    column('Message', 'Message of the component conditions'),
    column('Error', 'Error of the component conditions'),
  ],
  (object) => {
    const healthy = object.conditions?.find(({ type }) => type === 'Healthy');
    return [nameOf(object), STATUSES[healthy?.status ?? ''] ?? 'Unknown', healthy?.message ?? '', healthy?.error ?? ''];
  },
);

/** ComponentStatus, which is computed for each request and not stored (registry/verbs.ts). */
export const COMPONENT_ROWS: readonly KindRow[] = [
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
