/** Tests of conversion webhooks over real TLS on loopback, called by URL and through a Service. */
import test from 'ava';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';

const CRDS = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
const OLD = { group: 'example.com', version: 'v1beta1', resource: 'widgets' };
const NEW = { group: 'example.com', version: 'v1', resource: 'widgets' };
const IN = { namespace: 'default' };

interface Widget extends KubeObject {
  spec: { size?: number; length?: number; color?: string };
}

interface Asked {
  request: { uid: string; desiredAPIVersion: string; objects: Widget[] };
}

/** Converts one Widget. The field `length` of v1beta1 is called `size` in v1. */
function convertOne(object: Widget, desired: string): Widget {
  const { size, length, ...rest } = object.spec;
  const value = size ?? length ?? 0;
  const spec = { ...rest, ...(desired.endsWith('v1beta1') ? { length: value } : { size: value }) };
  return { ...object, apiVersion: desired, spec };
}

function definition(clientConfig: object, conversionReviewVersions = ['v1']): KubeObject {
  const version = (name: string, field: string) => ({
    name,
    served: true,
    storage: name === 'v1',
    schema: {
      openAPIV3Schema: {
        type: 'object',
        properties: {
          spec: {
            type: 'object',
            required: [field],
            properties: { [field]: { type: 'integer' }, color: { type: 'string', default: `of ${name}` } },
          },
        },
      },
    },
  });
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'widgets.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural: 'widgets', kind: 'Widget' },
      versions: [version('v1', 'size'), version('v1beta1', 'length')],
      conversion: { strategy: 'Webhook', webhook: { clientConfig, conversionReviewVersions } },
    },
  } as KubeObject;
}

async function fixture(answer: (asked: Asked) => unknown) {
  const crypto = createCrypto();
  const http = createHttp();
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const pair = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem: pair.publicKeyPem,
    commonName: 'webhook',
    dnsNames: ['conversion.default.svc'],
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  const server = await http.serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem: pair.privateKeyPem,
    clientAuthorityPem: authority.certificatePem,
    handle: (request, response) => {
      void request.body({ bytesMax: 1_000_000, timeoutMs: 5_000 }).then((body) => {
        const asked = JSON.parse(new TextDecoder().decode(body)) as Asked;
        response.head(200, { 'content-type': 'application/json' });
        response.end(new TextEncoder().encode(JSON.stringify(answer(asked))));
      });
    },
  });
  const ports = { clock: createClock(), random: createRandom(), log: createLog({ level: 'error' }) };
  const replica = memoryReplica();
  const registry = createRegistry({ ...ports, ...replica, http, config: { serviceCidr: '10.96.0.0/16' } });
  const admin = registry.clientFor({ user: 'admin', groups: ['system:masters'] });
  await createMissingObjects(admin, defaultNamespaceObjects());
  const caBundle = Buffer.from(authority.certificatePem).toString('base64');
  const [port = 0] = server.ports;
  return { admin, replica, caBundle, port, url: `https://127.0.0.1:${port}/convert`, close: () => server.close(0) };
}

function success({ request }: Asked): unknown {
  const { uid, desiredAPIVersion, objects } = request;
  const convertedObjects = objects.map((object) => convertOne(object, desiredAPIVersion));
  const response = { uid, convertedObjects, result: { status: 'Success' } };
  return { apiVersion: 'apiextensions.k8s.io/v1', kind: 'ConversionReview', response };
}

function widget(apiVersion: string, spec: Widget['spec'], name = 'a'): Widget {
  return { apiVersion, kind: 'Widget', metadata: { name }, spec };
}

