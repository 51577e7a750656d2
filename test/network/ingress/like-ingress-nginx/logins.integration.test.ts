/**
 * Whole logins judge `migrate check`: curl logs in at the real oauth2-proxy, once through the real nginx, and once through two of our
 * proxies that serve what the check has written. The identity provider is a stand-in.
 */
import { execFile, spawn } from 'node:child_process';
import { type IncomingMessage, request, type ServerResponse } from 'node:http';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { ClusterExport } from '#src/network/ingress/migration/export.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { freePort } from '#test/support/free-port.ts';
import { factsOf, service } from '#test/support/gateways.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import { HOST, pod, proxyLab, say, until } from '#test/support/ingress-proxy.ts';
import { nginxController, serviceOf } from '#test/support/k3s-objects.ts';
import { needs } from '#test/support/needs.ts';
import { NGINX } from '#test/support/nginx.ts';
import { onPath } from '#test/support/on-path.ts';
import { startNginxFor } from './start-nginx.ts';

const test = needs('nginx, oauth2-proxy and curl', [NGINX, onPath('oauth2-proxy'), onPath('curl')].every(Boolean), {
  serial: true,
});

const WIKI = 'wiki.shop.test';
const PORTAL = 'auth.shop.test';
const SERVICE = 'login.web.svc.cluster.local';
const PAGE = '/notes?page=2';

interface Recipe {
  /** The host in `auth-url`. */
  asks: string;
  /** The host and path of the login's own pages, and the annotations of their Ingress. */
  portal: string;
  prefix?: string;
  annotations?: Record<string, string>;
  settings?: Record<string, string>;
  /** The login is in the controller's settings, and not on the Ingress. */
  isGlobal?: true;
  decidesByUrl?: true;
  locksOut?: true;
}

const EXEMPT = { 'enable-global-auth': 'false' };
const RECIPES: Record<string, Recipe> = {
  'by its Service': { asks: SERVICE, portal: WIKI },
  'at $host, with OCSP': { asks: '$host', portal: WIKI, settings: { 'enable-ocsp': 'true' } },
  'by its public host': { asks: PORTAL, portal: PORTAL },
  'by its public host, which decides by the URL': { asks: PORTAL, portal: PORTAL, decidesByUrl: true },
  "with authentik's callback": {
    asks: SERVICE,
    portal: WIKI,
    prefix: '/outpost.goauthentik.io',
    annotations: { affinity: 'cookie', 'proxy-buffers-number': '4', 'proxy-buffer-size': '16k' },
  },
  'for all sites but its own': { asks: SERVICE, portal: PORTAL, annotations: EXEMPT, isGlobal: true, locksOut: true },
  'for all sites, by its public host': {
    asks: PORTAL,
    portal: PORTAL,
    annotations: EXEMPT,
    isGlobal: true,
    locksOut: true,
  },
};

/** Says that every visitor is `email`. */
function answerAsProvider(asked: IncomingMessage, response: ServerResponse, email: string): void {
  const { pathname, searchParams } = new URL(asked.url ?? '', 'http://id.test');
  const back = new URLSearchParams({ code: 'any', state: searchParams.get('state') ?? '' }).toString();
  if (pathname === '/authorize')
    response.writeHead(302, { location: `${searchParams.get('redirect_uri')}?${back}` }).end();
  else response.setHeader('content-type', 'application/json').end(JSON.stringify({ access_token: 'any', email }));
}

async function startLogin(
  t: ExecutionContext,
  { portal, prefix = '/oauth2', decidesByUrl }: Recipe,
  user: { email: string },
): Promise<number> {
  const provider = `http://${HOST}:${await pod(t, (asked, response) => answerAsProvider(asked, response, user.email))}`;
  const port = await freePort();
  const flags = {
    'http-address': `${HOST}:${port}`,
    provider: 'keycloak',
    'login-url': `${provider}/authorize`,
    'redeem-url': `${provider}/token`,
    'validate-url': `${provider}/user`,
    'redirect-url': `http://${portal}${prefix}/callback`,
    'proxy-prefix': prefix,
    'client-id': 'wiki',
    'client-secret': 'secret',
    'cookie-secret': '0'.repeat(32),
    'cookie-secure': false,
    'cookie-domain': '.shop.test',
    'whitelist-domain': '.shop.test',
    'email-domain': 'shop.test',
    'reverse-proxy': true,
    'set-xauthrequest': true,
  };
  const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const child = spawn(onPath('oauth2-proxy') ?? '', words, { stdio: 'ignore', env: {} });
  t.teardown(() => void child.kill('SIGKILL'));
  await until(async () => (await say(port, 'ready?\r\n\r\n').catch(() => '')) !== '');
  if (decidesByUrl !== true) return port;
  // Adds Authelia's way: rules for each host, and its own is open to all.
  return await pod(t, ({ url: path, headers }, response) => {
    const judged = URL.parse(String(headers['x-original-url']))?.host ?? headers['x-forwarded-host'];
    if (path === `${prefix}/auth` && judged === portal) response.end();
    else
      request({ host: HOST, port, path, headers, agent: false }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 0, answer.headers)),
      ).end();
  });
}

