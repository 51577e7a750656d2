/**
 * Tests what is derived from the API type table: kinds, discovery documents, OpenAPI and the generated TypeScript
 * interfaces.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { convertToStorageVersion, convertToVersion } from '#src/api/convert.ts';
import { aggregatedDiscovery, buildApiGroup, buildApiResourceList, buildApiVersions } from '#src/api/discovery.ts';
import { findTypeSchema, API_TYPE_SCHEMAS, requireTypeSchema } from '#src/api/facts/facts.ts';
import { BUILT_IN_KINDS, findKindByName, findKindByResource, typeNameOf } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { buildOpenApiV3Document, openApiV3Parts, openApiV3Paths } from '#src/api/openapi.ts';
import { objectsSources } from '../../.build/generators/objects.ts';

type Json = Record<string, unknown>;
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

test('every struct type that a field refers to is in the type table, and no type repeats a protobuf field number', (t) => {
  for (const type of API_TYPE_SCHEMAS.values()) {
    for (const field of type.declared) {
      if (field.type.includes('.'))
        t.truthy(findTypeSchema(field.type), `${type.name}.${field.name} is of unknown type ${field.type}`);
    }
    t.is(type.byNumber.size, type.declared.filter(({ number }) => number > 0).length, type.name);
    t.is(type.byName.size, type.fields.length, type.name);
  }
});

test("every list map key and merge key in the type table is a field of the list's items", (t) => {
  for (const type of API_TYPE_SCHEMAS.values()) {
    for (const field of type.fields) {
      const item = findTypeSchema(field.type);
      const keys = [...field.mapKeys, ...(field.mergeKey === undefined ? [] : [field.mergeKey])];
      for (const key of keys) t.true(item?.byName.has(key) === true, `${type.name}.${field.name} is keyed by ${key}`);
    }
  }
});

test('the type table has the expected schema for Container.ports, ContainerPort.protocol, Probe and DeploymentSpec.replicas', (t) => {
  const ports = requireTypeSchema('io.k8s.api.core.v1.Container').byName.get('ports');
  t.like(ports, {
    number: 6,
    shape: 'list',
    listType: 'map',
    mergeKey: 'containerPort',
    patchStrategy: 'merge',
    required: false,
  });
  t.deepEqual(ports?.mapKeys, ['containerPort', 'protocol']);
  t.like(requireTypeSchema('io.k8s.api.core.v1.ContainerPort').byName.get('protocol'), {
    default: 'TCP',
    enum: ['TCP', 'UDP', 'SCTP'],
  });
  t.true(requireTypeSchema('io.k8s.api.core.v1.Probe').byName.has('httpGet'), 'inlined handler');
  t.true(requireTypeSchema('io.k8s.api.apps.v1.DeploymentSpec').byName.get('replicas')?.pointer);
});

test('every kind can be looked up by resource and by name, and its types are in the type table', (t) => {
  for (const kind of BUILT_IN_KINDS) {
    t.is(findKindByResource(kind), kind);
    t.is(findKindByName(kind.apiVersion, kind.kind), kind);
    t.truthy(findTypeSchema(kind.typeName), kind.typeName);
    if (kind.verbs.includes('list')) t.truthy(findTypeSchema(`${kind.typeName}List`), kind.typeName);
    for (const { typeName } of kind.subresources)
      if (typeName !== undefined) t.truthy(findTypeSchema(typeName), typeName);
  }
  t.is(findKindByResource({ group: '', version: 'v1', resource: 'widgets' }), undefined);
  t.is(typeNameOf('apps/v1', 'DeleteOptions'), 'io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions');
  t.is(typeNameOf('__proto__/v1', 'Pod'), undefined);
});

test('in OpenAPI, a field without its own description gets the description of its type', (t) => {
  const texts: Record<string, string> = {
    'io.k8s.api.apps.v1.RollingUpdateDeployment.': 'How it rolls.',
    'io.k8s.api.apps.v1.DeploymentSpec.template': 'Its own.',
    'io.k8s.api.core.v1.PodTemplateSpec.': 'Of the type.',
  };
  const { components } = buildOpenApiV3Document('apis/apps/v1', (type, field) => texts[`${type}.${field}`]) as {
    components: { schemas: Record<string, { properties: Record<string, { description?: string }> }> };
  };
  const of = (type: string, field: string): string | undefined =>
    components.schemas[`io.k8s.api.apps.v1.${type}`]?.properties[field]?.description;
  t.is(of('DeploymentStrategy', 'rollingUpdate'), 'How it rolls.');
  t.is(of('DeploymentSpec', 'template'), 'Its own.');
});

test('discovery serves the aggregated documents in v2 and v2beta1, and the legacy documents', (t) => {
  const core = aggregatedDiscovery('api', 'v2') as {
    apiVersion: string;
    items: { versions: { resources: Json[] }[] }[];
  };
  t.is(core.apiVersion, 'apidiscovery.k8s.io/v2');
  const pods = core.items[0]?.versions[0]?.resources.find(({ resource }) => resource === 'pods');
  t.like(pods, {
    scope: 'Namespaced',
    singularResource: 'pod',
    shortNames: ['po'],
    responseKind: { group: '', version: 'v1', kind: 'Pod' },
  });
  const subresources = (pods as { subresources: Json[] }).subresources;
  t.like(
    subresources.find(({ subresource }) => subresource === 'eviction'),
    { responseKind: { group: 'policy', version: 'v1', kind: 'Eviction' } },
  );
  const rest = aggregatedDiscovery('apis', 'v2beta1') as { apiVersion: string; items: { metadata: Json }[] };
  t.is(rest.apiVersion, 'apidiscovery.k8s.io/v2beta1');
  t.deepEqual(
    rest.items.map(({ metadata }) => metadata['name']),
    [
      'apiregistration.k8s.io',
      'apps',
      'events.k8s.io',
      'authentication.k8s.io',
      'authorization.k8s.io',
      'autoscaling',
      'batch',
      'certificates.k8s.io',
      'networking.k8s.io',
      'policy',
      'rbac.authorization.k8s.io',
      'storage.k8s.io',
      'admissionregistration.k8s.io',
      'apiextensions.k8s.io',
      'scheduling.k8s.io',
      'coordination.k8s.io',
      'node.k8s.io',
      'discovery.k8s.io',
      'resource.k8s.io',
      'storagemigration.k8s.io',
      'flowcontrol.apiserver.k8s.io',
      'metrics.k8s.io',
    ],
  );
  t.like(buildApiVersions('10.0.0.1:6443'), { kind: 'APIVersions', versions: ['v1'] });
  t.is((aggregatedDiscovery('apis', 'v2')['items'] as unknown[]).length, 22);
  t.like(buildApiGroup('apps'), { name: 'apps', preferredVersion: { groupVersion: 'apps/v1', version: 'v1' } });
  t.is(buildApiGroup('nope'), undefined);
  const resources = (buildApiResourceList('apps', 'v1') as { resources: Json[] }).resources;
  t.like(
    resources.find(({ name }) => name === 'deployments/scale'),
    { group: 'autoscaling', version: 'v1', kind: 'Scale' },
  );
  t.is(buildApiResourceList('apps', 'v9'), undefined);
});

for (const path of openApiV3Paths()) {
  test(`the OpenAPI document of ${path} has no dangling $ref, and every write has fieldValidation and dryRun parameters`, (t) => {
    const document = buildOpenApiV3Document(path, (type, field) => `${type}/${field}`) as {
      paths: Record<string, Record<string, { parameters?: { name: string }[]; 'x-kubernetes-action'?: string }>>;
      components: { schemas: Record<string, Json> };
    };
    const schemas = document.components.schemas;
    for (const [, name] of JSON.stringify(document).matchAll(/#\/components\/schemas\/([\w.-]+)/g)) {
      t.truthy(schemas[name ?? ''], `${name} is referred to`);
    }
    for (const [url, item] of Object.entries(document.paths)) {
      for (const method of ['post', 'put', 'patch']) {
        if (item[method]?.['x-kubernetes-action'] === 'connect') continue;
        const names = item[method]?.parameters?.map(({ name }) => name);
        if (names !== undefined)
          t.true(names.includes('fieldValidation') && names.includes('dryRun'), `${method} ${url}`);
      }
    }
    t.is(JSON.stringify(document), JSON.stringify(buildOpenApiV3Document(path, (type, field) => `${type}/${field}`)));
    const parts = [...(openApiV3Parts(path, (type, field) => `${type}/${field}`) ?? [])];
    t.is(parts.join(''), JSON.stringify(document));
  });
}

test("OpenAPI operationIds are unique and match Kubernetes', because clients are generated from them", (t) => {
  const all = openApiV3Paths().flatMap((path) => {
    const { paths } = buildOpenApiV3Document(path) as {
      paths: Record<string, Record<string, { operationId?: string }>>;
    };
    return Object.values(paths).flatMap((item) => Object.values(item).flatMap(({ operationId }) => operationId ?? []));
  });
  t.is(new Set(all).size, all.length, 'each once');
  for (const name of [
    'listCoreV1PodForAllNamespaces',
    'listCoreV1NamespacedPod',
    'readCoreV1Node',
    'replaceCoreV1NamespaceFinalize',
    'deleteCoreV1CollectionNamespacedPod',
    'connectCoreV1PostNamespacedPodExec',
    'readCoreV1NamespacedPodLog',
    'createCoreV1NamespacedPodEviction',
    'patchAppsV1NamespacedDeploymentScale',
    'createRbacAuthorizationV1ClusterRole',
    'listFlowcontrolApiserverV1FlowSchema',
    'getCoreV1APIResources',
    'watchCoreV1PodListForAllNamespaces',
    'watchCoreV1NamespacedPodList',
    'watchCoreV1NamespacedPod',
    'watchCoreV1NodeList',
    'connectCoreV1HeadNodeProxy',
    'connectCoreV1GetNamespacedServiceProxyWithPath',
  ])
    t.true(all.includes(name), name);
});

test('OpenAPI schemas include the required fields, list keys and defaults of the type table', (t) => {
  const { components } = buildOpenApiV3Document('api/v1') as {
    components: { schemas: Record<string, { properties: Record<string, Json>; required?: string[] }> };
  };
  const container = components.schemas['io.k8s.api.core.v1.Container'];
  t.deepEqual(container?.required, ['name']);
  t.deepEqual(container?.properties['ports'], {
    type: 'array',
    items: { allOf: [{ $ref: '#/components/schemas/io.k8s.api.core.v1.ContainerPort' }], default: {} },
    'x-kubernetes-list-type': 'map',
    'x-kubernetes-list-map-keys': ['containerPort', 'protocol'],
    'x-kubernetes-patch-merge-key': 'containerPort',
    'x-kubernetes-patch-strategy': 'merge',
  });
  t.deepEqual(components.schemas['io.k8s.api.core.v1.ContainerPort']?.properties['protocol'], {
    type: 'string',
    default: 'TCP',
    enum: ['TCP', 'UDP', 'SCTP'],
  });
  t.like(components.schemas['io.k8s.api.core.v1.Pod'], {
    'x-kubernetes-group-version-kind': [{ group: '', kind: 'Pod', version: 'v1' }],
  });
  t.is(buildOpenApiV3Document('apis/nope/v1'), undefined);
});

test('a field described by its type uses a plain $ref in OpenAPI, so kubectl explain prints the description once', (t) => {
  const { components } = buildOpenApiV3Document('apis/apps/v1', (type, field) => (field === '' ? type : undefined)) as {
    components: { schemas: Record<string, { properties: Record<string, Json>; description?: string }> };
  };
  const name = 'io.k8s.api.apps.v1.DeploymentStrategy';
  t.is(components.schemas[name]?.description, name);
  t.deepEqual(components.schemas['io.k8s.api.apps.v1.DeploymentSpec']?.properties['strategy'], {
    description: name,
    // With an allOf here, kubectl explain would print both the field's and the type's description.
    $ref: `#/components/schemas/${name}`,
    'x-kubernetes-patch-strategy': 'retainKeys',
  });
});

test('an Event converts between core/v1 and events.k8s.io/v1 without loss', (t) => {
  const core = findKindByName('v1', 'Event')!;
  const events = findKindByName('events.k8s.io/v1', 'Event')!;
  t.is(core.storagePrefix, events.storagePrefix);
  const given = {
    apiVersion: 'events.k8s.io/v1',
    kind: 'Event',
    metadata: { name: 'e' },
    regarding: { kind: 'Pod', name: 'p' },
    note: 'n',
    reportingController: 'c',
    eventTime: '2026-11-23T09:00:00.000000Z',
    deprecatedCount: 2,
  } as KubeObject;
  const stored = convertToStorageVersion(events, given);
  t.like(stored, {
    apiVersion: 'v1',
    involvedObject: { name: 'p' },
    message: 'n',
    reportingComponent: 'c',
    count: 2,
  } as object);
  const empties = { deprecatedFirstTimestamp: null, deprecatedLastTimestamp: null, deprecatedSource: {} };
  t.deepEqual(plain(convertToVersion(events, stored)), {
    ...(plain(given) as object),
    ...empties,
    reportingInstance: '',
  });
  t.is(convertToVersion(core, stored), stored);
});

test('src/api/objects/ matches what .build/generators/objects.ts generates from the type table', (t) => {
  for (const [file, source] of objectsSources()) {
    const text = readFileSync(new URL(`../../src/api/objects/${file}`, import.meta.url), 'utf8');
    t.is(text, source, `${file}; run: npm run generate`);
  }
});

test("OpenAPI allows any type for a CRD schema's default, because kubectl validates lists of CRDs against it", (t) => {
  const { components } = plain(buildOpenApiV3Document('apis/apiextensions.k8s.io/v1')) as {
    components: { schemas: Record<string, Json> };
  };
  const any = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSON';
  const { properties } = components.schemas[`${any}SchemaProps`] as { properties: Record<string, Json> };
  for (const name of ['default', 'example', 'additionalProperties'])
    t.true(JSON.stringify(properties[name]).includes(any));
  t.true(JSON.stringify(properties['enum']?.['items']).includes(any));
  t.is(components.schemas[any]?.['type'], undefined);
});
