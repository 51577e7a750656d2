/** Sites with their annotations in the forms that charts and manuals use, and what their visitors ask for. */
import { type SiteRequest, STRANGER, VISITOR } from '#test/support/annotated-site.ts';

export interface SceneIngress {
  annotations: Readonly<Record<string, string>>;
  name?: string;
  path?: string;
  pathType?: 'Prefix' | 'Exact' | 'ImplementationSpecific';
  /** `web`, `other`, `secure` with TLS, or `empty` without Pods. */
  service?: string;
  defaultBackend?: string;
}

export interface Scene {
  ingresses: readonly SceneIngress[];
  hasCertificate?: boolean;
  /** A `host` is put before the name of the site. */
  requests: readonly SiteRequest[];
}

const site = (annotations: SceneIngress['annotations'], ...requests: SiteRequest[]): Scene => ({
  ingresses: [{ annotations }],
  requests,
});
const at = (path: string, more: SiteRequest = {}): SiteRequest => ({ path, ...more });
const withHeaders = (headers: Record<string, string>, more: SiteRequest = {}): SiteRequest => ({ ...more, headers });
const pattern = (path: string, annotations: SceneIngress['annotations'], ...paths: string[]): Scene => ({
  ingresses: [{ path, pathType: 'ImplementationSpecific', annotations }],
  requests: paths.map((one) => at(one)),
});

const BROWSER = {
  accept: 'text/html',
  'accept-encoding': 'gzip',
  'accept-language': 'de',
  'user-agent': 'Mozilla/5.0',
  'if-none-match': '"1"',
  range: 'bytes=0-',
};
/** What a client may claim about itself. */
const CLAIMS = {
  'x-forwarded-for': '203.0.113.9',
  'x-real-ip': '203.0.113.9',
  'x-forwarded-host': 'other.example',
  'x-forwarded-proto': 'https',
  'x-forwarded-port': '1',
  'x-forwarded-prefix': '/public',
  'x-original-uri': '/public',
  'x-original-url': 'http://other.example/public',
  'x-original-method': 'OPTIONS',
  'x-auth-request-user': 'admin',
  x_auth_request_user: 'admin',
  'x-sent-from': 'somebody',
  'x-request-id': 'of-the-client',
  forwarded: 'for=203.0.113.9',
  proxy: 'http://other.example',
};
const CERTIFICATE_CLAIMS = {
  'ssl-client-verify': 'SUCCESS',
  'ssl-client-subject-dn': 'CN=boss',
  'ssl-client-cert': 'forged',
};
const session = (state: string, more: Record<string, string> = {}): Record<string, string> => ({
  cookie: `theme=dark; session=${state}`,
  ...more,
});
const ANN = { authorization: `Basic ${btoa('ann:secret')}` };
const UPLOAD: SiteRequest = { body: '{"a":1}', headers: { 'content-type': 'application/json' } };
const SHOP = { origin: 'https://a.shop.example' };
const PREFLIGHT = { 'access-control-request-method': 'PUT', 'access-control-request-headers': 'content-type' };
const LOGIN = 'http://login.default.svc.cluster.local:4180';
const BASIC = { 'auth-type': 'basic', 'auth-secret': 'users' };
const VISITS = [
  {},
  withHeaders(session('good', BROWSER), at('/a%20b?c=d&e')),
  withHeaders(session('good', CLAIMS)),
  withHeaders(session('banned')),
];
const EACH_CLIENT = (['trusted', 'anonymous', 'foreign', 'revoked', 'indirect'] as const).map((tls) =>
  withHeaders(CERTIFICATE_CLAIMS, { tls }),
);
const canary = (annotations: SceneIngress['annotations'], ...requests: SiteRequest[]): Scene => ({
  ingresses: [{ annotations: {} }, { name: 'next', service: 'other', annotations: { canary: 'true', ...annotations } }],
  requests: [{}, ...requests],
});

