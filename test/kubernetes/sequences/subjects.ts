/** The kinds that write sequences run on: built-in kinds that no controller writes to, and generated CRDs. */
import type { Fields } from '../requests/case.ts';
import { count, flag, listOf, mapOf, oneOf, pick, record, word, type Dice, type Shape } from './shapes.ts';

export interface Subject {
  apiVersion: string;
  kind: string;
  plural: string;
  /** The generator of the fields other than `metadata`. */
  fields: Shape;
  /** The CustomResourceDefinition, for a custom kind. */
  definition?: Fields;
}

const probe = record({ exec: record({ command: listOf(word, [], 1) }) }, { periodSeconds: count });
const container = record(
  { name: oneOf('one', 'two', 'three'), image: oneOf('app:1', 'app:2') },
  {
    args: listOf(word),
    env: listOf(record({ name: oneOf('A', 'B', 'C') }, { value: word }), ['name']),
    ports: listOf(record({ containerPort: oneOf(53, 80, 443) }, { protocol: oneOf('TCP', 'UDP') }), ['containerPort']),
    resources: record({}, { requests: record({}, { cpu: oneOf('100m', '0.5', 1), memory: oneOf('1Gi', '1024Mi') }) }),
    livenessProbe: probe,
  },
);
const volume: Shape = (dice) => ({ name: word(dice), ...pick(dice, [{ emptyDir: {} }, { configMap: { name: 'c' } }]) });
const podSpec = record(
  { containers: listOf(container, ['name'], 1), restartPolicy: oneOf('Never', 'OnFailure') },
  {
    volumes: listOf(volume, ['name']),
    nodeSelector: mapOf(word),
    tolerations: listOf(record({ key: word, operator: oneOf('Exists') })),
    imagePullSecrets: listOf(record({ name: word })),
    securityContext: record({}, { runAsUser: count, supplementalGroups: listOf(count) }),
  },
);
const template = record({ spec: podSpec }, { metadata: record({}, { labels: mapOf(word) }) });
const port: Shape = (dice) => {
  const number = pick(dice, [53, 80, 443]);
  return record(
    { name: oneOf(`p${number}`), port: oneOf(number) },
    { targetPort: oneOf(8080, 'http'), protocol: oneOf('TCP', 'UDP') },
  )(dice);
};
// Nothing in this selector is empty, because Go distinguishes an empty list from a missing one when it bumps a
// NetworkPolicy's generation.
const selector = record(
  {},
  {
    matchLabels: record({ a: word }, { b: word }),
    matchExpressions: listOf(record({ key: word, operator: oneOf('Exists') }), [], 1),
  },
);

const builtIn = (apiVersion: string, kind: string, plural: string, fields: Shape): Subject => ({
  apiVersion,
  kind,
  plural,
  fields,
});

export const BUILT_IN: readonly Subject[] = [
  builtIn(
    'v1',
    'ConfigMap',
    'configmaps',
    record({}, { data: mapOf(word), binaryData: record({}, { d: oneOf('eA==', 'eQ==') }) }),
  ),
  builtIn('v1', 'Secret', 'secrets', record({}, { data: mapOf(oneOf('eA==', 'eQ==')), stringData: mapOf(word) })),
  builtIn(
    'v1',
    'ServiceAccount',
    'serviceaccounts',
    record(
      {},
      {
        secrets: listOf(record({ name: word })),
        imagePullSecrets: listOf(record({ name: word })),
        automountServiceAccountToken: flag,
      },
    ),
  ),
  builtIn('v1', 'PodTemplate', 'podtemplates', record({ template })),
  builtIn(
    'v1',
    'Service',
    'services',
    record({
      spec: record(
        { clusterIP: oneOf('None'), selector: record({ a: word }, { b: word }) },
        { ports: listOf(port, ['port']), publishNotReadyAddresses: flag },
      ),
    }),
  ),
  builtIn(
    'batch/v1',
    'CronJob',
    'cronjobs',
    record({
      spec: record(
        { schedule: oneOf('0 0 29 2 *'), jobTemplate: record({ spec: record({ template }) }) },
        { suspend: flag, failedJobsHistoryLimit: count },
      ),
    }),
  ),
  builtIn(
    'networking.k8s.io/v1',
    'NetworkPolicy',
    'networkpolicies',
    record({
      spec: record(
        { podSelector: selector },
        { ingress: listOf(record({}, { from: listOf(record({ podSelector: selector }), [], 1) }), [], 1) },
      ),
    }),
  ),
];

