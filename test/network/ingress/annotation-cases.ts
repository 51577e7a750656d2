/** For each annotation, what a client or a Pod sees with it and without it. annotations.integration.test.ts runs these. */
import {
  type Site,
  type SiteAnswer,
  type SiteRequest,
  type SiteSpec,
  STRANGER,
  VISITOR,
} from '#test/support/annotated-site.ts';
import { until } from '#test/support/ingress-proxy.ts';
import type { NginxDirectives } from '#test/support/nginx.ts';

type Probe = (site: Site) => Promise<unknown>;

export interface AnnotationCase extends Omit<SiteSpec, 'annotations'> {
  value: string;
  /** The other annotations, which the Ingress has in both runs. */
  beside?: SiteSpec['annotations'];
  /** Annotations that are left out together with this one, because half a login closes the path. */
  options?: SiteSpec['annotations'];
  probe: Probe;
  sees: unknown;
  without: unknown;
  /** What ingress-nginx makes of all the annotations, if plain nginx can do it; a text is for the `location`. */
  nginx?: string | NginxDirectives;
}

const seeing =
  (pick: (answer: SiteAnswer) => unknown, ...requests: SiteRequest[]): Probe =>
  async (site) => {
    const seen: unknown[] = [];
    for (const request of requests.length === 0 ? [{}] : requests) seen.push(pick(await site.ask(request)));
    return seen.length === 1 ? seen[0] : seen;
  };
const status = (...requests: SiteRequest[]): Probe => seeing((answer) => answer.status, ...requests);
const podName = (...requests: SiteRequest[]): Probe => seeing(({ pod }) => pod?.name, ...requests);
const podHeader = (name: string, ...requests: SiteRequest[]): Probe =>
  seeing(({ pod }) => pod?.headers[name], ...requests);
const header = (name: string, ...requests: SiteRequest[]): Probe => seeing(({ headers }) => headers[name], ...requests);
/** Only the proxy names its own port for HTTPS. */
const redirect = (...requests: SiteRequest[]): Probe =>
  seeing((answer) => `${answer.status} ${answer.headers.location?.replace(/:\d+/, '') ?? ''}`.trim(), ...requests);
const cookie = seeing(({ headers }) => headers['set-cookie']?.[0]?.replace(/=[^;]*/, ''));

const times = (site: Site, count: number, request: SiteRequest = {}): Promise<SiteAnswer[]> =>
  Array.fromAsync({ length: count }, () => site.ask(request));
const servedOf8 =
  (from = VISITOR): Probe =>
  async (site) =>
    (await times(site, 8, { from })).filter(({ pod }) => pod).length;
const servedFromBoth: Probe = async (site) => [await servedOf8(VISITOR)(site), await servedOf8(STRANGER)(site)];
const podsOf = (answers: SiteAnswer[]): string =>
  [...new Set(answers.map(({ pod }) => pod?.name ?? ''))].toSorted().join();
/** With two equal weights, one Pod gets all 40 requests once in 5 × 10¹¹ runs. */
const podsOf40: Probe = async (site) => podsOf(await times(site, 40));
const timesOut =
  (request?: SiteRequest): Probe =>
  async (site) => [await site.statusAfter(3000, request), await site.statusAfter(25_000, request)];