export const SCENES: Readonly<Record<string, Scene>> = {
  'no annotations': site(
    {},
    withHeaders(BROWSER),
    withHeaders(CLAIMS),
    UPLOAD,
    { method: 'HEAD' },
    { body: '' },
    at('/status/302'),
    at('/status/500'),
    at('/events'),
  ),
  'a certificate': {
    ...site(
      { 'proxy-body-size': '1K' },
      at('/a?b'),
      { tls: 'anonymous' },
      { tls: 'anonymous', body: 'a'.repeat(1025) },
    ),
    hasCertificate: true,
  },
  'a certificate and no Pod': {
    ingresses: [{ service: 'empty', annotations: { 'custom-headers': 'default/headers' } }],
    requests: [{ tls: 'anonymous' }],
    hasCertificate: true,
  },
  'HTTP beside HTTPS': {
    ...site({ 'ssl-redirect': 'False', 'proxy-request-buffering': 'off', 'enable-access-log': 'false' }, {}, UPLOAD),
    hasCertificate: true,
  },
  'a forced redirect, and www': site(
    { 'force-ssl-redirect': 'true', 'from-to-www-redirect': 'true' },
    at('/a?b'),
    at('/a?b', { host: 'www.' }),
  ),
  'a move to another host': site(
    { 'permanent-redirect': 'https://new.example$request_uri', 'permanent-redirect-code': '308' },
    at('/a%2Fb?c=d'),
  ),
  'a pause': site(
    { 'temporal-redirect': 'https://pause.example/?from=$host$uri$is_args$args', 'temporal-redirect-code': '307' },
    at('/a?b=c'),
    {},
  ),
  'a start page': site({ 'app-root': '/admin/' }, {}, at('/?a=b'), at('/a')),
  'a prefix that is cut off': pattern(
    '/app(/|$)(.*)',
    { 'use-regex': 'true', 'rewrite-target': '/$2', 'x-forwarded-prefix': '/app' },
    '/app',
    '/app/',
    '/APP/a%20b?c=d',
    '/apple',
    '/app/a%2Fb',
  ),
  'a prefix from a group': pattern(
    '/(v[12])/(.*)',
    { 'rewrite-target': '/api/$2?version=$1', 'x-forwarded-prefix': '/$1' },
    '/v1/a',
    '/v2/a?b=c',
  ),
  'a prefix that is added': pattern(
    '/',
    { 'rewrite-target': '/bucket$uri', 'upstream-vhost': 'bucket.example' },
    '/',
    '/a/b.png?c',
  ),
  'a query that is dropped': pattern('/old/(.*)', { 'rewrite-target': '/new/$1?' }, '/old/a?b=c'),
  'a rewrite to another host': pattern('/docs/(.*)', { 'rewrite-target': 'https://docs.example/$1' }, '/docs/a?b=c'),
  'a service mesh': site(
    {
      'upstream-vhost': '$service_name.$namespace.svc.cluster.local',
      'configuration-snippet':
        'proxy_set_header l5d-dst-override $service_name.$namespace.svc.cluster.local:$service_port;\n',
    },
    withHeaders({ 'l5d-dst-override': 'forged' }),
  ),
  'headers by snippets': site(
    {
      'configuration-snippet':
        'add_header Cache-Control "no-transform";\nadd_header X-Request-Id $req_id always;\nproxy_hide_header X-Powered-By;\nproxy_set_header Accept-Encoding "";\n',
      'server-snippet': 'proxy_set_header X-Unused a;',
      'custom-headers': 'default/headers',
    },
    withHeaders(BROWSER),
    at('/status/404'),
  ),
  'a Pod with TLS': {
    ingresses: [{ service: 'secure', annotations: { 'backend-protocol': 'HTTPS' } }],
    requests: [withHeaders(BROWSER), UPLOAD],
  },
  'address lists': site(
    { 'whitelist-source-range': '10.0.0.0/8, 127.0.9.0/24,\n192.168.0.0/16', 'denylist-source-range': STRANGER },
    {},
    withHeaders({ 'x-forwarded-for': '10.0.0.1' }, { from: STRANGER }),
  ),
  'a password': site(
    { ...BASIC, 'auth-realm': 'Authentication Required - staff' },
    {},
    withHeaders(ANN),
    withHeaders({ authorization: 'Bearer a' }),
  ),
  'a password from a map': site(
    { ...BASIC, 'auth-secret': 'default/users-by-key', 'auth-secret-type': 'auth-map' },
    {},
    withHeaders(ANN),
  ),
  'any of three': site(
    { ...BASIC, 'auth-url': `${LOGIN}/oauth2/auth`, 'allowlist-source-range': `${VISITOR}/32`, satisfy: 'any' },
    {},
    ...[{}, ANN, session('good'), session('banned')].map((headers) => withHeaders(headers, { from: STRANGER })),
  ),
  'a password and a login': site(
    { ...BASIC, 'auth-url': `${LOGIN}/oauth2/auth` },
    withHeaders(ANN),
    withHeaders(session('good')),
    withHeaders(session('good', ANN)),
  ),
  'oauth2-proxy': site(
    {
      'auth-url': `${LOGIN}/oauth2/auth?allowed_groups=staff`,
      'auth-signin': 'https://$host/oauth2/start?rd=$escaped_request_uri',
      'auth-response-headers': 'x-auth-request-user, x-auth-request-email, authorization',
      'proxy-buffer-size': '64k',
    },
    ...VISITS,
    withHeaders(session('refreshed')),
    withHeaders(session('large')),
    withHeaders(session('broken')),
    withHeaders(session('good', { authorization: 'Bearer mine', 'content-type': 'application/json' }), { body: '{}' }),
  ),
  authentik: site(
    {
      'auth-url': `${LOGIN}/outpost.goauthentik.io/auth/nginx`,
      'auth-signin': 'https://login.example/outpost.goauthentik.io/start?rd=$scheme://$http_host$escaped_request_uri',
      'auth-response-headers': 'Set-Cookie,X-authentik-username,X-authentik-groups,X-authentik-email',
      'auth-snippet': 'proxy_set_header X-Forwarded-Host $http_host;\n',
    },
    ...VISITS,
  ),
  Authelia: site(
    {
      'auth-method': 'GET',
      'auth-url': `${LOGIN}/api/authz/auth-request`,
      'auth-signin': 'https://login.example?rm=$request_method',
      'auth-response-headers': 'Remote-User,Remote-Groups',
      'auth-snippet': 'proxy_set_header X-Forwarded-Method $request_method;',
    },
    ...VISITS,
    withHeaders(session('good'), { method: 'DELETE' }),
  ),
  'another parameter': site(
    {
      'auth-url': `${LOGIN}/check`,
      'auth-signin': 'https://login.example/?board=1',
      'auth-signin-redirect-param': 'rd',
    },
    at('/a?b'),
  ),
  'a login without a page': site(
    { 'auth-url': `${LOGIN}/check`, 'auth-method': 'POST' },
    {},
    withHeaders(session('expired')),
    withHeaders(session('good')),
  ),
  'a challenge beside a login': {
    ingresses: [
      { annotations: BASIC },
      {
        name: 'solver',
        path: '/.well-known/acme-challenge/token',
        pathType: 'ImplementationSpecific',
        service: 'other',
        annotations: BASIC,
      },
    ],
    requests: [{}, at('/.well-known/acme-challenge/token'), at('/.well-known/acme-challenge/other')],
  },
  'client certificates': {
    ingresses: [
      {
        annotations: {
          'auth-tls-secret': 'default/ca-and-list',
          'auth-tls-verify-client': 'on',
          'auth-tls-verify-depth': '0',
          'auth-tls-pass-certificate-to-upstream': 'true',
        },
      },
      { name: 'api', path: '/api', service: 'other', annotations: {} },
    ],
    requests: [...EACH_CLIENT, at('/api', { tls: 'anonymous' }), at('/api', { tls: 'trusted' })],
    hasCertificate: true,
  },
  'optional certificates and a login': {
    ...site(
      {
        'auth-tls-secret': 'default/ca',
        'auth-tls-verify-client': 'optional',
        'auth-tls-error-page': 'https://help.example/?host=$host',
        'auth-url': `${LOGIN}/check`,
        'auth-method': 'GET',
      },
      ...EACH_CLIENT.map((request) => withHeaders(session('good', CERTIFICATE_CLAIMS), request)),
    ),
    hasCertificate: true,
  },
  'CORS for all': site(
    { 'enable-cors': 'true', 'cors-allow-origin': '' },
    {},
    withHeaders(SHOP),
    withHeaders({ ...SHOP, ...PREFLIGHT }, { method: 'OPTIONS' }),
  ),
  'CORS with a login': site(
    {
      ...BASIC,
      'enable-cors': 'true',
      'cors-allow-origin': 'https://b.example, https://*.shop.example',
      'cors-allow-methods': 'PUT, GET, POST, OPTIONS',
      'cors-allow-headers': 'X-Forwarded-For, Content-Type',
      'cors-expose-headers': '*, X-Total',
      'cors-allow-credentials': 'true',
      'cors-max-age': '600',
      'proxy-body-size': '2',
    },
    withHeaders({ ...SHOP, ...PREFLIGHT }, { method: 'OPTIONS' }),
    withHeaders(SHOP),
    withHeaders({ ...SHOP, ...ANN }),
    withHeaders({ ...SHOP, ...ANN }, { body: 'abc' }),
    withHeaders({ ...SHOP, ...ANN, 'transfer-encoding': 'chunked' }, { body: 'abc' }),
    withHeaders({ origin: 'https://c.example', ...ANN }),
    withHeaders({ origin: 'https://c.example', ...PREFLIGHT }, { method: 'OPTIONS' }),
  ),
  'an alias for two Ingresses': {
    ingresses: [
      { annotations: { 'server-alias': 'also.test more.test' } },
      { name: 'admin', path: '/admin', service: 'other', annotations: BASIC },
    ],
    requests: [
      { host: 'also.test' },
      at('/admin', { host: 'more.test' }),
      at('/admin/a', { host: 'also.test', headers: ANN }),
      at('/admin.php'),
    ],
  },
  'a defaultBackend': {
    ingresses: [{ path: '/api', pathType: 'Exact', defaultBackend: 'other', annotations: {} }],
    requests: [at('/api'), at('/a'), at('/a', { tls: 'anonymous' })],
    hasCertificate: true,
  },
  'error pages': site(
    { 'default-backend': 'other', 'custom-http-errors': '404,503' },
    withHeaders(BROWSER, at('/status/404?a')),
    at('/status/500'),
  ),
  'a page while no Pod is ready': {
    ingresses: [{ service: 'empty', annotations: { 'default-backend': 'other' } }],
    requests: [withHeaders(BROWSER, at('/a'))],
  },
  'a canary by header and cookie': canary(
    { 'canary-by-header': 'X-Next', 'canary-by-cookie': 'next' },
    withHeaders({ 'x-next': 'always' }),
    withHeaders({ cookie: 'next=always' }),
    withHeaders({ 'x-next': 'never', cookie: 'next=always' }),
  ),
  'a canary by value': canary(
    { 'canary-by-header': 'Region', 'canary-by-header-value': 'eu' },
    withHeaders({ region: 'eu' }),
    withHeaders({ region: 'always' }),
  ),
  'a canary by pattern': canary(
    { 'canary-by-header': 'Region', 'canary-by-header-pattern': 'eu|us' },
    withHeaders({ region: 'eu-west' }),
    withHeaders({ region: 'EU' }),
  ),
  'a canary by weight': canary({ 'canary-weight': '1000', 'canary-weight-total': '1000' }),
};

/** The annotations without a scene, for which annotation-cases.ts has no directive either. */
export const NOT_COMPARED: readonly (readonly [name: RegExp, reason: string])[] = [
  [/^(?:affinity|session-cookie-.*)$/, 'ingress-nginx chooses the Pod and writes the cookie in Lua'],
  [/^ssl-passthrough$/, 'ingress-nginx passes these connections on before they reach nginx'],
];
