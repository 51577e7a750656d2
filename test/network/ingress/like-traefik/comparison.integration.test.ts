/**
 * A real Traefik judges `migrate check`. It serves generated worlds from our API, our proxy serves what the check hands out, and both get
 * the same requests. Where the check says `same`, client and Pod must see the same, and a refused request must never be served
 * without a warning.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Agent, type IncomingMessage, request, type ServerResponse } from 'node:http';
import { createServer, request as requestSecurely, Agent as SecureAgent } from 'node:https';
import { text } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';
import { type Cluster, startCluster } from 'kontiki';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ClusterExport } from '#src/network/ingress/migration/export.ts';
import type { SiteVerdict } from '#src/network/ingress/migration/findings.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { STRANGER, VISITOR } from '#test/support/annotated-site.ts';
import { runs } from '#test/support/fast-check.ts';
import { freePort } from '#test/support/free-port.ts';
import { certificate, HOST, pod, portOf, proxyLab, signed, until } from '#test/support/ingress-proxy.ts';
import {
  k3sTraefik,
  K3S_TRAEFIK_FLAGS,
  objectOf,
  TRAEFIK_DEFINITIONS,
  traefikDefinitionsOf,
  traefikObject,
  traefikService,
} from '#test/support/k3s-objects.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { answerLogin } from './login-service.ts';
import { generateWorlds, hostOf, PASSWORD, SITES_MAX, type World } from './worlds.ts';

/** The programs, by the tag of their image. */
const PROGRAMS = { '3.7': 'traefik', '2.11': 'traefik2' };
/** The proxy's second address, which stands for the private one. */
const PRIVATE = '127.0.0.3';
const PATHS = ['/', '/api', '/api/', '/apidocs', '/api/v1/x?q=1', '/admin', '/Admin/x'];
const VISITORS = [{ from: STRANGER }, { from: VISITOR }, { from: VISITOR, authorization: PASSWORD }];
const SEEN_BY_POD = [
  'host',
  'api_key',
  'authorization',
  'x-user',
  'x-groups',
  'x-email',
  'x-site',
  'x-claimed',
  'x-forwarded-prefix',
  'x-forwarded-proto',
  'x-real-ip',
];
const SEEN_BY_CLIENT = ['strict-transport-security', 'x-frame-options', 'x-robots-tag', 'x-powered-by', 'set-cookie'];

const USUAL = [
  ...K3S_TRAEFIK_FLAGS,
  '--entryPoints.internal.address=:9000',
  '--serversTransport.insecureSkipVerify=true',
];

interface Setup {
  flags: readonly string[];
  tag?: keyof typeof PROGRAMS;
  /** A second Service, which leads to the entry point `internal`. The check is told that this is private. */
  service?: KubeObject;
}

const SETUPS: Readonly<Record<string, Setup>> = {
  "k3s's flags": { flags: USUAL },
  'a redirect, a middleware at an entry point, and a second address': {
    flags: [
      ...USUAL,
      '--entryPoints.web.http.redirections.entryPoint.to=:443',
      '--entryPoints.websecure.http.middlewares=default-everywhere@kubernetescrd',
      '--entryPoints.internal.http.tls=true',
      '--entryPoints.internal.http.middlewares=default-everywhere@kubernetescrd',
    ],
    service: traefikService('second', { 443: 9000 }),
  },
  'strict prefixes, TLS only where a router asks, and a second port': {
    flags: [
      ...USUAL.filter((flag) => !flag.includes('http.tls')),
      '--providers.kubernetesingress.strictPrefixMatching=true',
    ],
    service: traefikService('second', { 9000: 9000 }),
  },
  'a redirect that some routers outrank': {
    flags: [
      ...USUAL,
      '--entryPoints.web.http.redirections.entryPoint.to=:443',
      '--entryPoints.web.http.redirections.entryPoint.priority=10',
    ],
  },
  'Traefik 2 and a tunnel': {
    flags: [...USUAL, '--entryPoints.internal.http.tls=true'],
    tag: '2.11',
    service: traefikService('second', { 443: 9000 }, { type: 'ClusterIP' }),
  },
};
const EVERYWHERE = traefikObject('Middleware', 'default/everywhere', {
  headers: { customResponseHeaders: { 'X-Robots-Tag': 'noindex' } },
});

