/**
 * Tests of what clients get when Pods respond with errors or not at all: retries, error pages from another Service, and
 * Services outside the cluster.
 */
import { NGINX_ANNOTATION_PREFIX, readIngressAnnotations } from '#src/network/ingress/annotations.ts';
import test from 'ava';
import { isLocalAddress } from '#src/drivers/trust.ts';
import { createExternalNameCache } from '#src/network/ingress/process/external-names.ts';
import { buildRouteRetryPolicy, type RouteProxySettings, type BackendPool } from '#src/network/ingress/route.ts';
import { echo, get, pod, poolOf, proxyLab, rawPod, routeOf, say, seen } from '#test/support/ingress-proxy.ts';

function annotated(given: Record<string, string>): RouteProxySettings {
  const annotations = Object.fromEntries(
    Object.entries(given).map(([name, text]) => [NGINX_ANNOTATION_PREFIX + name, text]),
  );
  return readIngressAnnotations({ metadata: { annotations } }, { secret: () => undefined }).settings.handling;
}

const RETRIES: [title: string, handling: RouteProxySettings, want: string][] = [
  ['by default', {}, '503 1'],
  ['proxy-next-upstream: error http_503', annotated({ 'proxy-next-upstream': 'error http_503' }), '200 2'],
  ['proxy-next-upstream: http_502', annotated({ 'proxy-next-upstream': 'http_502' }), '503 1'],
  [
    'proxy-next-upstream-tries: 1',
    annotated({ 'proxy-next-upstream': 'http_503', 'proxy-next-upstream-tries': '1' }),
    '503 1',
  ],
  ["an HTTPRoute's retry", { retry: buildRouteRetryPolicy({ codes: [503], attempts: 2 }, 5) }, '200 2'],
];
for (const [title, handling, want] of RETRIES)
  test(`when the first Pod responds with 503, ${title}: status ${want.replace(' ', ' after ')} tries`, async (t) => {
    const { http, use } = await proxyLab(t);
    let tries = 0;
    const ports = await Promise.all(
      [0, 1].map(() =>
        pod(t, (_, response) => {
          tries += 1;
          response.statusCode = tries === 1 ? 503 : 200;
          response.end('page');
        }),
      ),
    );
    await use({ pools: { pods: poolOf(ports) }, routes: [routeOf('/', 'pods', { handling })] });
    const answer = await say(http, get('/'));
    t.is(`${answer.slice('HTTP/1.1 '.length, 'HTTP/1.1 200'.length)} ${tries}`, want);
  });

test('the last error response is returned when no other Pod is left, and POST is retried only if configured', async (t) => {
  const { http, use } = await proxyLab(t);
  let tries = 0;
  const failing = (): Promise<number> =>
    pod(t, (request, response) => {
      tries += 1;
      request.resume();
      request.on('end', () => response.writeHead(503).end('busy'));
    });
  const ports = [await failing(), await failing()];
  const post = 'POST / HTTP/1.1\r\nHost: x.example\r\nContent-Length: 2\r\nConnection: close\r\n\r\nab';
  for (const [words, asked, want] of [
    ['http_503', get('/'), 2],
    ['http_503', post, 1],
    ['http_503 non_idempotent', post, 2],
  ] as const) {
    const handling = annotated({ 'proxy-next-upstream': words });
    await use({ pools: { pods: poolOf(ports) }, routes: [routeOf('/', 'pods', { handling })] });
    tries = 0;
    t.regex(await say(http, asked), /^HTTP\/1\.1 503 [^]*busy/);
    t.is(tries, want);
  }
});

test('a request is retried on another Pod when the first Pod exceeds the per-try timeout', async (t) => {
  const { http, use } = await proxyLab(t);
  const silent = await rawPod(t, () => undefined);
  const handling = { retry: buildRouteRetryPolicy({ attempts: 3 }, 0), tryTimeoutMs: 1000 };
  const answering = await pod(t, (_, response) => response.end('page'));
  await use({ pools: { pods: poolOf([silent, answering]) }, routes: [routeOf('/', 'pods', { handling })] });
  for (let i = 0; i < 2; i += 1) t.regex(await say(http, get('/')), /^HTTP\/1\.1 200 /);
});

test('custom-http-errors serves the error page from another Service, which receives details of the original request', async (t) => {
  const { http, use } = await proxyLab(t);
  const failing = await pod(t, (request, response) =>
    response.writeHead(request.url === '/ok' ? 200 : 404, { 'x-from': 'pod' }).end('from the Pod'),
  );
  const pages = await pod(t, (request, response) => {
    response.statusCode = Number(request.headers['x-code']);
    echo(request, response);
  });
  const errorPages = { statuses: [404, 503], pool: 'pages', fields: [{ name: 'X-Service-Name', value: 'web' }] };
  await use({
    pools: { pods: poolOf([failing]), pages: poolOf([pages]), none: poolOf([]) },
    routes: [
      routeOf('/none', 'none', { handling: { errorPages } }),
      routeOf('/', 'pods', { handling: { errorPages: { ...errorPages } } }),
    ],
  });
  t.regex(await say(http, get('/ok')), /^HTTP\/1\.1 200 [^]*from the Pod/);
  const answer = await say(http, get('/gone?a=1', 'Accept: text/html'));
  t.regex(answer, /^HTTP\/1\.1 404 /);
  t.notRegex(answer, /x-from|from the Pod/i);
  t.like(seen(answer), {
    url: '/?a=1',
    headers: {
      'x-code': '404',
      'x-format': 'text/html',
      'x-original-uri': '/gone?a=1',
      'x-service-name': 'web',
      host: 'x.example',
    },
  });
  t.is(seen(await say(http, get('/none'))).headers['x-code'], '503');
});

test('an ExternalName host is resolved periodically, and addresses of the local machine are ignored', async (t) => {
  t.deepEqual(
    ['127.0.0.1', '169.254.169.254', '::1', '::ffff:127.0.0.1', '192.0.2.1', '2001:db8::1'].map(isLocalAddress),
    [true, true, true, true, false, false],
  );
  const answers = [['192.0.2.1', '127.0.0.1'], ['192.0.2.2'], ['127.0.0.1']];
  const warned: string[] = [];
  let heard = Promise.withResolvers<void>();
  const names = createExternalNameCache({
    changed: () => heard.resolve(),
    warn: (text) => warned.push(text),
    resolve: async () => answers.shift() ?? [],
  });
  const pool: BackendPool = {
    name: 'away:80',
    protocol: 'http',
    endpoints: [],
    external: { host: 'away.example', port: 80 },
  };
  for (const [i, want] of [['192.0.2.1'], ['192.0.2.2'], []].entries()) {
    names.check([pool], performance.now() + i * 60_000);
    await heard.promise;
    heard = Promise.withResolvers();
    t.deepEqual(
      names.fill(pool).endpoints.map(({ host }) => host),
      want,
    );
  }
  t.deepEqual(warned, ['the ExternalName away.example resolves to no allowed address (found: 127.0.0.1)']);
});
