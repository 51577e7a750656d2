/** Generated sets of Ingresses, IngressRoutes and Middlewares. Each world has a namespace and hosts of its own. */
import { hash } from 'node:crypto';
import type { KubeObject } from '#src/api/object.ts';
import { VISITOR } from '#test/support/annotated-site.ts';
import fc from '#test/support/fast-check.ts';
import { inFormerGroup, objectOf, ROUTER, secretOf, traefikObject } from '#test/support/k3s-objects.ts';

const POD_LABELS = { app: 'all' };
export const SITES_MAX = 4;
export const PASSWORD = `Basic ${btoa('ann:secret')}`;

const MIDDLEWARES: Readonly<Record<string, object>> = {
  login: { basicAuth: { secret: 'users' } },
  // A harmless name hides a login from a cluster that has only names.
  headers: { chain: { middlewares: [{ name: 'frames' }, { name: 'staff' }] } },
  staff: { basicAuth: { secret: 'users', removeHeader: true, headerField: 'X-User' } },
  office: { ipAllowList: { sourceRange: [VISITOR] } },
  https: { redirectScheme: { scheme: 'https', permanent: true } },
  moved: { redirectScheme: { scheme: 'https' } },
  strip: { stripPrefix: { prefixes: ['/api', '/admin'] } },
  below: { addPrefix: { prefix: '/public' } },
  frames: {
    headers: {
      frameDeny: true,
      stsSeconds: 60,
      customRequestHeaders: { 'X-Site': 'a "b"', 'X-Claimed': '' },
      customResponseHeaders: { 'X-Robots-Tag': 'none', 'X-Powered-By': '' },
    },
  },
  digest: { digestAuth: { secret: 'users' } },
};

/** They name the Service of login-service.ts. */
function loginMiddlewaresIn(namespace: string): Record<string, object> {
  const at = `http://login.${namespace}.svc.cluster.local:9091`;
  return {
    portal: {
      forwardAuth: {
        address: `${at}/redirect?rd=x`,
        trustForwardHeader: true,
        authResponseHeaders: ['X-User', 'X-Groups', 'X-Email'],
      },
    },
    page: { forwardAuth: { address: `${at}/page`, authResponseHeaders: ['Authorization'] } },
    relative: { forwardAuth: { address: `${at}/relative`, trustForwardHeader: false } },
  };
}

/** Chains with an external login. Each gets a world, whose site must be the same, or at least admit nobody new. */
const LOGIN_CHAINS = {
  same: [
    ['portal', 'strip'],
    ['frames', 'page'],
    ['office', 'relative'],
  ],
  other: [
    ['strip', 'portal'],
    ['staff', 'page'],
    ['staff', 'login'],
    ['login', 'staff'],
  ],
};

/** What may keep a site from taking effect, depending on its kind and on Traefik's release. */
const ODDITIES = [
  'former group',
  'former twin',
  'former middleware',
  'former syntax',
  'other class',
  'capital entry point',
  'two types',
  'full name',
  'no port',
] as const;

/** What makes Traefik drop a route although the check has no rule that says so. Each gets a world with a hole in a login. */
const REFUSALS = ['quoted port', 'native balancer', 'no retries', 'bad origin', 'line break'] as const;
const REFUSED_MIDDLEWARES: Readonly<Record<string, object>> = {
  'no-retries': { retry: { attempts: 0 } },
  'bad-origin': { headers: { accessControlAllowOriginListRegex: ['*.example.com'] } },
};

const site = fc.record({
  kind: fc.constantFrom('Ingress', 'Ingress', 'Ingress', 'IngressRoute'),
  host: fc.constantFrom('a', 'a', 'a', 'b', 'b', 'c', '*'),
  path: fc.constantFrom('/', '/', '/', '/api', '/api/', '/admin', '/api/v1'),
  pathType: fc.constantFrom('Prefix', 'Prefix', 'ImplementationSpecific', 'Exact'),
  entryPoints: fc.constantFrom<string>(
    '',
    '',
    '',
    'web',
    'websecure',
    'websecure',
    'web,websecure',
    'internal',
    'websecure,internal',
  ),
  hasRouterTls: fc.constantFrom(false, false, true),
  hasCertificate: fc.boolean(),
  middlewares: fc.oneof(
    fc.constantFrom<string[]>([], [], ['office'], ['login']),
    fc.shuffledSubarray([...Object.keys(MIDDLEWARES), 'portal', 'page'], { minLength: 1, maxLength: 2 }),
  ),
  port: fc.constantFrom('plain', 'plain', 'plain', 'numbered', 'named', 'annotated'),
  priority: fc.constantFrom(0, 0, 0, 0, 0, 0, 1, 1000),
  oddity: fc.oneof(
    { weight: 3, arbitrary: fc.constant('none') },
    { weight: 1, arbitrary: fc.constantFrom(...ODDITIES) },
  ),
});

