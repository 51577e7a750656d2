/**
 * Serves the same sites by the proxy and by the real nginx, and compares all that the client, the Pods and the login
 * service receive.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type RequestListener, type Server } from 'node:http';
import { createServer as createSecureServer, request as requestSecurely } from 'node:https';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { ANNOTATION_ROWS } from '#src/network/ingress/annotation-table.ts';
import { NGINX_ANNOTATION_PREFIX } from '#src/network/ingress/annotations.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { SITE_CLIENTS, SITE_SECRETS, type SiteRequest, VISITOR } from '#test/support/annotated-site.ts';
import { factsOf, service } from '#test/support/gateways.ts';
import { certificate, HOST, portOf, proxyLab } from '#test/support/ingress-proxy.ts';
import { needs } from '#test/support/needs.ts';
import { NGINX } from '#test/support/nginx.ts';
import { ANNOTATION_CASES } from '../annotation-cases.ts';
import { KNOWN_DIFFERENCES } from './differences.ts';
import { CUSTOM_HEADERS, STRICT_TRANSPORT } from './nginx-config.ts';
import { NOT_COMPARED, type Scene, SCENES } from './scenes.ts';
import { type Ports, startNginxFor, TLS } from './start-nginx.ts';

/** Everything that was received for one request, keyed by `RECEIVER FIELD`. */
type Received = Map<string, string>;

const SITES = Object.entries(SCENES).map(([title, scene], i) => ({ title, scene, host: `s${i}.example` }));

/** Answers as a web framework does. */
const application: RequestListener = ({ url = '', headers }, response) => {
  const status = Number(/^\/status\/(\d+)/.exec(url)?.[1] ?? headers['x-code'] ?? 200);
  response.writeHead(status, {
    'Content-Type': 'text/html',
    'Content-Length': 4,
    'Set-Cookie': ['cart=1; Path=/', 'csrf=2'],
    'Cache-Control': 'private',
    'X-Frame-Options': 'DENY',
    'X-Powered-By': 'PHP',
    Server: 'Apache',
    Vary: 'Accept-Encoding',
    ...(status === 302 && { Location: `http://${headers.host}/next` }),
    ...(url === '/events' && { 'X-Accel-Buffering': 'no' }),
  });
  response.end('page');
};

/** Answers as oauth2-proxy, authentik and Authelia do, by the state of the session in the cookie. */
const loginService: RequestListener = ({ headers }, response) => {
  const state = /session=(\w+)/.exec(headers.cookie ?? '')?.[1] ?? 'none';
  const status = { good: 202, refreshed: 202, large: 200, banned: 403, broken: 302 }[state] ?? 401;
  response.writeHead(status, {
    'Content-Type': 'text/plain',
    ...(status === 401 && { 'WWW-Authenticate': 'Bearer realm="staff"' }),
    ...(['refreshed', 'expired'].includes(state) && { 'Set-Cookie': 'session=new; HttpOnly' }),
    ...(status < 300 && {
      'X-Auth-Request-User': 'ann',
      'X-Auth-Request-Email': '',
      'X-authentik-username': 'ann',
      'X-authentik-groups': 'staff|admins',
      'Remote-User': 'ann',
      'Remote-Groups': 'staff',
      Authorization: `Bearer ${'0'.repeat(state === 'large' ? 20_000 : 8)}`,
    }),
  });
  response.end('Authenticated');
};

function note(
  received: Received,
  receiver: string,
  { headersDistinct }: IncomingMessage,
  more: Record<string, unknown>,
): void {
  for (const [name, values = []] of Object.entries(headersDistinct))
    // Two lines of one name mean the same as one with a comma, except for cookies.
    received.set(`${receiver} ${name}`, values.join(name === 'set-cookie' ? ' AND ' : ',').replaceAll(', ', ','));
  for (const [name, value] of Object.entries(more)) received.set(`${receiver} :${name}`, String(value));
}