const STRANGERS: SiteRequest = { from: STRANGER };
const basic = (login: string): SiteRequest => ({ headers: { authorization: `Basic ${btoa(login)}` } });
const ANN = basic('ann:secret');
const BASIC = { 'auth-type': 'basic', 'auth-secret': 'users' };
const BASIC_IN_NGINX = 'auth_basic "Authentication Required"; auth_basic_user_file users;';
const LOGIN = { 'auth-url': 'http://other.default.svc.cluster.local/auth' };
const TOLD = { ...LOGIN, 'auth-response-headers': 'X-Asked' };
const TOKEN: SiteRequest = { headers: { 'x-token': 'good', 'x-user': 'admin' } };
const loginInNginx = (location: string, inLogin = '', server = ''): NginxDirectives => ({
  location: `auth_request /login; ${location}`,
  server: `location = /login { internal; ${inLogin} proxy_pass http://other/auth; } ${server}`,
});
const TOLD_IN_NGINX = 'auth_request_set $asked $upstream_http_x_asked; proxy_set_header X-Asked $asked;';
const CLIENTS = { 'auth-tls-secret': 'default/ca' };
const EACH_CLIENT: SiteRequest[] = [{ tls: 'trusted' }, { tls: 'anonymous' }, { tls: 'foreign' }];
const clientsInNginx = (mode: string, more = ''): NginxDirectives => ({
  server: `ssl_client_certificate ca.crt; ssl_verify_client ${mode}; ${more}`,
});
const CORS = { 'enable-cors': 'true' };
const SHOP = 'https://a.shop.example';
const preflight = (origin = SHOP): SiteRequest => ({
  method: 'OPTIONS',
  headers: { origin, 'access-control-request-method': 'PUT', 'access-control-request-headers': 'x-a' },
});
const STICKY = { affinity: 'cookie' };
const CANARY = { canary: 'true' };
const BY_HEADER = { ...CANARY, 'canary-by-header': 'X-Next' };
const next = (value: string): SiteRequest => ({ headers: { 'x-next': value } });
const RETRY = { 'proxy-next-upstream': 'http_503' };
const rateInNginx = (rate: string, burst: number, key = '$binary_remote_addr'): NginxDirectives => ({
  http: `limit_req_zone ${key} zone=rate:1m rate=${rate}; geo $listed { default 0; ${VISITOR} 1; } map $listed $unlisted { 0 $binary_remote_addr; 1 ""; }`,
  location: `limit_req zone=rate burst=${burst} nodelay;`,
});
/** More than the kernel's buffers take. */
const LARGE = Buffer.alloc(16 * 1024 ** 2);

const exempting: AnnotationCase = {
  value: `192.0.2.0/24, ${VISITOR}`,
  beside: { 'limit-rpm': '1' },
  probe: servedFromBoth,
  sees: [8, 6],
  without: [6, 6],
  nginx: rateInNginx('1r/m', 5, '$unlisted'),
};
const allowing: AnnotationCase = {
  value: `192.0.2.0/24, ${VISITOR}`,
  probe: status({}, STRANGERS),
  sees: [200, 403],
  without: [200, 200],
  nginx: `allow 192.0.2.0/24; allow ${VISITOR}; deny all;`,
};
const expiring: AnnotationCase = {
  value: '600',
  beside: STICKY,
  probe: cookie,
  sees: 'INGRESSCOOKIE; Path=/; Max-Age=600; HttpOnly',
  without: 'INGRESSCOOKIE; Path=/; HttpOnly',
};

