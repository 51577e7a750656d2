/**
 * Tests of a proxy with several worker processes, as a node starts it. The workers share ports, routing tables, limits,
 * counters and the log.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { createHelperProcesses } from '#src/drivers/companions.ts';
import type { MessageFromIngressProxy, MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import { diffToRoutingTable, emptyKeyedRoutingTable } from '#src/network/ingress/parts.ts';
import { isRouteAnswersList, type RouteAnswers } from '#src/network/ingress/recent-answers.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';
import { echo, get, listenerOf, pod, poolOf, routeOf, seen } from '#test/support/ingress-proxy.ts';

const WORKERS = 3;
/** An address that no other test uses, so that its ports are free. */
const HOST = `127.${1 + (process.pid % 250)}.${1 + ((process.pid >> 8) % 250)}.7`;
/** The length of the request id prefix that identifies the worker. */
const MARK_LETTERS = 20;

async function say(port: number, text: string): Promise<string> {
  const socket = connect(port, HOST);
  socket.write(text);
  let all = '';
  socket.on('data', (part: Buffer) => (all += part.toString()));
  await once(socket, 'close');
  return all;
}

async function start(t: ExecutionContext, ended = (why: string): void => t.fail(why), endMsMax = 15_000) {
  const directory = mkdtempSync(join(tmpdir(), 'kt-workers-'));
  const told: MessageFromIngressProxy[] = [];
  let heard = Promise.withResolvers<void>();
  const proxy = createHelperProcesses({ directory }).start(
    'ingress',
    {
      message(message) {
        told.push(message as MessageFromIngressProxy);
        heard.resolve();
        heard = Promise.withResolvers();
      },
      ended,
    },
    { isSmall: true, endMsMax },
  );
  t.teardown(() => {
    proxy.end();
    rmSync(directory, { recursive: true });
  });
  const logFile = join(directory, 'access.log');
  return {
    logFile,
    send: (message: MessageToIngressProxy) => proxy.send(message),
    end: () => proxy.end(),
    until: async <T>(find: (message: MessageFromIngressProxy) => T | undefined): Promise<T> => {
      for (let i = 0; ; i += 1) {
        while (i >= told.length) await heard.promise;
        const found = find(told[i] as MessageFromIngressProxy);
        if (found !== undefined) return found;
      }
    },
  };
}

const countOf = (message: MessageFromIngressProxy): number =>
  message.type === 'metrics'
    ? [...message.text.matchAll(/^nginx_ingress_controller_requests\{.*\} (\d+)$/gm)].reduce(
        (sum, [, n]) => sum + Number(n),
        0,
      )
    : 0;

test('proxy workers share ports, routing tables, limits, counters and the log, and a table update fails no request', async (t) => {
  t.timeout(120_000);
  const { send, until, logFile } = await start(t);
  send({ type: 'listen', host: HOST, logFile, workers: WORKERS });
  const http = await until((message) => (message.type === 'listening' ? message.http : undefined));
  const limited: Partial<IngressRoute> = { handling: { limits: { perMinute: 1, burstMultiplier: 4, free: [] } } };
  const pools = { pods: poolOf([await pod(t, echo)]) };
  const routes = [routeOf('/limited', 'pods', limited), routeOf('/', 'pods')];
  const tableWith = (more: number): MessageToIngressProxy => ({
    type: 'table',
    table: { pools, certificates: [], routes: [...routes, routeOf(`/new-${more}`, 'pods')] },
  });
  send(tableWith(0));

  const marks = new Set<string>();
  let asked = 0;
  const ask = async (path: string): Promise<string> => {
    asked += 1;
    const answer = await say(http, get(path));
    if (answer.startsWith('HTTP/1.1 200 '))
      marks.add(seen(answer).headers['x-request-id']?.slice(0, MARK_LETTERS) ?? '');
    return answer.slice(9, 12);
  };
  // The first worker serves while the others are still starting.
  for (let more = 1; marks.size < WORKERS; more += 1) {
    send(tableWith(more));
    const statuses = await Promise.all(Array.from({ length: 20 }, () => ask('/')));
    t.deepEqual([...new Set(statuses)], ['200']);
  }

  const statuses = await Promise.all(Array.from({ length: 30 }, () => ask('/limited')));
  t.is(statuses.filter((status) => status === '200').length, 5);
  t.is(statuses.filter((status) => status === '503').length, 25);

  await until((message) => (countOf(message) === asked ? true : undefined));
  t.is(readFileSync(logFile, 'utf8').trim().split('\n').length, asked);

  const answersIn = async (id: number, namespace: string) => {
    send({ type: 'query', id, query: { of: 'answers', namespace } });
    const reply = await until((message) => (message.type === 'reply' && message.id === id ? message.reply : undefined));
    return isRouteAnswersList(reply) ? reply : undefined;
  };
  // Each whole table replaces the routes, and with them their records, so the last one must have been applied.
  let records: RouteAnswers[] = [];
  const limitedIn = (): RouteAnswers[] => records.filter(({ path }) => path === '/limited');
  for (let id = 3; limitedIn().length < WORKERS; id += 1) {
    await Promise.all(Array.from({ length: 20 }, () => ask('/limited')));
    records = (await answersIn(id, 'default')) ?? [];
  }
  t.like(limitedIn()[0], { name: 'web', errors: [{ status: 503, path: '/limited' }] });
  t.deepEqual(await answersIn(2, 'other'), []);
});

