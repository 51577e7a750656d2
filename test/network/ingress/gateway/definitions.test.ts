/**
 * Tests of the Gateway API CRDs that every cluster starts with: they match the tables they are generated from, and
 * reject invalid objects.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { definitions, FILE, fileText } from '../../../../.build/generators/gateway-api/definitions.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

const GROUP = 'gateway.networking.k8s.io';
const PLURALS: Record<string, string> = {
  GatewayClass: 'gatewayclasses',
  Gateway: 'gateways',
  HTTPRoute: 'httproutes',
  GRPCRoute: 'grpcroutes',
  TLSRoute: 'tlsroutes',
  BackendTLSPolicy: 'backendtlspolicies',
};

let known: Promise<ApiFixture> | undefined;
async function cluster(): Promise<ApiFixture> {
  const f = await apiFixture();
  await f.run(createMissingObjects(f.admin, definitions()));
  return f;
}

/** Returns the API server's error message for an object, or '' if it accepts the object. */
async function refusalOf(kind: string, spec: object): Promise<string> {
  const f = await (known ??= cluster());
  const namespace = kind === 'GatewayClass' ? {} : { namespace: 'default' };
  const object = { apiVersion: `${GROUP}/v1`, kind, metadata: { name: 'x', ...namespace }, spec } as KubeObject;
  const resource = { group: GROUP, version: 'v1', resource: PLURALS[kind] ?? '' };
  try {
    await f.run(f.admin.create(resource, object, { ...namespace, dryRun: true }));
    return '';
  } catch (error) {
    return (error as Error).message;
  }
}

test('the Gateway API manifest matches its generator (if not, run .build/generators/gateway-api/definitions.ts)', (t) => {
  t.is(readFileSync(FILE, 'utf8'), fileText());
});

const web = { name: 'web', port: 80 };
const route = (rule: object, more: object = {}): object => ({ rules: [{ backendRefs: [web], ...rule }], ...more });
const filters = (...all: object[]): object => route({ filters: all });
const gateway = (...listeners: object[]): object => ({
  gatewayClassName: 'kontiki',
  listeners: listeners.map((one, i) => ({ name: `l${i}`, port: 80, protocol: 'HTTP', ...one })),
});
const policy = (more: object, targetRefs: object[] = [{ group: '', kind: 'Service', name: 'a' }]): object => ({
  targetRefs,
  validation: { hostname: 'a.example', ...more },
});
const path = (type: string, value: string): object => route({ matches: [{ path: { type, value } }] });
const rewrite = { type: 'URLRewrite', urlRewrite: { path: { type: 'ReplacePrefixMatch', replacePrefixMatch: '/x' } } };
const redirect = { type: 'RequestRedirect', requestRedirect: { scheme: 'https' } };
const cors = (allowOrigins: string[]): object => ({ type: 'CORS', cors: { allowOrigins } });
const mirror = (more: object): object => ({ type: 'RequestMirror', requestMirror: { backendRef: web, ...more } });
const certificate = { certificateRefs: [{ name: 'tls' }] };