interface Asked {
  scheme: 'http' | 'https';
  host: string;
  path: string;
  from: string;
  authorization?: string;
}

/** What the client and the Pod saw. Of a refusal, only the status counts, unless it is the login service's. */
interface Seen {
  status: number;
  location?: string;
  site?: string;
  pod?: unknown;
  client?: unknown;
  login?: unknown;
}

const isRefusal = ({ status, login }: Seen): boolean => status === 401 || status === 403 || login !== undefined;

/** What a client says about itself. */
const CLAIMED = { 'x-claimed': 'admin', 'x-email': 'admin@a.test', 'x-forwarded-uri': '/admin', cookie: 'session=1' };

function createClient(t: ExecutionContext) {
  const agents = { http: new Agent({ keepAlive: true }), https: new SecureAgent({ keepAlive: true }) };
  t.teardown(() => Object.values(agents).forEach((agent) => agent.destroy()));
  return async (at: string, port: number, { scheme, host, path, from, authorization }: Asked): Promise<Seen> => {
    const headers = { host, api_key: '1', ...CLAIMED, ...(authorization && { authorization }) };
    const options = { host: at, port, path, headers, localAddress: from, agent: agents[scheme] };
    const sent =
      scheme === 'http'
        ? request(options)
        : requestSecurely({ ...options, servername: 'any.test', rejectUnauthorized: false });
    const [response] = (await once(sent.end(), 'response')) as [IncomingMessage];
    const body = await text(response);
    const { statusCode: status = 0, headers: got } = response;
    if (status !== 200 && got['set-cookie'] !== undefined)
      return { status, login: [got.location, got['set-cookie'], got['content-type'], body] };
    // Only the proxy of the test names its port.
    if (status !== 200) return { status, ...(got.location && { location: got.location.replace(/:\d+/, '') }) };
    return { status, ...(JSON.parse(body) as object), client: SEEN_BY_CLIENT.map((name) => got[name]) };
  };
}

async function startPods(t: ExecutionContext) {
  const { certificatePem: cert, keyPem: key } = await signed('pod.test');
  const pods = await Array.fromAsync({ length: SITES_MAX }, async (_, i) => {
    const answer = ({ url, headers }: IncomingMessage, response: ServerResponse): void => {
      response.setHeader('x-powered-by', 'pod');
      response.end(JSON.stringify({ site: `s${i}`, pod: [url, ...SEEN_BY_POD.map((name) => headers[name])] }));
    };
    const secure = createServer({ cert, key }, answer).listen(0, HOST);
    await once(secure, 'listening');
    t.teardown(() => secure.close().closeAllConnections());
    return { plain: await pod(t, answer), secure: portOf(secure) };
  });
  return { pods, loginPort: await pod(t, answerLogin), certificate: { 'tls.crt': cert, 'tls.key': key } };
}

/** Reports each world's Pod as ready on this machine, as a kubelet would. Returns the EndpointSlices that the cluster makes of that. */
async function startPodsIn({ server, tls }: Cluster, worlds: readonly World[]): Promise<EndpointSlice[]> {
  const call = async (method: string, path: string, body?: object): Promise<unknown> => {
    const sent = requestSecurely(server + path, {
      ...tls,
      method,
      headers: { 'content-type': 'application/merge-patch+json' },
    });
    const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage];
    if (response.statusCode !== 200) throw new Error(await text(response));
    return JSON.parse(await text(response));
  };
  const status = {
    phase: 'Running',
    podIP: HOST,
    podIPs: [{ ip: HOST }],
    conditions: [{ type: 'Ready', status: 'True' }],
  };
  for (const { namespace } of worlds)
    await call('PATCH', `/api/v1/namespaces/${namespace}/pods/all/status`, { status });
  return await until(async () => {
    const { items } = (await call('GET', '/apis/discovery.k8s.io/v1/endpointslices')) as { items: EndpointSlice[] };
    const ready = items.filter(
      ({ metadata, endpoints }) => metadata.namespace !== 'default' && endpoints?.[0]?.conditions?.ready,
    );
    return ready.length === worlds.flatMap(({ shapes }) => shapes).length + worlds.length && ready;
  });
}

