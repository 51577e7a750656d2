/**
 * The objects that the `federation` world propagates, with the fields that users change. Each field has only a few
 * values, so that values recur.
 */
import type { KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS, DEPLOYMENTS, SECRETS, type ResourceRef } from '#src/api/resources.ts';

export interface EditableField {
  /** The possible values. The object starts with the first. */
  values: readonly string[];
  read(object: PropagatedTestObject): string;
  /** Returns a strategic merge patch that sets the value. */
  patch(value: string): object;
  subresource?: 'scale';
  /** True for a replica count; see `FederatedFieldHistory`. */
  isPlaced?: boolean;
}

export interface PropagatedTestObject extends KubeObject {
  data?: Record<string, string>;
  spec?: { replicas: number; template: { spec: { containers: { name: string; image: string; env?: Variable[] }[] } } };
}

interface Variable {
  name: string;
  value: string;
}

export interface PropagationTestFixture {
  resource: ResourceRef;
  object: KubeObject;
  fields: Record<string, EditableField>;
}

export const PROPAGATED_OBJECT_NAME = 'web';
const metadata = { name: PROPAGATED_OBJECT_NAME, namespace: 'default' };
const ABSENT = 'absent';
const orNull = (value: string): string | null => (value === ABSENT ? null : value);

const label: EditableField = {
  values: [ABSENT, 'red', 'blue'],
  read: (object) => object.metadata?.labels?.['colour'] ?? ABSENT,
  patch: (value) => ({ metadata: { labels: { colour: orNull(value) } } }),
};

const imageOf = (name: string): EditableField => ({
  values: ['one', 'two', 'three'],
  read: ({ spec }) => spec!.template.spec.containers.find((one) => one.name === name)!.image,
  patch: (image) => ({ spec: { template: { spec: { containers: [{ name, image }] } } } }),
});

const variable = (name: string): EditableField => ({
  values: [ABSENT, 'on', 'off'],
  read: ({ spec }) =>
    spec!.template.spec.containers.flatMap(({ env = [] }) => env).find((one) => one.name === name)?.value ?? ABSENT,
  patch: (value) => {
    const env = [value === ABSENT ? { name, $patch: 'delete' } : { name, value }];
    return { spec: { template: { spec: { containers: [{ name: 'main', env }] } } } };
  },
});

/** A data entry of a ConfigMap or Secret. Its values are also valid base64. */
const entry = (key: string): EditableField => ({
  values: [ABSENT, 'left', 'east'],
  read: ({ data }) => data?.[key] ?? ABSENT,
  patch: (value) => ({ data: { [key]: orNull(value) } }),
});

const labels = { app: PROPAGATED_OBJECT_NAME };
const containers = ['main', 'side'].map((name) => ({ name, image: 'one' }));
const template = { metadata: { labels }, spec: { containers } };

export const PROPAGATION_TEST_FIXTURES = {
  Deployment: {
    resource: DEPLOYMENTS,
    object: {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata,
      spec: { replicas: 2, selector: { matchLabels: labels }, template },
    } as KubeObject,
    fields: {
      replicas: {
        values: ['2', '1', '3'],
        read: ({ spec }) => String(spec!.replicas),
        patch: (value) => ({ spec: { replicas: Number(value) } }),
        subresource: 'scale',
        isPlaced: true,
      },
      image: imageOf('main'),
      'second image': imageOf('side'),
      variable: variable('FIRST'),
      'second variable': variable('SECOND'),
      label,
    },
  },
  ConfigMap: {
    resource: CONFIG_MAPS,
    object: { apiVersion: 'v1', kind: 'ConfigMap', metadata },
    fields: { entry: entry('first'), 'second entry': entry('second'), label },
  },
  Secret: {
    resource: SECRETS,
    object: { apiVersion: 'v1', kind: 'Secret', metadata },
    fields: { entry: entry('first'), 'second entry': entry('second'), label },
  },
} satisfies Record<string, PropagationTestFixture>;

export const SIM_PROPAGATION_POLICY_RESOURCE: ResourceRef = {
  group: 'policy.karmada.io',
  version: 'v1alpha1',
  resource: 'propagationpolicies',
};

const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };

/** The PropagationPolicy definition without its real schema, which every run would otherwise have to compile. */
export const SIM_PROPAGATION_POLICY_CRD = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `${SIM_PROPAGATION_POLICY_RESOURCE.resource}.${SIM_PROPAGATION_POLICY_RESOURCE.group}` },
  spec: {
    group: SIM_PROPAGATION_POLICY_RESOURCE.group,
    scope: 'Namespaced',
    names: { kind: 'PropagationPolicy', plural: SIM_PROPAGATION_POLICY_RESOURCE.resource },
    versions: [{ name: SIM_PROPAGATION_POLICY_RESOURCE.version, served: true, storage: true, schema }],
  },
} as KubeObject;