/** Validation cases. `refusal` is text that the error must contain, or '' for a valid object. */
const CASES: [kind: string, title: string, spec: object, refusal: string][] = [
  ['HTTPRoute', 'a plain route', route({}), ''],
  [
    'HTTPRoute',
    'two sections of one parent',
    route(
      {},
      {
        parentRefs: [
          { name: 'g', sectionName: 'a' },
          { name: 'g', sectionName: 'b' },
        ],
      },
    ),
    '',
  ],
  [
    'HTTPRoute',
    'a parent twice',
    route({}, { parentRefs: [{ name: 'g' }, { name: 'g' }] }),
    'need different sectionNames',
  ],
  [
    'HTTPRoute',
    'a parent and a section of it',
    route({}, { parentRefs: [{ name: 'g' }, { name: 'g', sectionName: 'a' }] }),
    'need a sectionName each',
  ],
  [
    'HTTPRoute',
    'a parent with its namespace written out once',
    route({}, { parentRefs: [{ name: 'g' }, { name: 'g', namespace: 'default' }] }),
    '',
  ],
  ['HTTPRoute', 'a Service without port', route({ backendRefs: [{ name: 'web' }] }), 'port: needed for a Service'],
  [
    'HTTPRoute',
    '129 matches',
    { rules: [1, 2, 3].map(() => ({ matches: Array.from({ length: 43 }, () => ({})) })) },
    'at most 128 matches',
  ],
  ['HTTPRoute', 'a filter without its member', filters({ type: 'CORS' }), 'cors comes with type CORS'],
  [
    'HTTPRoute',
    'a filter with the member of another type',
    filters({ ...cors(['*']), urlRewrite: {} }),
    'urlRewrite comes with type URLRewrite',
  ],
  ['HTTPRoute', 'a filter twice', filters(rewrite, rewrite), 'at most one filter of type URLRewrite'],
  ['HTTPRoute', 'two mirrors', filters(mirror({}), mirror({ percent: 5 })), ''],
  ['HTTPRoute', 'redirect and rewrite', { rules: [{ filters: [redirect, rewrite] }] }, 'exclude each other'],
  ['HTTPRoute', 'a redirect with backends', filters(redirect), 'a rule that redirects has no backendRefs'],
  ['HTTPRoute', 'a redirect alone', { rules: [{ filters: [redirect] }] }, ''],
  [
    'HTTPRoute',
    'a new prefix for a path that is no prefix',
    route({ filters: [rewrite], matches: [{ path: { type: 'Exact', value: '/a' } }] }),
    'replacePrefixMatch needs exactly one match',
  ],
  [
    'HTTPRoute',
    'a new prefix for one of two matches, at a backend',
    route({ backendRefs: [{ ...web, filters: [rewrite] }], matches: [{}, {}] }),
    'replacePrefixMatch needs exactly one match',
  ],
  ['HTTPRoute', 'a new prefix', filters(rewrite), ''],
  [
    'HTTPRoute',
    'type and member of a path change differ',
    filters({ type: 'URLRewrite', urlRewrite: { path: { type: 'ReplaceFullPath', replacePrefixMatch: '/' } } }),
    'replaceFullPath comes with',
  ],
  ['HTTPRoute', 'any origin and another one', filters(cors(['*', 'https://a.example'])), "'*' stands alone"],
  [
    'HTTPRoute',
    'a mirror with percent and fraction',
    filters(mirror({ percent: 5, fraction: { numerator: 1 } })),
    'percent or fraction',
  ],
  ['HTTPRoute', 'more than the whole', filters(mirror({ fraction: { numerator: 101 } })), 'at most the denominator'],
  ['HTTPRoute', 'a path without slash', path('Exact', 'a'), "begins with '/'"],
  ['HTTPRoute', 'a path with dots', path('PathPrefix', '/a/../b'), 'does not end with'],
  ['HTTPRoute', 'a path with a strange character', path('PathPrefix', '/a b'), 'hexadecimal digits'],
  ['HTTPRoute', 'a path with an escape and an apostrophe', path('PathPrefix', "/a%20b'"), ''],
  ['HTTPRoute', 'a regular expression', path('RegularExpression', '/a(b|c)+'), ''],
  [
    'HTTPRoute',
    'a try that may take longer than all',
    route({ timeouts: { request: '1s', backendRequest: '2s' } }),
    'at most the time of request',
  ],
  ['HTTPRoute', 'no limit but that of a try', route({ timeouts: { request: '0s', backendRequest: '2s' } }), ''],
  ['GRPCRoute', 'a method', route({ matches: [{ method: { service: 'a.B', method: 'C' } }] }), ''],
  ['GRPCRoute', 'no method at all', route({ matches: [{ method: {} }] }), 'service, method or both'],
  [
    'GRPCRoute',
    'a service with a slash',
    route({ matches: [{ method: { service: 'a/b' } }] }),
    'no name of a gRPC service',
  ],
  ['TLSRoute', 'an address', { ...route({}), hostnames: ['10.0.0.1'] }, 'no address'],
  ['TLSRoute', 'a name', { ...route({}), hostnames: ['*.a.example'] }, ''],
  ['Gateway', 'two hosts on one port', gateway({ hostname: 'a.example' }, {}), ''],
  ['Gateway', 'two listeners that are the same', gateway({}, {}), 'another port, protocol or hostname'],
  ['Gateway', 'HTTP with tls', gateway({ tls: certificate }), 'HTTP, TCP and UDP have none'],
  ['Gateway', 'HTTPS that passes on', gateway({ protocol: 'HTTPS', tls: { mode: 'Passthrough' } }), 'need Terminate'],
  ['Gateway', 'TLS without tls', gateway({ protocol: 'TLS' }), 'need it, at least with a mode'],
  ['Gateway', 'TCP with a hostname', gateway({ protocol: 'TCP', hostname: 'a.example' }), 'TCP and UDP have none'],
  ['Gateway', 'HTTPS without certificate', gateway({ protocol: 'HTTPS', tls: {} }), 'certificateRefs or options'],
  [
    'Gateway',
    'an address twice',
    { ...gateway({}), addresses: [{ value: '10.0.0.1' }, { value: '10.0.0.1' }] },
    'need different values',
  ],
  ['Gateway', 'an address that is none', { ...gateway({}), addresses: [{ value: '10.0.0' }] }, 'spec.addresses[0]'],
  [
    'Gateway',
    'a hostname that is none',
    { ...gateway({}), addresses: [{ type: 'Hostname', value: 'a_b' }] },
    'a Hostname is a DNS name',
  ],
  ['Gateway', 'a label that is none', { ...gateway({}), infrastructure: { labels: { 'a b': 'c' } } }, 'keys are names'],
  [
    'Gateway',
    'client certificates for a port twice',
    {
      ...gateway({}),
      tls: {
        frontend: {
          default: {},
          perPort: [
            { port: 443, tls: {} },
            { port: 443, tls: {} },
          ],
        },
      },
    },
    'port',
  ],
  ['BackendTLSPolicy', 'an authority', policy({ wellKnownCACertificates: 'System' }), ''],
  ['BackendTLSPolicy', 'no authority', policy({}), 'one of caCertificateRefs and wellKnownCACertificates'],
  [
    'BackendTLSPolicy',
    'a name without hostname',
    policy({ wellKnownCACertificates: 'System', subjectAltNames: [{ type: 'Hostname', uri: 'a://b' }] }),
    'type Hostname needs hostname',
  ],
  [
    'BackendTLSPolicy',
    'a target twice',
    policy({ wellKnownCACertificates: 'System' }, [
      { group: '', kind: 'Service', name: 'a' },
      { group: '', kind: 'Service', name: 'a' },
    ]),
    'need different sectionNames',
  ],
];
for (const [kind, title, spec, refusal] of CASES)
  test(`${kind} validation ${refusal === '' ? 'accepts' : 'rejects'}: ${title}`, async (t) => {
    const said = await refusalOf(kind, spec);
    if (refusal === '') t.is(said, '');
    else t.true(said.includes(refusal), said);
  });
