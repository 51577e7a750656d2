/** A site that may refuse a visitor whom it admitted is `down` or `unknown`, so the check does not exit with 0. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import { k3sTraefik, nginxController, ROUTER, secretOf, serviceOf } from '#test/support/k3s-objects.ts';

type Texts = Record<string, string>;

const wiki = (annotations: Texts, className = 'nginx'): KubeObject =>
  ingressAt('wiki', 'wiki.example/', annotations, { className });

function verdictOfWiki(...given: KubeObject[]): string {
  const users = secretOf('web/users', { auth: 'ann:{PLAIN}a\nbob:$y$j9T$salt$hash' });
  const { sites } = checkMigration([...given, serviceOf('web/app'), users], { isWritten: true, isComplete: true });
  return sites.find(({ name }) => name === 'wiki')!.findings[0]?.is ?? 'same';
}

const LOGIN = { 'auth-url': 'http://app.web.svc/auth' };
const GLOBAL = { 'global-auth-url': LOGIN['auth-url'] };
const OFFICE = { 'whitelist-source-range': '10.0.0.0/16' };
const SNIPPETS = { 'allow-snippet-annotations': 'true', 'annotations-risk-level': 'Critical' };
const HEADER = { 'configuration-snippet': 'more_set_headers "A: b";' };
const UNDER_NGINX: [settings: Texts, annotations: Texts, verdict: string][] = [
  [GLOBAL, {}, 'same'],
  [GLOBAL, LOGIN, 'same'],
  [GLOBAL, { 'enable-global-auth': 'False' }, 'down'],
  [GLOBAL, { 'auth-url': 'http://app.web.svc/guests' }, 'down'],
  [GLOBAL, { ...OFFICE, satisfy: 'any' }, 'down'],
  [{ ...GLOBAL, 'no-auth-locations': '/oauth2' }, {}, 'unknown'],
  [OFFICE, { 'whitelist-source-range': '10.0.0.7' }, 'same'],
  [OFFICE, { 'whitelist-source-range': '0.0.0.0/0' }, 'down'],
  [OFFICE, { ...LOGIN, satisfy: 'any' }, 'down'],
  [{ 'denylist-source-range': '10.0.0.0/8' }, { 'denylist-source-range': '10.0.0.0/16' }, 'down'],
  [{ 'use-forwarded-headers': 'true' }, OFFICE, 'down'],
  [{ 'use-forwarded-headers': 'true' }, LOGIN, 'unknown'],
  [{ 'use-forwarded-headers': 'true', 'proxy-real-ip-cidr': '192.0.2.0/24' }, OFFICE, 'same'],
  [{ 'proxy-set-headers': 'network/headers' }, LOGIN, 'unknown'],
  [{ 'custom-http-errors': '401' }, LOGIN, 'unknown'],
  [{ 'large-client-header-buffers': '4 8k', 'use-http2': 'true', 'enable-syslog': 'true' }, {}, 'same'],
  [{ 'large-client-header-buffers': '4 16k' }, {}, 'unknown'],
  [{ 'ssl-protocols': 'TLSv1 TLSv1.2' }, {}, 'unknown'],
  [{}, { 'proxy-cookie-path': '/app /' }, 'unknown'],
  [{}, { 'auth-type': 'basic', 'auth-secret': 'users' }, 'unknown'],
  [{}, HEADER, 'unknown'],
  [{ 'allow-snippet-annotations': 'true' }, HEADER, 'unknown'],
  [SNIPPETS, HEADER, 'same'],
  [
    SNIPPETS,
    { ...LOGIN, 'configuration-snippet': 'auth_request_set $a $upstream_http_a; proxy_set_header A $a;' },
    'unknown',
  ],
];
for (const [settings, annotations, verdict] of UNDER_NGINX)
  test(`under ingress-nginx with ${JSON.stringify(settings)}, ${JSON.stringify(annotations)} is ${verdict}`, (t) =>
    t.is(verdictOfWiki(...nginxController(settings), wiki(annotations)), verdict));

test('ingress-nginx 1.8 took snippets by default', (t) =>
  t.is(verdictOfWiki(...nginxController({}, 'v1.8.4'), wiki(HEADER)), 'same'));

for (const [scheme, annotations, verdict] of [
  ['http', {}, 'same'],
  ['https', {}, 'unknown'],
  ['http', OFFICE, 'unknown'],
  ['http', { 'enable-modsecurity': 'true' }, 'down'],
] as const)
  test(`a site that asks a portal with ${JSON.stringify(annotations)} over ${scheme} is ${verdict}`, (t) => {
    const portal = ingressAt('portal', 'auth.shop.example/', annotations, { className: 'nginx' });
    t.is(
      verdictOfWiki(...nginxController(), portal, wiki({ 'auth-url': `${scheme}://auth.shop.example/verify` })),
      verdict,
    );
  });

for (const [annotations, verdict] of [
  [LOGIN, 'down'],
  [OFFICE, 'down'],
  [{ 'limit-rps': '5' }, 'unknown'],
  [{ [`${ROUTER}entryPoints`]: 'websecure', 'traefik.ingress.kubernetes.io/affinity': 'true' }, 'same'],
  [{ [`${ROUTER}entryPoints`]: 'web', [`${ROUTER}entrypoints`]: 'websecure' }, 'unknown'],
] as const)
  test(`under Traefik, ${JSON.stringify(annotations)} is ${verdict}`, (t) =>
    t.is(verdictOfWiki(...k3sTraefik(), wiki(annotations, 'traefik')), verdict));