test("a Gateway's port is opened and closed in all proxy workers", async (t) => {
  t.timeout(120_000);
  const { send, until, logFile } = await start(t);
  send({ type: 'listen', host: HOST, logFile, workers: 2 });
  await until((message) => (message.type === 'listening' ? true : undefined));
  const port = 20_000 + (process.pid % 5000);
  const table = { pools: { pods: poolOf([await pod(t, echo)]) }, certificates: [] };
  const routes = [routeOf('/', 'pods', { listener: 'default/gateway/all' })];
  send({ type: 'table', table: { ...table, routes, listeners: [listenerOf(port)] } });
  await until((message) => (message.type === 'listeners' ? true : undefined));
  const marks = new Set<string>();
  const deadline = AbortSignal.timeout(60_000);
  while (marks.size < 2 && !deadline.aborted) {
    const answers = await Promise.all(Array.from({ length: 20 }, () => say(port, get('/'))));
    for (const answer of answers) marks.add(seen(answer).headers['x-request-id']?.slice(0, MARK_LETTERS) ?? '');
  }
  t.is(marks.size, 2, 'both workers answer');
  send({ type: 'table', table: { ...table, routes: [] } });
  // The last worker closes the port a moment after the first one.
  let refusal: unknown;
  do {
    const socket = connect(port, HOST);
    refusal = await once(socket, 'connect').then(
      () => undefined,
      (error: NodeJS.ErrnoException) => error.code,
    );
    socket.destroy();
  } while (refusal !== 'ECONNREFUSED' && !deadline.aborted);
  t.is(refusal, 'ECONNREFUSED');
});

test('the node is notified at once when the first proxy worker dies, even while another worker still has a client', async (t) => {
  t.timeout(120_000);
  const died = Promise.withResolvers<string>();
  const { send, until, logFile } = await start(t, died.resolve);
  send({ type: 'listen', host: HOST, logFile, workers: 2 });
  const http = await until((message) => (message.type === 'listening' ? message.http : undefined));
  const marks = new Set<string>();
  let heard = Promise.withResolvers<void>();
  /** A Pod whose responses never end. */
  const silent = await pod(t, (request, response) => {
    marks.add(String(request.headers['x-request-id']).slice(0, MARK_LETTERS));
    response.write('begun');
    heard.resolve();
    heard = Promise.withResolvers();
  });
  const table = { pools: { pods: poolOf([silent]) }, certificates: [], routes: [routeOf('/', 'pods')] };
  send({ type: 'table', table });
  const clients: Socket[] = [];
  t.teardown(() => clients.forEach((client) => client.destroy()));
  while (marks.size < 2) {
    const next = heard.promise;
    const client = connect(http, HOST).on('error', () => undefined);
    client.write(get('/'));
    clients.push(client);
    await next;
  }
  // The first worker exits when it receives a table that it cannot parse.
  send({ type: 'table' } as unknown as MessageToIngressProxy);
  const why = await Promise.race([died.promise, delay(20_000, 'nothing was heard')]);
  t.not(why, 'nothing was heard');
});

test('a stopping proxy completes the request in flight, and is killed if that takes too long', async (t) => {
  t.timeout(120_000);
  /**
   * Starts a proxy and a request. Returns the client, whose response has begun, and a function that finishes the
   * response.
   */
  const begin = async (endMsMax: number) => {
    const { send, until, logFile, end } = await start(t, undefined, endMsMax);
    send({ type: 'listen', host: HOST, logFile });
    const http = await until((message) => (message.type === 'listening' ? message.http : undefined));
    const asked = Promise.withResolvers<() => void>();
    const slow = await pod(t, (_, response) => {
      response.write('begun');
      asked.resolve(() => response.end(', done'));
    });
    send({
      type: 'table',
      table: { pools: { pods: poolOf([slow]) }, certificates: [], routes: [routeOf('/', 'pods')] },
    });
    const answer = say(http, get('/')).catch(() => 'cut');
    return { answer, end, finish: await asked.promise, http };
  };
  const patient = await begin(60_000);
  patient.end();
  // The port closes at once, so no new connections are accepted.
  while (!(await say(patient.http, get('/')).catch(() => 'closed')).startsWith('closed')) continue;
  patient.finish();
  t.regex(await patient.answer, /begun[^]*, done/);
  const hasty = await begin(1);
  hasty.end();
  t.notRegex(await hasty.answer, /done/);
});

test('a proxy started with isTableNext serves no request before it has received the routing table', async (t) => {
  const { send, until } = await start(t);
  const table = { pools: { pods: poolOf([await pod(t, echo)]) }, certificates: [], routes: [routeOf('/', 'pods')] };
  send({ type: 'listen', host: HOST, workers: 2, isTableNext: true });
  send({ type: 'change', change: diffToRoutingTable(table, emptyKeyedRoutingTable()) });
  const http = await until((message) => (message.type === 'listening' ? message.http : undefined));
  const answers = await Promise.all(Array.from({ length: 20 }, () => say(http, get('/'))));
  t.true(answers.every((answer) => answer.startsWith('HTTP/1.1 200 ')));
  await until((message) => (message.type === 'used' ? true : undefined));
});