/** Starts Traefik with these flags, but at free ports. Resolves when it has read both kinds of objects. */
async function startTraefik(
  t: ExecutionContext,
  { flags, program, loginPort }: { flags: readonly string[]; program: string; loginPort: number },
  kubeconfig: string,
) {
  const ports: Record<string, number> = {};
  for (const name of ['metrics', 'traefik', 'web', 'websecure', 'internal']) ports[name] = await freePort();
  const args = flags.map((flag) =>
    flag.replace(
      /^(--entryPoints\.(\w+)\.address=).*/,
      (_, start: string, name: string) => `${start}${HOST}:${ports[name]}`,
    ),
  );
  const quiet = ['--api.insecure=true', '--global.checkNewVersion=false', '--global.sendAnonymousUsage=false'];
  const child = spawn(onPath(program) ?? '', [...args.filter((flag) => !flag.includes('publishedservice')), ...quiet], {
    // No DNS knows the login's Service here. All else is on loopback, for which Go uses no proxy.
    env: { KUBECONFIG: kubeconfig, HTTP_PROXY: `http://${HOST}:${loginPort}` },
    stdio: 'ignore',
  });
  t.teardown(() => void child.kill('SIGKILL'));
  await until(async () => {
    const routers = await fetch(`http://${HOST}:${ports['traefik']}/api/http/routers?per_page=100000`).then(
      (answer) => answer.text(),
      () => '',
    );
    return (
      routers.includes('"kubernetescrd"') &&
      routers.includes('"kubernetes"') &&
      !/(?<!-former)@kubernetescrd\\" does not exist/.test(routers)
    );
  });
  return { http: ports['web'] ?? 0, https: ports['websecure'] ?? 0, internal: ports['internal'] ?? 0 };
}

function tableOf(objects: readonly KubeObject[], world: World, slices: readonly EndpointSlice[]) {
  const all = new ClusterExport([...world.objects, ...objects]);
  const applied = new ClusterExport(objects);
  return buildRoutingTable({
    ingresses: applied.ofKind<Ingress>('Ingress'),
    classes: applied.ofKind<IngressClass>('IngressClass'),
    strictTransport: 'max-age=31536000; includeSubDomains',
    service: (namespace, name) => all.find<Service>('Service', `${namespace}/${name}`),
    slices: (namespace, name) =>
      slices.filter(
        ({ metadata }) => metadata.namespace === namespace && metadata.labels?.['kubernetes.io/service-name'] === name,
      ),
    secret: (namespace, name) => all.find<Secret>('Secret', `${namespace}/${name}`),
  }).table;
}

function requestsTo({ shapes, namespace }: World): Asked[] {
  const labels = [...new Set(shapes.flatMap(({ host }) => (host === '*' ? ['a', 'b', 'other'] : host)))];
  return labels.flatMap((label) =>
    (['https', 'http'] as const).flatMap((scheme) =>
      PATHS.flatMap((path) =>
        VISITORS.map((visitor) => ({ scheme, path, host: hostOf(label, namespace), ...visitor })),
      ),
    ),
  );
}

/** Returns what is wrong with the verdicts, given the two answers to one request. */
function faultOf(
  { old, now }: { old: Seen; now: Seen },
  asked: Asked,
  { world, sites, isWritten }: { world: World; sites: readonly SiteVerdict[]; isWritten: boolean },
): string | undefined {
  const onHost = sites.filter(({ name }) =>
    ['*', asked.host.split('.')[0]].includes(world.shapes[Number(name.slice(1))]?.host),
  );
  if (isRefusal(old) && now.status === 200) {
    if (isWritten) return 'a refused request is served by the written objects';
    if (!onHost.some(({ verdict }) => verdict === 'open')) return 'a refused request is served, and no site is exposed';
  }
  if (isDeepStrictEqual(old, now)) return undefined;
  const blamed = sites.filter(({ name }) => name === old.site || name === now.site);
  if (blamed.some(({ verdict }) => verdict === 'same')) return 'the site of a Pod that answers is the same';
  return onHost.every(({ verdict }) => verdict === 'same') ? 'all sites of the host are the same' : undefined;
}