test('with a conversion webhook, objects are written in one version and read, listed, patched and watched in another', async (t) => {
  const f = await fixture(success);
  await f.admin.create(CRDS, definition({ url: f.url, caBundle: f.caBundle }));
  const made = await f.admin.create(OLD, widget('example.com/v1beta1', { length: 3 }), IN);
  t.like(made, { apiVersion: 'example.com/v1beta1', spec: { length: 3, color: 'of v1beta1' } });
  t.like(await f.admin.get<Widget>(NEW, 'a', IN), {
    apiVersion: 'example.com/v1',
    spec: { size: 3, color: 'of v1beta1' },
    metadata: { uid: made.metadata?.uid },
  });
  t.like((await f.admin.list<Widget>(OLD, IN)).items, {
    0: { apiVersion: 'example.com/v1beta1', spec: { length: 3 } },
  });
  const patched = await f.admin.patch<Widget>(OLD, 'a', { type: 'merge', body: { spec: { length: 4 } } }, IN);
  t.like(patched, { apiVersion: 'example.com/v1beta1', spec: { length: 4 } });
  t.like(await f.admin.get<Widget>(NEW, 'a', IN), { spec: { size: 4 } });
  const watch = await f.admin.watch<Widget>(OLD, IN);
  t.like(await watch.next(), { type: 'ADDED', object: { apiVersion: 'example.com/v1beta1', spec: { length: 4 } } });
  watch.cancel();
  await f.admin.delete(OLD, 'a', IN);
  await t.throwsAsync(f.admin.get(NEW, 'a', IN), { message: /not found/ });
  await f.close();
});

test('a conversion webhook that supports only v1beta1 reviews is called in v1beta1 and may omit the uid', async (t) => {
  const versions: unknown[] = [];
  const f = await fixture((asked) => {
    versions.push((asked as KubeObject).apiVersion);
    const { response } = success(asked) as { response: object };
    return { response: { ...response, uid: undefined } };
  });
  await f.admin.create(CRDS, definition({ url: f.url, caBundle: f.caBundle }, ['v1beta1', 'v1beta2']));
  await f.admin.create(OLD, widget('example.com/v1beta1', { length: 3 }), IN);
  t.like(await f.admin.get<Widget>(NEW, 'a', IN), { spec: { size: 3 } });
  t.deepEqual([...new Set(versions)], ['apiextensions.k8s.io/v1beta1']);
  await f.close();
});

test('policies and admission webhooks see a custom resource converted to the version in their rules', async (t) => {
  const shown: unknown[] = [];
  const f = await fixture((asked) => {
    if ((asked as KubeObject).kind !== 'AdmissionReview') return success(asked);
    const { uid, object } = asked.request as unknown as { uid: string; object: Widget };
    shown.push(object.spec);
    const patch = btoa(JSON.stringify([{ op: 'add', path: '/spec/color', value: `${object.spec.size} red` }]));
    const response = { uid, allowed: true, patchType: 'JSONPatch', patch };
    return { apiVersion: 'admission.k8s.io/v1', kind: 'AdmissionReview', response };
  });
  const clientConfig = { url: f.url, caBundle: f.caBundle };
  await f.admin.create(CRDS, definition(clientConfig));
  const rules = [
    { operations: ['CREATE', 'UPDATE'], apiGroups: ['example.com'], apiVersions: ['v1'], resources: ['widgets'] },
  ];
  const register = async (resource: string, kind: string, rest: object): Promise<void> => {
    const head = { apiVersion: 'admissionregistration.k8s.io/v1', kind, metadata: { name: 'small' } };
    await f.admin.create({ group: 'admissionregistration.k8s.io', version: 'v1', resource }, { ...head, ...rest });
  };
  const validations = [{ expression: 'object.spec.size < 10', message: 'too large' }];
  await register('validatingadmissionpolicies', 'ValidatingAdmissionPolicy', {
    spec: { matchConstraints: { resourceRules: rules }, validations },
  });
  await register('validatingadmissionpolicybindings', 'ValidatingAdmissionPolicyBinding', {
    spec: { policyName: 'small', validationActions: ['Deny'] },
  });
  const hook = { name: 'a.example.com', clientConfig, rules, sideEffects: 'None', admissionReviewVersions: ['v1'] };
  await register('mutatingwebhookconfigurations', 'MutatingWebhookConfiguration', { webhooks: [hook] });
  await t.throwsAsync(f.admin.create(OLD, widget('example.com/v1beta1', { length: 30 }), IN), { message: /too large/ });
  const made = await f.admin.create(OLD, widget('example.com/v1beta1', { length: 3 }), IN);
  t.like(made, { apiVersion: 'example.com/v1beta1', spec: { length: 3, color: '3 red' } });
  const to = (length: number) => f.admin.patch<Widget>(OLD, 'a', { type: 'merge', body: { spec: { length } } }, IN);
  t.like(await to(4), { spec: { length: 4, color: '4 red' } });
  await t.throwsAsync(to(40), { message: /too large/ });
  t.like(await f.admin.get<Widget>(NEW, 'a', IN), { spec: { size: 4, color: '4 red' } });
  t.like(shown.at(-1), { size: 40 });
  await f.close();
});