interface Typed {
  schema: Fields;
  shape: Shape;
}

const SCALARS: readonly Typed[] = [
  { schema: { type: 'string' }, shape: word },
  { schema: { type: 'integer' }, shape: count },
  { schema: { type: 'boolean' }, shape: flag },
  { schema: { 'x-kubernetes-int-or-string': true }, shape: oneOf(1, 'x') },
];

/** A custom kind with a random schema: defaults, nullable fields, and all types of lists and maps. */
export function customKind(dice: Dice, group: string): Subject {
  const { schema, shape } = objectType(dice, 2, 5);
  const openAPIV3Schema = { type: 'object', properties: { spec: schema } };
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
  const definition = {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `boats.${group}` },
    spec: { group, scope: 'Namespaced', names: { plural: 'boats', kind: 'Boat' }, versions },
  };
  return { apiVersion: `${group}/v1`, kind: 'Boat', plural: 'boats', fields: record({}, { spec: shape }), definition };
}

function objectType(dice: Dice, depth: number, size = 2, keys: Record<string, Typed> = {}): Typed {
  const fields = Object.fromEntries([...'pqrst'.slice(0, size)].map((name) => [name, fieldType(dice, depth)]));
  const each = <K extends keyof Typed>(of: Record<string, Typed>, part: K) =>
    Object.fromEntries(Object.entries(of).map(([name, typed]) => [name, typed[part]]));
  const required = Object.keys(keys);
  return {
    schema: {
      type: 'object',
      properties: each({ ...keys, ...fields }, 'schema'),
      ...(required.length > 0 && { required }),
    },
    shape: record(each(keys, 'shape'), each(fields, 'shape')),
  };
}

function fieldType(dice: Dice, depth: number): Typed {
  if (depth > 0 && dice(4) > 0) return containerType(dice, depth - 1);
  const { schema, shape } = pick(dice, SCALARS);
  const isNullable = dice(5) === 0;
  return {
    schema: { ...schema, ...(dice(3) === 0 && { default: shape(dice) }), ...(isNullable && { nullable: true }) },
    shape: (again) => (isNullable && again(3) === 0 ? null : shape(again)),
  };
}

function containerType(dice: Dice, depth: number): Typed {
  const text = SCALARS[0] as Typed;
  const mapType = () => pick(dice, [{}, {}, { 'x-kubernetes-map-type': 'atomic' }]);
  const list = (item: Typed, type: string, keys?: string[]): Typed => ({
    schema: { type: 'array', items: item.schema, 'x-kubernetes-list-type': type, 'x-kubernetes-list-map-keys': keys },
    shape: listOf(item.shape, keys),
  });
  const makers: (() => Typed)[] = [
    () => list(objectType(dice, depth), 'atomic'),
    () => list(text, 'set'),
    () => list(objectType(dice, depth, 2, { id: text }), 'map', ['id']),
    () => {
      const { schema, shape } = objectType(dice, depth);
      return { schema: { ...schema, ...mapType() }, shape };
    },
    () => {
      const value = dice(2) === 0 ? text : objectType(dice, depth);
      return {
        schema: { type: 'object', additionalProperties: value.schema, ...mapType() },
        shape: mapOf(value.shape),
      };
    },
    () => ({
      schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
      shape: record({}, { a: word, b: mapOf(count), c: listOf(word) }),
    }),
  ];
  return pick(dice, makers)();
}