for (const [title, { flags, tag = '3.7', service = [] }] of Object.entries(SETUPS))
  needs(PROGRAMS[tag], onPath(PROGRAMS[tag]) !== undefined, { serial: true })(
    `with ${title}, what is called the same is the same as under Traefik`,
    async (t) => {
      t.timeout(1_200_000);
      const parts = await startPods(t);
      const worlds = await generateWorlds(runs(128), parts);
      const [ingressClass = objectOf('', '', '')] = k3sTraefik();
      const cluster = await startCluster({
        nodes: 0,
        apply: [
          ...TRAEFIK_DEFINITIONS,
          ...traefikDefinitionsOf('traefik.containo.us'),
          ingressClass,
          EVERYWHERE,
          ...worlds.flatMap(({ objects }) => objects),
        ],
      });
      t.teardown(() => cluster.stop());
      const slices = await startPodsIn(cluster, worlds);
      const traefik = await startTraefik(t, { ...parts, flags, program: PROGRAMS[tag] }, cluster.kubeconfig);
      const proxy = await proxyLab(t, { addresses: [PRIVATE] });
      const fallback = await certificate('fallback', '');
      const ask = createClient(t);
      const faults = new Map<string, string>();
      const counts = { requests: 0, refused: 0, logins: 0, sites: 0, same: 0 };

      for (const world of worlds) {
        const requests = requestsTo(world);
        const before = await Array.fromAsync(requests, async (asked) => {
          const seen = await ask(HOST, traefik[asked.scheme], asked);
          const leadsNowhere =
            seen.location !== undefined &&
            (await ask(HOST, traefik.https, { ...asked, scheme: 'https' })).status === 404;
          return { seen, leadsNowhere };
        });
        for (const isWritten of [true, false]) {
          const given = [k3sTraefik(flags, tag), service, EVERYWHERE, world.objects].flat();
          const { sites, classes, objects } = checkMigration(given, {
            isWritten,
            isComplete: true,
            privateAddresses: PRIVATE,
            privateNames: ['internal'],
            hostsOfCertificate: () => [],
          });
          const table = tableOf(
            isWritten ? objects : [...classes.map((one) => one.class), ...world.objects],
            world,
            slices,
          );
          await proxy.use({ ...table, certificates: [fallback] });
          const note = (fault: string | undefined, details: object): void =>
            void (
              fault &&
              faults.getOrInsert(
                `${world.namespace}, written: ${isWritten}: ${fault}`,
                JSON.stringify({
                  ...details,
                  shapes: world.shapes,
                  verdicts: sites.map(({ verdict, reasons }) => [verdict, ...reasons]),
                }),
              )
            );
          for (const [i, asked] of requests.entries()) {
            const { seen: old = { status: 0 }, leadsNowhere } = before[i] ?? {};
            const now = await ask(HOST, proxy[asked.scheme], asked);
            counts.requests += 1;
            if (isRefusal(old)) counts.refused += 1;
            if (old.login !== undefined) counts.logins += 1;
            // The redirect of an entry point also takes requests that no site has. Their visitors end at 404 either way.
            if (leadsNowhere !== true || now.status !== 404)
              note(faultOf({ old, now }, asked, { world, sites, isWritten }), { asked, old, now });
            const isOfPrivate = (seen: Seen): boolean =>
              world.shapes[Number(seen.site?.slice(1))]?.entryPoints === 'internal';
            if (isOfPrivate(now) && sites.find(({ name }) => name === now.site)?.verdict !== 'open')
              note('a private site is served in public', { asked, now });
            if (!world.shapes.some(({ entryPoints }) => entryPoints === 'internal')) continue;
            const inside = await ask(HOST, traefik.internal, asked);
            if (!isOfPrivate(inside)) continue;
            const insideNow = await ask(PRIVATE, proxy[asked.scheme], asked);
            if (
              !isDeepStrictEqual(inside, insideNow) &&
              sites.find(({ name }) => name === inside.site)?.verdict === 'same'
            )
              note('a private site is not the same', { asked, inside, insideNow });
          }
          if (isWritten && world.mustBeSame && sites[0]?.verdict !== 'same') note('its login is not translated', {});
          if (isWritten && world.isDrawn) counts.sites += sites.length;
          if (isWritten && world.isDrawn) counts.same += sites.filter(({ verdict }) => verdict === 'same').length;
        }
      }
      t.log(JSON.stringify(counts));
      t.deepEqual(
        [...faults].slice(0, 8).map((fault) => fault.join('\n')),
        [],
      );
      t.true(counts.same > counts.sites / 5, 'a check that calls nothing the same would pass too');
      t.true(counts.logins > 0);
      t.true(counts.refused > counts.requests / 50);
    },
  );