/** Returns the wiki's page, or else the last status. Every visitor claims to be the boss, on the way to the portal. */
async function browse(port: number): Promise<string> {
  const { stdout } = await promisify(execFile)('curl', [
    ...['-sL', '--max-redirs', '8', '-m', '30', '--noproxy', '*', '-b', '', '-w', '\n%{http_code}'],
    ...['-H', `X-Original-URL: http://${PORTAL}/`, '-H', 'X-Auth-Request-Email: boss', '-H', 'X-Kontiki-Login: other'],
    ...['--connect-to', `:80:${HOST}:${port}`, `http://${WIKI}${PAGE}`],
  ]).catch((error: unknown) => error as { stdout: string });
  return /^wiki .*/.exec(stdout)?.[0] ?? stdout.slice(-3);
}

for (const [title, recipe] of Object.entries(RECIPES))
  test(`a login ${title} ${recipe.locksOut ? 'locks members out, and is down' : 'admits only members, and is the same'}`, async (t) => {
    t.timeout(120_000);
    const { asks, portal, prefix = '/oauth2', annotations = {}, settings, isGlobal } = recipe;
    const user = { email: '' };
    const ports = Object.entries({
      login: await startLogin(t, recipe, user),
      app: await pod(t, ({ url, headers }, response) =>
        response.end(`wiki ${url} for ${String(headers['x-auth-request-email'])}`),
      ),
    });
    const logIn = (port: number): Promise<string[]> =>
      Array.fromAsync(['ann@shop.test', 'eve@other.test'], (email) => {
        user.email = email;
        return browse(port);
      });
    const login = {
      'auth-url': `http://${asks}${prefix}/auth`,
      'auth-signin': `http://${portal}${prefix}/start`,
      'auth-response-headers': 'X-Auth-Request-Email',
    };
    // The controller gives a global login to each location that is not exempt, just as an annotation does.
    const rules = [
      { host: WIKI, path: '/', service: 'app', annotations: login },
      { host: portal, path: prefix, service: 'login', annotations },
    ];
    const sites = Array.from(
      Map.groupBy(rules, ({ host }) => host),
      ([host, ingresses]) => ({ host, scene: { ingresses, requests: [{ path: PAGE }] } }),
    );
    const before = await logIn((await startNginxFor(t, ports, sites)).http);
    t.deepEqual(before, [`wiki ${PAGE} for ann@shop.test`, '403']);

    const global =
      isGlobal && Object.fromEntries(Object.entries(login).map(([name, value]) => [`global-${name}`, value]));
    const report = checkMigration(
      [
        ...nginxController({ ...settings, ...global }),
        ...ports.map(([name]) => serviceOf(`web/${name}`)),
        ingressAt('wiki', `${WIKI}/`, isGlobal ? {} : login, { className: 'nginx' }),
        ingressAt('portal', portal + prefix, annotations, { className: 'nginx', service: 'login' }),
      ],
      { isWritten: true, isComplete: true },
    );
    const written = new ClusterExport(report.objects);
    const { table } = buildRoutingTable({
      ...factsOf({ services: ports.map(([name, port]) => service(name, { namespace: 'web', pods: [port] })) }),
      ingresses: written.ofKind<Ingress>('Ingress'),
      classes: written.ofKind<IngressClass>('IngressClass'),
    });
    const first = await proxyLab(t);
    const second = await proxyLab(t);
    for (const proxy of [first, second]) {
      await proxy.take({ type: 'loginKey', key: { cluster: 'shop', secret: 'shared' } });
      await proxy.use(table);
    }
    // No DNS knows the portal here, so this leads its name to the other server.
    Object.assign(process.env, { http_proxy: `http://${HOST}:${second.http}`, no_proxy: HOST });
    const after = await logIn(first.http);
    if (recipe.locksOut) {
      t.notRegex(after.join(), /wiki/);
      t.true(report.sites.some(({ verdict }) => verdict === 'closed'));
    } else {
      t.deepEqual(after, before);
      t.deepEqual(
        report.sites.flatMap(({ reasons }) => reasons),
        [],
      );
    }
  });