export const ANNOTATION_CASES: Readonly<Record<string, AnnotationCase | AnnotationCase[]>> = {
  'server-alias': {
    value: 'y.example, *.z.example',
    probe: status({ host: 'y.example' }, { host: 'a.z.example' }, { host: 'w.example' }),
    sees: [200, 200, 404],
    without: [404, 404, 404],
  },
  'use-regex': {
    value: 'true',
    path: '/item/[0-9]+',
    probe: status({ path: '/Item/12/a' }, { path: '/item/a' }),
    sees: [200, 404],
    without: [404, 404],
    nginx: { server: 'location ~* "^/item/[0-9]+" { proxy_pass http://web; }', location: 'return 404;' },
  },
  'rewrite-target': [
    {
      value: '/new/$2',
      path: '/old(/|$)(.*)',
      probe: seeing(({ pod }) => pod?.url, { path: '/old/a/b?c=d' }, { path: '/old' }),
      sees: ['/new/a/b?c=d', '/new/'],
      without: [undefined, undefined],
      nginx: 'rewrite "(?i)/old(/|$)(.*)" /new/$2 break;',
    },
    {
      value: 'https://y.example/$1',
      path: '/(.*)',
      probe: redirect({ path: '/a?b' }),
      sees: '302 https://y.example/a?b',
      without: '404',
      nginx: 'rewrite "(?i)/(.*)" https://y.example/$1 break;',
    },
  ],
  'x-forwarded-prefix': {
    value: '/old',
    beside: { 'rewrite-target': '/new' },
    probe: podHeader('x-forwarded-prefix', { headers: { 'x-forwarded-prefix': '/forged' } }),
    sees: '/old',
    without: undefined,
    nginx: 'rewrite "(?i)/" /new break; proxy_set_header X-Forwarded-Prefix "/old";',
  },
  'app-root': {
    value: '/app',
    probe: redirect({}, { path: '/a' }),
    sees: ['302 /app', '200'],
    without: ['200', '200'],
    nginx: 'absolute_redirect off; if ($uri = /) { return 302 /app; }',
  },
  'ssl-redirect': {
    value: 'false',
    hasCertificate: true,
    probe: redirect({ path: '/a?b' }),
    sees: '200',
    without: '308 https://x.example/a?b',
  },
  'force-ssl-redirect': {
    value: 'true',
    probe: redirect({ path: '/a?b' }, { tls: 'anonymous' }),
    sees: ['308 https://x.example/a?b', '200'],
    without: ['200', '200'],
  },
  'from-to-www-redirect': {
    value: 'true',
    probe: redirect({ host: 'www.x.example', path: '/a?b' }),
    sees: '308 http://x.example/a?b',
    without: '404',
  },
  'permanent-redirect': {
    value: 'https://y.example/a',
    probe: redirect({ path: '/b' }),
    sees: '301 https://y.example/a',
    without: '200',
    nginx: 'return 301 https://y.example/a;',
  },
  'permanent-redirect-code': {
    value: '308',
    beside: { 'permanent-redirect': 'https://y.example/a' },
    probe: status(),
    sees: 308,
    without: 301,
    nginx: 'return 308 https://y.example/a;',
  },
  'temporal-redirect': {
    value: 'https://y.example/a',
    probe: redirect({ path: '/b' }),
    sees: '302 https://y.example/a',
    without: '200',
    nginx: 'return 302 https://y.example/a;',
  },
  'temporal-redirect-code': {
    value: '307',
    beside: { 'temporal-redirect': 'https://y.example/a' },
    probe: status(),
    sees: 307,
    without: 302,
    nginx: 'return 307 https://y.example/a;',
  },
  'proxy-body-size': {
    value: '2K',
    probe: status({ body: 'a'.repeat(2048) }, { body: 'a'.repeat(2049) }),
    sees: [200, 413],
    without: [200, 200],
    nginx: 'client_max_body_size 2K;',
  },
  'proxy-request-buffering': [
    {
      value: 'off',
      probe: (site) => site.isUploadStreamed(),
      sees: true,
      without: false,
      nginx: 'proxy_request_buffering off;',
    },
    {
      value: 'on',
      probe: (site) => site.isUploadStreamed(),
      sees: false,
      without: false,
      nginx: 'proxy_request_buffering on;',
    },
  ],
  'proxy-connect-timeout': {
    value: '20',
    beside: { 'backend-protocol': 'HTTPS', 'proxy-next-upstream': 'off' },
    service: 'mute',
    // After a timeout nginx answers 504, and the proxy 502.
    probe: async (site) =>
      [await site.statusAfter(25_000, { path: '/' }), await site.statusAfter(9000, { path: '/' })].map(
        (one) => one === 200,
      ),
    sees: [false, true],
    without: [false, false],
    nginx: 'proxy_connect_timeout 1s; proxy_pass https://mute;',
  },
  'proxy-read-timeout': {
    value: '20',
    beside: { 'proxy-send-timeout': '3600' },
    probe: timesOut(),
    sees: [200, 504],
    without: [200, 200],
    nginx: 'proxy_read_timeout 1s; proxy_send_timeout 3600s;',
  },
  'proxy-send-timeout': {
    value: '20s',
    beside: { 'proxy-body-size': '0' },
    probe: timesOut({ body: LARGE }),
    sees: [200, 504],
    without: [200, 200],
    nginx: 'client_max_body_size 0; proxy_send_timeout 1s;',
  },
  'limit-rps': {
    value: '1',
    async probe(site) {
      const answers = await Promise.all(Array.from({ length: 60 }, () => site.ask()));
      // A limit per minute would refuse for longer than this waits.
      await until(async () => (await site.ask()).status === 200);
      return [...new Set(answers.map((answer) => answer.status))].toSorted((a, b) => a - b);
    },
    sees: [200, 503],
    without: [200],
    nginx: rateInNginx('1r/s', 5),
  },
  'limit-rpm': {
    value: '1',
    probe: async (site) => [
      await servedFromBoth(site),
      await site.ask({ from: '127.0.9.3', path: '/slow' }).then(() => status()(site)),
    ],
    sees: [[6, 6], 503],
    without: [[8, 8], 200],
    nginx: rateInNginx('1r/m', 5),
  },
  'limit-connections': {
    value: '1',
    probe: (site) => site.statusBesideAnother(),
    sees: 503,
    without: 200,
    nginx: { http: 'limit_conn_zone $binary_remote_addr zone=open:1m;', location: 'limit_conn open 1;' },
  },
  'limit-burst-multiplier': {
    value: '2',
    beside: { 'limit-rpm': '1' },
    probe: servedOf8(),
    sees: 3,
    without: 6,
    nginx: rateInNginx('1r/m', 2),
  },
  'limit-allowlist': exempting,
  'limit-whitelist': exempting,
  'allowlist-source-range': allowing,
  'whitelist-source-range': allowing,
  'denylist-source-range': {
    value: `${STRANGER}/32`,
    beside: { 'allowlist-source-range': '127.0.9.0/24' },
    probe: status({}, STRANGERS),
    sees: [200, 403],
    without: [200, 200],
    nginx: `deny ${STRANGER}; allow 127.0.9.0/24; deny all;`,
  },
  satisfy: {
    value: 'any',
    beside: { ...BASIC, 'allowlist-source-range': VISITOR },
    probe: status({}, STRANGERS, { ...ANN, ...STRANGERS }),
    sees: [200, 401, 200],
    without: [401, 403, 403],
    nginx: `satisfy any; allow ${VISITOR}; deny all; ${BASIC_IN_NGINX}`,
  },
  'auth-type': {
    value: 'basic',
    options: { 'auth-secret': 'users' },
    probe: status({}, basic('ann:wrong'), ANN),
    sees: [401, 401, 200],
    without: [200, 200, 200],
    nginx: BASIC_IN_NGINX,
  },
  'auth-secret': {
    value: 'default/users',
    beside: { 'auth-type': 'basic' },
    probe: status(basic('bob:secret'), ANN),
    sees: [401, 200],
    without: [503, 503],
    nginx: BASIC_IN_NGINX,
  },
  'auth-secret-type': {
    value: 'auth-map',
    beside: { ...BASIC, 'auth-secret': 'users-by-key' },
    probe: status({}, ANN),
    sees: [401, 200],
    without: [503, 503],
  },
  'auth-realm': {
    value: 'Staff only',
    beside: BASIC,
    probe: header('www-authenticate'),
    sees: 'Basic realm="Staff only"',
    without: 'Basic realm="Authentication Required"',
    nginx: 'auth_basic "Staff only"; auth_basic_user_file users;',
  },
  'auth-url': {
    value: LOGIN['auth-url'],
    probe: status({}, TOKEN),
    sees: [401, 200],
    without: [200, 200],
    nginx: loginInNginx(''),
  },
  'auth-method': {
    value: 'POST',
    beside: TOLD,
    probe: podHeader('x-asked', TOKEN),
    sees: 'POST undefined',
    without: 'GET undefined',
    nginx: loginInNginx(TOLD_IN_NGINX, 'proxy_method POST;'),
  },
  'auth-signin': {
    value: 'https://login.example/start',
    beside: LOGIN,
    probe: redirect({ path: '/a?b' }, TOKEN),
    sees: ['302 https://login.example/start?rd=http://x.example%2Fa%3Fb', '200'],
    without: ['401', '200'],
  },
  'auth-signin-redirect-param': {
    value: 'back',
    beside: { ...LOGIN, 'auth-signin': 'https://login.example/?a=b' },
    probe: header('location'),
    sees: 'https://login.example/?a=b&back=http://x.example%2F',
    without: 'https://login.example/?a=b&rd=http://x.example%2F',
  },
  'auth-response-headers': {
    value: 'X-User, X-Token',
    beside: LOGIN,
    probe: seeing(({ pod }) => [pod?.headers['x-user'], pod?.headers['x-token']], TOKEN),
    sees: ['ann', undefined],
    without: ['admin', 'good'],
    nginx: loginInNginx(`auth_request_set $a $upstream_http_x_user; proxy_set_header X-User $a;
      auth_request_set $b $upstream_http_x_token; proxy_set_header X-Token $b;`),
  },
  'auth-snippet': {
    value: 'proxy_set_header X-Site $http_host;',
    beside: TOLD,
    probe: podHeader('x-asked', TOKEN),
    sees: 'GET x.example',
    without: 'GET undefined',
    nginx: loginInNginx(TOLD_IN_NGINX, 'proxy_set_header X-Site $http_host;'),
  },
  'ssl-passthrough': {
    value: 'true',
    beside: { 'backend-protocol': 'HTTPS' },
    service: 'secure',
    probe: seeing(({ shown }) => shown, { tls: 'anonymous' }),
    sees: 'pod.example',
    without: 'fallback',
  },
  'auth-tls-secret': [
    {
      value: 'default/ca',
      probe: status(...EACH_CLIENT),
      sees: [200, 400, 400],
      without: [200, 200, 200],
      nginx: clientsInNginx('on'),
    },
    {
      value: 'default/ca-and-list',
      probe: status({ tls: 'trusted' }, { tls: 'revoked' }),
      sees: [200, 400],
      without: [200, 200],
      nginx: clientsInNginx('on', 'ssl_crl ca.crl;'),
    },
  ],
  'auth-tls-verify-client': [
    {
      value: 'optional',
      beside: CLIENTS,
      probe: status(...EACH_CLIENT),
      sees: [200, 200, 400],
      without: [200, 400, 400],
      nginx: clientsInNginx('optional'),
    },
    {
      value: 'optional_no_ca',
      beside: CLIENTS,
      probe: seeing(({ pod }) => pod?.headers['ssl-client-verify']?.split(':')[0], ...EACH_CLIENT),
      sees: ['SUCCESS', 'NONE', 'FAILED'],
      without: ['SUCCESS', undefined, undefined],
      nginx: {
        ...clientsInNginx('optional_no_ca'),
        location: 'proxy_set_header ssl-client-verify $ssl_client_verify;',
      },
    },
    {
      value: 'off',
      beside: CLIENTS,
      probe: seeing(({ status, pod }) => [status, pod?.headers['ssl-client-subject-dn']], {
        tls: 'anonymous',
        headers: { 'ssl-client-subject-dn': 'CN=admin' },
      }),
      sees: [200, undefined],
      without: [400, undefined],
      nginx: { ...clientsInNginx('off'), location: 'proxy_set_header ssl-client-subject-dn $ssl_client_s_dn;' },
    },
  ],
  'auth-tls-verify-depth': {
    value: '0',
    beside: CLIENTS,
    probe: status({ tls: 'trusted' }, { tls: 'indirect' }),
    sees: [200, 400],
    without: [200, 200],
    nginx: clientsInNginx('on', 'ssl_verify_depth 0;'),
  },
  'auth-tls-error-page': {
    value: 'https://help.example/',
    beside: CLIENTS,
    probe: redirect(...EACH_CLIENT),
    sees: ['200', '302 https://help.example/', '302 https://help.example/'],
    without: ['200', '400', '400'],
    nginx: clientsInNginx('on', 'error_page 495 496 = https://help.example/;'),
  },
  'auth-tls-pass-certificate-to-upstream': {
    value: 'true',
    beside: CLIENTS,
    probe: seeing(({ pod }) => pod?.headers['ssl-client-cert']?.slice(0, 32), { tls: 'trusted' }),
    sees: '-----BEGIN%20CERTIFICATE-----%0A',
    without: undefined,
    nginx: { ...clientsInNginx('on'), location: 'proxy_set_header ssl-client-cert $ssl_client_escaped_cert;' },
  },
  'enable-cors': {
    value: 'true',
    probe: seeing(
      ({ status, headers }) => [
        status,
        headers['access-control-allow-origin'],
        headers['access-control-allow-credentials'],
      ],
      preflight(),
    ),
    sees: [204, '*', undefined],
    without: [200, undefined, undefined],
  },
  'cors-allow-origin': {
    value: 'https://b.example, https://*.shop.example',
    beside: CORS,
    probe: header('access-control-allow-origin', preflight(), preflight('https://c.example')),
    sees: [SHOP, undefined],
    without: ['*', '*'],
  },
  'cors-allow-methods': {
    value: 'GET, PUT',
    beside: CORS,
    probe: header('access-control-allow-methods', preflight()),
    sees: 'GET, PUT',
    without: 'GET, PUT, POST, DELETE, PATCH, OPTIONS',
  },
  'cors-allow-headers': {
    value: 'X-A',
    beside: CORS,
    probe: seeing(({ headers }) => headers['access-control-allow-headers']?.split(',')[0], preflight()),
    sees: 'X-A',
    without: 'DNT',
  },
  'cors-expose-headers': {
    value: 'X-Total',
    beside: CORS,
    probe: header('access-control-expose-headers', { headers: { origin: SHOP } }),
    sees: 'X-Total',
    without: undefined,
  },
  'cors-allow-credentials': {
    value: 'false',
    beside: { ...CORS, 'cors-allow-origin': SHOP },
    probe: header('access-control-allow-credentials', preflight()),
    sees: undefined,
    without: 'true',
  },
  'cors-max-age': {
    value: '600',
    beside: CORS,
    probe: header('access-control-max-age', preflight()),
    sees: '600',
    without: '1728000',
  },
  'upstream-hash-by': {
    value: '$arg_user',
    service: 'many',
    async probe(site) {
      const ofUsers = await Array.fromAsync({ length: 30 }, (_, i) => site.ask({ path: `/?user=${i}-${i * i}` }));
      return [podsOf(await times(site, 30, { path: '/?user=ann' })).length === 1, podsOf(ofUsers).length === 1];
    },
    sees: [true, false],
    without: [false, false],
    nginx: { upstream: 'hash $arg_user consistent;' },
  },
  affinity: {
    value: 'cookie',
    service: 'many',
    async probe(site) {
      const first = await site.ask();
      const headers = { cookie: first.headers['set-cookie']?.[0]?.split(';')[0] ?? 'none=' };
      return podsOf(await times(site, 30, { headers })) === first.pod?.name;
    },
    sees: true,
    without: false,
  },
  'session-cookie-name': { ...expiring, value: 'route', sees: 'route; Path=/; HttpOnly' },
  'session-cookie-path': { ...expiring, value: '/app', sees: 'INGRESSCOOKIE; Path=/app; HttpOnly' },
  'session-cookie-max-age': expiring,
  'session-cookie-expires': {
    ...expiring,
    probe: seeing(({ headers }) => {
      const date = /; Expires=([^;]+)/.exec(headers['set-cookie']?.[0] ?? '')?.[1];
      return date && Date.parse(date) > Date.now() && Date.parse(date) <= Date.now() + 600_000;
    }),
    sees: true,
    without: undefined,
  },
  'session-cookie-samesite': { ...expiring, value: 'Strict', sees: 'INGRESSCOOKIE; Path=/; SameSite=Strict; HttpOnly' },
  'session-cookie-secure': { ...expiring, value: 'true', sees: 'INGRESSCOOKIE; Path=/; Secure; HttpOnly' },
  canary: {
    value: 'true',
    beside: { 'canary-weight': '100' },
    isSecond: true,
    probe: podName(),
    sees: 'b',
    without: 'a',
  },
  'canary-by-header': {
    value: 'X-Next',
    beside: CANARY,
    isSecond: true,
    probe: podName(next('always'), next('never'), next('yes')),
    sees: ['b', 'a', 'a'],
    without: ['a', 'a', 'a'],
  },
  'canary-by-header-value': {
    value: 'yes',
    beside: BY_HEADER,
    isSecond: true,
    probe: podName(next('always'), next('yes')),
    sees: ['a', 'b'],
    without: ['b', 'a'],
  },
  'canary-by-header-pattern': {
    value: 'be+ta',
    beside: BY_HEADER,
    isSecond: true,
    probe: podName(next('always'), next('a-beeta')),
    sees: ['a', 'b'],
    without: ['b', 'a'],
  },
  'canary-by-cookie': {
    value: 'Next',
    beside: CANARY,
    isSecond: true,
    probe: podName({ headers: { cookie: 'a=b; Next=always' } }, { headers: { cookie: 'Next=never' } }),
    sees: ['b', 'a'],
    without: ['a', 'a'],
  },
  'canary-weight': [
    { value: '50', beside: CANARY, isSecond: true, probe: podsOf40, sees: 'a,b', without: 'a' },
    { value: '100', beside: CANARY, isSecond: true, probe: podsOf40, sees: 'b', without: 'a' },
  ],
  'canary-weight-total': {
    value: '200',
    beside: { ...CANARY, 'canary-weight': '100' },
    isSecond: true,
    probe: podsOf40,
    sees: 'a,b',
    without: 'b',
  },
  'proxy-next-upstream': [
    {
      value: 'error http_503',
      service: 'failing',
      probe: async (site) => [
        await site.triesFor(),
        await site.triesFor({ body: 'a' }),
        await site.triesFor({ path: '/status/500' }),
      ],
      sees: [3, 1, 1],
      without: [1, 1, 1],
      nginx: 'proxy_next_upstream error http_503; proxy_next_upstream_tries 3;',
    },
    {
      value: 'http_503 non_idempotent',
      service: 'failing',
      probe: (site) => site.triesFor({ body: 'a' }),
      sees: 3,
      without: 1,
      nginx: 'proxy_next_upstream http_503 non_idempotent; proxy_next_upstream_tries 3;',
    },
  ],
  'proxy-next-upstream-tries': ['2', '0'].map((value) => ({
    value,
    beside: RETRY,
    service: 'failing',
    probe: (site) => site.triesFor(),
    sees: Number(value) || 4,
    without: 3,
    nginx: `proxy_next_upstream http_503; proxy_next_upstream_tries ${value};`,
  })),
  'proxy-next-upstream-timeout': {
    value: '1',
    beside: { ...RETRY, 'proxy-next-upstream-tries': '2' },
    service: 'failing',
    probe: (site) => site.triesFor({ path: '/slow' }),
    sees: 1,
    without: 2,
    nginx: 'proxy_next_upstream http_503; proxy_next_upstream_tries 2; proxy_next_upstream_timeout 1s;',
  },
  'default-backend': { value: 'other', service: 'empty', probe: podName(), sees: 'b', without: undefined },
  'custom-http-errors': {
    value: '404, 503',
    beside: { 'default-backend': 'other' },
    probe: seeing(({ status, pod }) => `${status} ${pod?.name}`, { path: '/status/404' }, { path: '/status/500' }),
    sees: ['404 b', '500 a'],
    without: ['404 a', '500 a'],
    nginx: {
      location: 'proxy_intercept_errors on; error_page 404 = @page;',
      server: 'location @page { proxy_set_header X-Code 404; rewrite (.*) / break; proxy_pass http://other; }',
    },
  },
  'backend-protocol': [
    {
      value: 'HTTPS',
      service: 'secure',
      probe: podName(),
      sees: 'secure',
      without: undefined,
      nginx: 'proxy_pass https://secure;',
    },
    {
      value: 'grpc',
      service: 'grpc',
      probe: podName(),
      sees: 'grpc',
      without: undefined,
      nginx: 'grpc_pass grpc://grpc;',
    },
  ],
  'upstream-vhost': {
    value: 'inner.example',
    probe: podHeader('host'),
    sees: 'inner.example',
    without: 'x.example',
    nginx: 'proxy_set_header Host "inner.example";',
  },
  'enable-underscores-in-headers': {
    value: 'true',
    probe: podHeader('x_a', { headers: { x_a: 'b' } }),
    sees: 'b',
    without: undefined,
    nginx: { server: 'underscores_in_headers on;' },
  },
  'custom-headers': { value: 'default/headers', probe: header('x-from-map'), sees: 'yes', without: undefined },
  'server-snippet': {
    value: 'add_header X-A $request_method always; proxy_set_header X-B c;',
    probe: seeing(({ headers, pod }) => [headers['x-a'], pod?.headers['x-b']], { path: '/status/404' }),
    sees: ['GET', undefined],
    without: [undefined, undefined],
    nginx: {
      server: 'add_header X-A $request_method always; proxy_set_header X-B c;',
      location: 'proxy_set_header Host $host;',
    },
  },
  'configuration-snippet': {
    value: 'add_header X-A $arg_a; proxy_set_header X-B $remote_addr;',
    probe: seeing(
      ({ headers, pod }) => [headers['x-a'], pod?.headers['x-b']],
      { path: '/?a=1' },
      { path: '/status/404?a=1' },
    ),
    sees: [
      ['1', VISITOR],
      [undefined, VISITOR],
    ],
    without: [
      [undefined, undefined],
      [undefined, undefined],
    ],
    nginx: 'add_header X-A $arg_a; proxy_set_header X-B $remote_addr;',
  },
  'enable-access-log': { value: 'false', probe: (site) => site.isLogged(), sees: false, without: true },
};