test("a conversion webhook behind a Service is called at a ready endpoint and verified against the Service's name", async (t) => {
  const f = await fixture(success);
  const meta = { name: 'conversion', namespace: 'default' };
  const service = { apiVersion: 'v1', kind: 'Service', metadata: meta, spec: { ports: [{ port: 443 }] } };
  await f.admin.create({ group: '', version: 'v1', resource: 'services' }, service as KubeObject, IN);
  const slice = {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { ...meta, labels: { 'kubernetes.io/service-name': 'conversion' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
    ports: [{ name: '', port: f.port }],
  };
  const target = { service: { name: 'conversion', namespace: 'default', path: '/convert' }, caBundle: f.caBundle };
  await f.admin.create(CRDS, definition(target));
  await f.admin.create(NEW, widget('example.com/v1', { size: 3 }), IN);
  await t.throwsAsync(f.admin.get(OLD, 'a', IN), {
    message:
      /conversion webhook for example.com\/v1, Kind=Widget failed: .*no endpoints available for service "conversion"/,
  });
  // Write this EndpointSlice directly to the store, because the API rejects loopback addresses in slices, as Kubernetes
  // does.
  const kind = findKindByResource({ group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' }) as ApiKind;
  const put = {
    type: 'put' as const,
    key: objectStoreKey(kind, 'default', 'conversion'),
    ...splitAroundRevision(slice),
  };
  await f.replica.proposer.propose([{ conditions: [], operations: [put] }], { deadlineMs: 5_000 });
  t.like(await f.admin.get<Widget>(OLD, 'a', IN), { spec: { length: 3 } });
  await f.close();
});

const BROKEN: [string, (asked: Asked) => unknown, RegExp][] = [
  [
    'reports a failure',
    (asked) => ({
      ...(success(asked) as object),
      response: { uid: asked.request.uid, result: { status: 'Failed', message: 'too old' } },
    }),
    /failed: too old/,
  ],
  [
    'responds with another kind',
    () => ({ kind: 'Pod' }),
    /expected webhook response of apiextensions.k8s.io\/v1, Kind=ConversionReview/,
  ],
  [
    'loses objects',
    (asked) => ({
      ...(success(asked) as object),
      response: { uid: asked.request.uid, convertedObjects: [], result: { status: 'Success' } },
    }),
    /returned 0 objects, expected 1/,
  ],
  [
    'answers in the wrong version',
    (asked) => ({
      ...(success(asked) as object),
      response: { uid: asked.request.uid, convertedObjects: asked.request.objects, result: { status: 'Success' } },
    }),
    /invalid converted object at index 0: expected apiVersion example.com\/v1beta1/,
  ],
];
for (const [title, answer, message] of BROKEN) {
  test(`a conversion webhook that ${title} fails the request`, async (t) => {
    const f = await fixture(answer);
    await f.admin.create(CRDS, definition({ url: f.url, caBundle: f.caBundle }));
    await f.admin.create(NEW, widget('example.com/v1', { size: 3 }), IN);
    await t.throwsAsync(f.admin.get(OLD, 'a', IN), { message });
    await t.throwsAsync(f.admin.patch(OLD, 'a', { type: 'merge', body: {} }, IN), { message });
    await f.close();
  });
}

test('a conversion webhook with a certificate from another CA is not trusted', async (t) => {
  const f = await fixture(success);
  const other = await createCrypto().createAuthority({ commonName: 'other', validityDays: 1 });
  const caBundle = Buffer.from(other.certificatePem).toString('base64');
  await f.admin.create(CRDS, definition({ url: f.url, caBundle }));
  await f.admin.create(NEW, widget('example.com/v1', { size: 3 }), IN);
  await t.throwsAsync(f.admin.get(OLD, 'a', IN), { message: /certificate is not trusted/ });
  await f.close();
});