async function startServices(t: ExecutionContext) {
  const current: { received: Received } = { received: new Map() };
  async function start(name: string, answer: RequestListener): Promise<[name: string, port: number]> {
    const listener: RequestListener = (asked, response) =>
      void text(asked).then(
        (body) => {
          const receiver = name === 'login' ? name : name === 'other' ? 'other-pod' : 'pod';
          note(current.received, receiver, asked, { method: asked.method, target: asked.url, body });
          answer(asked, response);
        },
        () => response.destroy(),
      );
    const options = { maxHeaderSize: 65_536 };
    const server: Server =
      name === 'secure' ? createSecureServer({ ...options, ...TLS }, listener) : createServer(options, listener);
    await once(server.listen(0, HOST), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    return [name, portOf(server)];
  }
  const pods = ['web', 'other', 'secure'].map((name) => start(name, application));
  return { current, ports: await Promise.all([...pods, start('login', loginService)]) };
}

function ingressesOf({ ingresses, hasCertificate }: Scene, host: string): Ingress[] {
  const backendOf = (name: string) => ({ service: { name, port: { number: 80 } } });
  return ingresses.map(
    ({ name = 'site', annotations, path = '/', pathType = 'Prefix', service: to = 'web', defaultBackend }) => ({
      metadata: {
        name,
        namespace: 'default',
        annotations: Object.fromEntries(
          Object.entries(annotations).map(([key, value]) => [NGINX_ANNOTATION_PREFIX + key, value]),
        ),
      },
      spec: {
        rules: [{ host, http: { paths: [{ path, pathType, backend: backendOf(to) }] } }],
        ...(defaultBackend !== undefined && { defaultBackend: backendOf(defaultBackend) }),
        ...(hasCertificate === true && { tls: [{ hosts: [host], secretName: 'tls' }] }),
      },
    }),
  );
}

async function ask(ports: Ports, site: string, asked: SiteRequest, current: { received: Received }): Promise<Received> {
  const { path = '/', body, method = body === undefined ? 'GET' : 'POST', from = VISITOR, tls } = asked;
  const host = asked.host?.endsWith('.') === false ? asked.host : (asked.host ?? '') + site;
  const received: Received = (current.received = new Map());
  const options = { host: HOST, path, method, localAddress: from, agent: false, headers: { host, ...asked.headers } };
  const client = tls === undefined || tls === 'anonymous' ? {} : SITE_CLIENTS[tls];
  const sent =
    tls === undefined
      ? request({ ...options, port: ports.http })
      : requestSecurely({ ...options, ...client, port: ports.https, servername: host, rejectUnauthorized: false });
  const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage];
  note(received, 'client', response, { status: response.statusCode, body: await text(response) });
  // Each proxy has its own ports and its own ids, and the clock goes on.
  const id =
    received.get('pod x-request-id') ?? received.get('other-pod x-request-id') ?? received.get('login x-request-id');
  for (const [key, value] of received) {
    const named = value
      .replaceAll(new RegExp(`\\b${ports.http}\\b`, 'g'), 'HTTP')
      .replaceAll(new RegExp(`\\b${ports.https}\\b`, 'g'), 'HTTPS');
    received.set(key, key === 'client date' ? 'DATE' : value === id && /^[\da-f]{32}$/.test(id) ? 'ID' : named);
  }
  return received;
}

const shown = (value: string | undefined): string => (value === undefined ? '-' : JSON.stringify(value).slice(1, -1));

needs('nginx', NGINX !== undefined)(
  'clients, Pods and login services receive the same as behind ingress-nginx, except as listed',
  async (t) => {
    t.timeout(180_000);
    const { current, ports } = await startServices(t);
    const nginx = await startNginxFor(t, ports, SITES);
    const proxy = await proxyLab(t);
    const services = [...ports, ['empty'] as const].map(([name, ...pods]) => {
      const made = service(name, { namespace: 'default', pods });
      return name === 'login' ? { ...made, spec: { ports: [{ port: 4180 }] } } : made;
    });
    const secrets = Object.fromEntries(Object.entries(SITE_SECRETS).map(([name, data]) => [`default/${name}`, data]));
    const facts = factsOf({ services, secrets, configMaps: { 'default/headers': CUSTOM_HEADERS } });
    const fallback = await certificate('fallback', '');
    const seen = new Set<string>();
    const unlisted: string[] = [];
    for (const { title, scene, host } of SITES) {
      const { table, reports } = buildRoutingTable({
        ...facts,
        ingresses: ingressesOf(scene, host),
        classes: [],
        strictTransport: STRICT_TRANSPORT,
      });
      t.deepEqual(
        reports.flatMap(({ problems }) => problems),
        [],
        title,
      );
      await proxy.use({ ...table, certificates: [...table.certificates, fallback] });
      for (const [i, asked] of scene.requests.entries()) {
        const theirs = await ask(nginx, host, asked, current);
        const ours = await ask(proxy, host, asked, current);
        for (const key of new Set([...theirs.keys(), ...ours.keys()])) {
          if (theirs.get(key) === ours.get(key)) continue;
          const line = `${key}: ${shown(theirs.get(key))} | ${shown(ours.get(key))}`;
          const known = KNOWN_DIFFERENCES.find((one) => one.line.test(line) && one.onlyIf?.(theirs) !== false);
          if (known === undefined) unlisted.push(`${title}, request ${i}: ${line.slice(0, 300)}`);
          else seen.add(known.title);
        }
      }
    }
    t.deepEqual(unlisted, []);
    t.deepEqual(
      KNOWN_DIFFERENCES.flatMap(({ title }) => (seen.has(title) ? [] : title)),
      [],
      'listed, but not seen',
    );
  },
);

test('each annotation runs beside nginx, or has a reason why it cannot', (t) => {
  const inScenes = new Set(
    SITES.flatMap(({ scene }) => scene.ingresses.flatMap(({ annotations }) => Object.keys(annotations))),
  );
  const hasDirective = (name: string): boolean =>
    [ANNOTATION_CASES[name]].flat().some((one) => one?.nginx !== undefined);
  const left = [...ANNOTATION_ROWS.keys()].filter((name) => !inScenes.has(name) && !hasDirective(name));
  t.deepEqual(
    left,
    [...ANNOTATION_ROWS.keys()].filter((name) => NOT_COMPARED.some(([pattern]) => pattern.test(name))),
  );
});

test('the reference lists each difference', (t) => {
  const page = readFileSync(new URL('../../../../docs/reference/ingress.md', import.meta.url), 'utf8');
  t.deepEqual(
    KNOWN_DIFFERENCES.flatMap(({ title }) => (page.includes(`| ${title} `) ? [] : title)),
    [],
  );
});
