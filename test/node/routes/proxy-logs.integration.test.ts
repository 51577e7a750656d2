/** Tests that a search of logs finds the lines of a real access log, through the proxy's own search. */
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Peers } from '#src/base/ports/peers.ts';
import type { AccessLogQuery } from '#src/network/ingress/access-log-query.ts';
import type { AccessLogEntry } from '#src/network/ingress/process/handler.ts';
import { createIngressRequestRecorder } from '#src/network/ingress/process/request-records.ts';
import { withProxyLogs } from '#src/node/routes/proxy-logs.ts';
import { toLogLineEntries } from '#src/telemetry/log-entries.ts';
import type { LogResponse } from '#src/telemetry/log-requests.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import { routeOf } from '#test/support/ingress-proxy.ts';

function lab(t: ExecutionContext, forged?: unknown) {
  const folder = mkdtempSync(join(tmpdir(), 'kt-proxy-logs-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'access.log');
  const recorder = createIngressRequestRecorder();
  recorder.openLog(file, true);
  let serve: Parameters<Peers['onRequest']>[1];
  const peers: Partial<Peers> = {
    onRequest: (_, handle) => (serve = handle),
    request: (node, _, query) => serve(node, query),
  };
  const empty = { node: 'n1', answer: { runs: [], lines: [], isCut: false, cursor: {} } };
  const containers: Partial<Telemetry> = { askAll: () => Promise.resolve({ answers: [empty], away: [] }) };
  const telemetry = withProxyLogs(containers as Telemetry, {
    peers: peers as Peers,
    servers: () => ['n1'],
    ingress: { query: async (query) => forged ?? (await recorder.searchLog(query as AccessLogQuery)) },
  });
  return {
    request: (namespace: string, target: string, why?: string): void => {
      const route = routeOf('/', 'pods', { from: { kind: 'Ingress', namespace, name: 'web' } });
      const request = { method: 'GET', target, host: 'x.example', fields: [] };
      const entry = {
        request,
        route,
        why,
        status: 502,
        address: '192.0.2.1',
        id: 'f',
        memo: {},
        pool: '',
        endpoint: '',
      };
      recorder.note({ ...entry, durationMs: 1, bytesOut: 0 } as unknown as AccessLogEntry);
    },
    rotate: (): void => {
      recorder.flush();
      renameSync(file, `${file}.1`);
      recorder.flush();
    },
    search: async (filter: object, question = 'logs.search') => {
      const body = { sinceUs: 0, untilUs: Number.MAX_SAFE_INTEGER, linesMax: 10, ...filter };
      const { answers, away } = await telemetry.askAll(question, body, { timeoutMs: 1000 });
      const answer = answers[0]?.answer as LogResponse;
      const lines = toLogLineEntries({ node: 'n1', answer });
      const found = lines.map(({ namespace, pod, text }) => `${namespace} ${pod} ${/GET (\S+)/.exec(text)?.[1]}`);
      return { found, away, ...answer };
    },
  };
}

test("a search finds the proxy's lines of the user's namespaces, also before a rotation and far from the end", async (t) => {
  const { request, rotate, search } = lab(t);
  request('shop', '/old', 'connect ECONNREFUSED');
  rotate();
  request('bank', '/other', 'connect ECONNREFUSED');
  request('bank', '/" 1 1 "-" "-" x 0.001 shop/web ', 'connect ECONNREFUSED');
  request('shop', '/new', 'connect ECONNREFUSED');
  for (let count = 0; count < 3000; count += 1) request('shop', `/${count}`);
  const own = ['shop ingress/web /old', 'shop ingress/web /new'];
  t.deepEqual((await search({ search: 'econnrefused', namespaces: ['shop'] })).found, own);
  t.deepEqual((await search({ regexp: '/(old|new) ' })).found, own);
  t.is((await search({ search: 'econnrefused' })).found.length, 4);
  t.is((await search({ container: 'proxy', linesMax: 5000 })).found.length, 3004);
  t.like(await search({ pod: 'ingress/web', linesMax: 1 }), { found: ['shop ingress/web /2999'], isCut: true });
  for (const filter of [
    {},
    { search: 'GET', pod: 'web-1' },
    { search: 'GET', labelSelector: 'a=b' },
    { search: 'GET', untilUs: 1 },
  ])
    t.deepEqual((await search(filter)).found, []);
});

test("a follower gets each of the proxy's new lines once, across a rotation", async (t) => {
  const { request, rotate, search } = lab(t);
  for (const target of ['/a', '/b']) request('shop', target);
  let { cursor } = await search({ pod: 'ingress/web' });
  const follow = async (): Promise<string[]> => {
    const next = await search({ pod: 'ingress/web', cursors: { n1: cursor } }, 'logs.follow');
    ({ cursor } = next);
    return next.found.map((line) => line.slice(-2));
  };
  t.deepEqual(await follow(), []);
  request('shop', '/c');
  rotate();
  request('shop', '/d');
  t.deepEqual(await follow(), ['/c', '/d']);
  t.deepEqual(await follow(), []);
});

test("a proxy's reply counts only if it has the right shape and the user's namespaces", async (t) => {
  const lines = [{ namespace: 'bank', name: 'web', atUs: 1, text: 'GET /secret' }];
  t.deepEqual(
    (await lab(t, { lines, isCut: false, position: 1 }).search({ search: 'GET', namespaces: ['shop'] })).found,
    [],
  );
  const { away } = await lab(t, { lines: 'all' }).search({ search: 'GET' });
  t.deepEqual(away, [{ node: 'the proxy of n1', why: 'its reply is not valid' }]);
});