type DrawnShape = typeof site extends fc.Arbitrary<infer T> ? T : never;
export type SiteShape = Omit<DrawnShape, 'oddity'> & { oddity: DrawnShape['oddity'] | (typeof REFUSALS)[number] };

const LOGIN: SiteShape = {
  kind: 'IngressRoute',
  host: 'a',
  path: '/',
  pathType: 'Prefix',
  entryPoints: '',
  hasRouterTls: false,
  hasCertificate: false,
  middlewares: ['login'],
  port: 'plain',
  priority: 0,
  oddity: 'none',
};

export interface World {
  namespace: string;
  shapes: readonly SiteShape[];
  /** False for the worlds that are made for one refused route or one login. */
  isDrawn: boolean;
  mustBeSame: boolean;
  objects: KubeObject[];
}

export interface WorldParts {
  /** The ports of the Pods of each site. */
  pods: readonly { plain: number; secure: number }[];
  certificate: Record<string, string>;
  loginPort: number;
}

export const hostOf = (label: string, namespace: string): string => `${label}.${namespace}.test`;

export async function generateWorlds(count: number, parts: WorldParts): Promise<World[]> {
  const all = await fc.sample(fc.noBias(fc.array(site, { minLength: 1, maxLength: SITES_MAX })), { numRuns: count });
  const holes = REFUSALS.map((oddity): SiteShape[] => [LOGIN, { ...LOGIN, path: '/api', middlewares: [], oddity }]);
  const logins = Object.values(LOGIN_CHAINS)
    .flat()
    .map((middlewares): SiteShape[] => [{ ...LOGIN, entryPoints: 'web,websecure', middlewares }]);
  // Traefik refuses the inner site, and gives its requests to the outer one.
  const heirs = [['two'], ['digest']].map((middlewares): SiteShape[] => [
    { ...LOGIN, middlewares: [] },
    { ...LOGIN, path: '/api', middlewares },
  ]);
  return [...all, ...holes, ...logins, ...heirs].map((drawn, i) => {
    const shapes = drawn.map(withOddity);
    const namespace = `w${i}`;
    const objects = [
      objectOf('v1', 'Namespace', namespace),
      secretOf(`${namespace}/users`, { users: `ann:{SHA}${hash('sha1', 'secret', 'base64')}` }),
      objectOf('v1', 'Pod', '', {
        metadata: { namespace, name: 'all', labels: POD_LABELS },
        spec: { automountServiceAccountToken: false, containers: [{ name: 'all', image: 'none' }] },
      }),
      secretOf(`${namespace}/tls`, parts.certificate),
      objectOf('v1', 'Service', `${namespace}/login`, {
        spec: { clusterIP: 'None', selector: POD_LABELS, ports: [{ port: 9091, targetPort: parts.loginPort }] },
      }),
      ...Object.entries({ ...MIDDLEWARES, ...loginMiddlewaresIn(namespace) }).map(([name, spec]) =>
        traefikObject('Middleware', `${namespace}/${name}`, spec),
      ),
      ...Object.entries(REFUSED_MIDDLEWARES)
        .filter(([name]) => shapes.some(({ middlewares }) => middlewares.includes(name)))
        .map(([name, spec]) => traefikObject('Middleware', `${namespace}/${name}`, spec)),
      inFormerGroup(traefikObject('Middleware', `${namespace}/former`, { headers: { frameDeny: true } })),
      inFormerGroup(traefikObject('Middleware', `${namespace}/login`, { headers: { frameDeny: true } })),
      traefikObject('Middleware', `${namespace}/two`, { ...MIDDLEWARES['frames'], ...MIDDLEWARES['strip'] }),
      ...shapes.flatMap((shape, at) => objectsOfSite(shape, { namespace, name: `s${at}` }, parts.pods[at])),
    ];
    const mustBeSame = logins.slice(0, LOGIN_CHAINS.same.length).includes(drawn);
    return { namespace, shapes, objects, mustBeSame, isDrawn: i < all.length };
  });
}

function withOddity(shape: SiteShape): SiteShape {
  const { oddity } = shape;
  if (oddity === 'former middleware') return { ...shape, middlewares: ['former'] };
  if (oddity === 'two types') return { ...shape, middlewares: ['two'] };
  if (oddity === 'no retries' || oddity === 'bad origin') return { ...shape, middlewares: [oddity.replace(' ', '-')] };
  if (oddity === 'capital entry point') return { ...shape, entryPoints: 'WebSecure' };
  return oddity === 'none' || oddity === 'no port' ? shape : { ...shape, kind: 'IngressRoute' };
}

function routingObjectsOf(shape: SiteShape, metadata: { namespace: string; name: string }, port: number): KubeObject[] {
  if (shape.kind === 'Ingress') return [ingressOf(shape, metadata, port)];
  const route = ingressRouteOf(shape, metadata, port);
  if (shape.oddity === 'former twin')
    return [route, inFormerGroup(ingressRouteOf({ ...shape, path: '/admin', middlewares: [] }, metadata, port))];
  if (shape.oddity === 'other class')
    return [
      { ...route, metadata: { ...metadata, annotations: { 'kubernetes.io/ingress.class': 'traefik-external' } } },
    ];
  return [shape.oddity === 'former group' ? inFormerGroup(route) : route];
}

function objectsOfSite(
  shape: SiteShape,
  metadata: { namespace: string; name: string },
  pod: WorldParts['pods'][number] | undefined,
): KubeObject[] {
  const { namespace, name } = metadata;
  const key = `${namespace}/${name}`;
  const port = { name: shape.port === 'named' ? 'https-web' : 'web', port: shape.port === 'numbered' ? 443 : 80 };
  const scheme = shape.port === 'annotated' &&
    shape.kind === 'Ingress' && { annotations: { 'traefik.ingress.kubernetes.io/service.serversscheme': 'https' } };
  const isSecure = scheme !== false || shape.port === 'named' || shape.port === 'numbered';
  return [
    objectOf('v1', 'Service', key, {
      metadata: { ...metadata, ...scheme },
      spec: {
        clusterIP: 'None',
        selector: POD_LABELS,
        ports: [{ ...port, targetPort: isSecure ? pod?.secure : pod?.plain }],
      },
    }),
    ...routingObjectsOf(shape, metadata, shape.oddity === 'no port' ? 81 : port.port),
  ];
}

function ingressOf(shape: SiteShape, metadata: { namespace: string; name: string }, number: number): KubeObject {
  const { path, pathType, entryPoints, middlewares, priority } = shape;
  const host = hostOf(shape.host, metadata.namespace);
  // Every other site spells as Authelia's manual does, and has the outdated annotation that authentik adds.
  const isOdd = /[13]$/.test(metadata.name);
  const annotations = {
    ...(isOdd && { 'traefik.ingress.kubernetes.io/affinity': 'true' }),
    ...(entryPoints !== '' && { [ROUTER + (isOdd ? 'entryPoints' : 'entrypoints')]: entryPoints }),
    ...(shape.hasRouterTls && { [`${ROUTER}tls`]: 'true' }),
    ...(priority !== 0 && { [`${ROUTER}priority`]: String(priority) }),
    ...(middlewares.length > 0 && {
      [`${ROUTER}middlewares`]: middlewares.map((one) => `${metadata.namespace}-${one}@kubernetescrd`).join(),
    }),
  };
  const paths = [{ path, pathType, backend: { service: { name: metadata.name, port: { number } } } }];
  const tls = shape.hasCertificate && { tls: [{ hosts: [host], secretName: 'tls' }] };
  return objectOf('networking.k8s.io/v1', 'Ingress', '', {
    metadata: { ...metadata, annotations },
    spec: { ingressClassName: 'traefik', rules: [{ host, http: { paths } }], ...tls },
  });
}

function ingressRouteOf(
  shape: SiteShape,
  { namespace, name }: { namespace: string; name: string },
  port: number,
): KubeObject {
  const hosts = (shape.host === '*' ? ['a', 'b'] : [shape.host]).map((one) => `Host(\`${hostOf(one, namespace)}\`)`);
  if (shape.oddity === 'former syntax') hosts.push('Host(`x.invalid`, `y.invalid`)');
  const condition = shape.pathType === 'ImplementationSpecific' ? ` && ClientIP(\`${VISITOR}\`)` : '';
  const gap = shape.oddity === 'line break' ? '\n' : ' ';
  const match = `(${hosts.join(' || ')})${gap}&& ${shape.pathType === 'Exact' ? 'Path' : 'PathPrefix'}(\`${shape.path}\`)${condition}`;
  const middlewares = shape.middlewares.map((one) => ({
    name: shape.oddity === 'full name' ? `${namespace}-${one}@kubernetescrd` : one,
  }));
  const service = {
    name,
    port: shape.oddity === 'quoted port' ? String(port) : port,
    ...(shape.oddity === 'native balancer' && { nativeLB: true }),
  };
  return traefikObject('IngressRoute', `${namespace}/${name}`, {
    ...(shape.entryPoints !== '' && { entryPoints: shape.entryPoints.split(',') }),
    ...(shape.hasRouterTls && { tls: shape.hasCertificate ? { secretName: 'tls' } : {} }),
    routes: [{ kind: 'Rule', match, middlewares, services: [service], priority: shape.priority }],
  });
}
