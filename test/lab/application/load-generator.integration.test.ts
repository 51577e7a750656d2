/** The real load generator against servers on the loopback interface, with `hey` as a second opinion. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import type { Visit } from '#src/lab/application/history.ts';
import { costOfVisits } from '#src/lab/application/service/costs.ts';
import { type OpenShell, shellOnMachine } from '#src/lab/real/application/client-shell.ts';
import { runLoadGenerators } from '#src/lab/real/application/visitor-process.ts';
import { readModelExperiment } from '#test/support/application-model.ts';
import { needs } from '#test/support/needs.ts';

const SHELL = shellOnMachine({ cwd: tmpdir(), env: { PATH: process.env['PATH'] ?? '' } });

async function serve(t: ExecutionContext, listener: RequestListener): Promise<number> {
  t.timeout(120_000);
  const server = createServer(listener).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

/** Returns the requests until `count` of them were sent, with those that the generator was too late for. */
async function visit(
  t: ExecutionContext,
  {
    port,
    count,
    fields = '',
    open = SHELL,
  }: { port: number; count: number; fields?: string; open?: OpenShell | OpenShell[] },
) {
  const spec = readModelExperiment(
    `application: { install: x }\nvisitors: { url: 'http://web/a?b', ${fields} }`,
  ).visitors!;
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  const all: Visit[] = [];
  const sent: Visit[] = [];
  const take = (one: Visit): void => {
    if (stop.signal.aborted) return;
    all.push(one);
    if (one.summary !== 'not sent' && sent.push(one) === count) stop.abort();
  };
  const entrance = { address: '127.0.0.1', ports: { 'http:': port }, hosts: ['www'] };
  await runLoadGenerators([open].flat(), { ...spec, ...entrance }, { take, signal: stop.signal });
  return { all, sent, summaries: [...new Set(sent.map(({ summary }) => summary))] };
}

needs('hey', findProgram('hey') !== undefined, { serial: true })(
  'the errors and percentiles agree with those of hey',
  async (t) => {
    const serveSteps = (count = 0) =>
      serve(t, (_, response) => {
        const step = count++ % 10;
        setTimeout(() => response.writeHead(step === 3 ? 500 : 200).end(), step < 8 ? 400 : 1200);
      });
    const theirs = await serveSteps();
    const ours = await serveSteps();
    // Both run at once, so that the machine's load is the same for them.
    const [{ stdout }, { sent }] = await Promise.all([
      promisify(execFile)('hey', ['-n', '200', '-c', '20', `http://127.0.0.1:${theirs}/`], {
        env: { PATH: process.env['PATH'] },
      }),
      visit(t, { port: ours, count: 200, fields: 'rate: 35, timeout: 30s' }),
    ]);
    t.is(sent.filter(({ isOk }) => !isOk).length, Number(/\[500\]\s+(\d+)/.exec(stdout)?.[1]));
    const { latencyMs } = costOfVisits(
      { successPercent: 0, timeoutMs: 2000, latencies: [{ percentile: 90, ms: 1 }] },
      sent,
    );
    for (const percentile of [50, 90]) {
      const theirsMs = 1000 * Number(new RegExp(`${percentile}%+ in ([\\d.]+)`).exec(stdout)?.[1]);
      const oursMs = latencyMs[`p${percentile}`]!;
      t.log(`p${percentile}: ${oursMs.toFixed(1)} ms, and ${theirsMs.toFixed(1)} ms by hey`);
      t.true(Math.abs(oursMs / theirsMs - 1) < 0.15);
    }
  },
);

test.serial('requests keep coming while none is answered', async (t) => {
  const held: (() => void)[] = [];
  const port = await serve(t, (_, response) => {
    if (held.push(() => response.end()) >= 30) for (const answer of held) answer();
  });
  const { sent, summaries } = await visit(t, { port, count: 30, fields: 'timeout: 60s' });
  t.deepEqual(summaries, ['status 200']);
  t.true(sent[0]!.latencyMs >= 29 * 50);
});

function stoppableGenerator(t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'kt-generator-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const open: OpenShell = (events) => {
    const shell = SHELL(events);
    shell.write(`echo $$ >${folder}/pid\n`);
    return shell;
  };
  const standStill = (): void => {
    const pid = Number(readFileSync(`${folder}/pid`, 'utf8'));
    process.kill(pid, 'SIGSTOP');
    setTimeout(() => process.kill(pid, 'SIGCONT'), 3000);
  };
  return { open, standStill };
}

test.serial('a standstill in the middle of a wait does not extend the timeout', async (t) => {
  const { open, standStill } = stoppableGenerator(t);
  let count = 0;
  const port = await serve(t, (_, response) => {
    if ((count += 1) === 2) standStill();
    setTimeout(() => response.end(), 8000).unref();
  });
  const { summaries } = await visit(t, { port, count: 1, open, fields: 'rate: 1, timeout: 6s' });
  t.deepEqual(summaries, ['no answer in 6 s']);
});

test.serial('a standstill of the generator is not held against the service', async (t) => {
  const { open, standStill } = stoppableGenerator(t);
  let count = 0;
  const port = await serve(t, (_, response) => {
    if ((count += 1) === 5) standStill();
    response.end();
  });
  const { all, summaries } = await visit(t, { port, count: 20, open });
  t.deepEqual(summaries, ['status 200']);
  t.like(costOfVisits({ successPercent: 99, timeoutMs: 2000, latencies: [{ percentile: 100, ms: 1500 }] }, all), {
    failed: 0,
    misses: [],
    isJudged: false,
  });
});

test.serial('a request has the method, headers and body of the file, and the host of its URL', async (t) => {
  const port = await serve(t, (request, response) => {
    const { method, url, headers } = request;
    void text(request).then(
      (body) => response.writeHead(404).end([method, headers.host, url, headers['x-a'], body].join()),
      () => response.destroy(),
    );
  });
  const fields = "method: PUT, headers: { X-A: c }, body: it's, status: 404, contains: ";
  t.like((await visit(t, { port, count: 1, fields: `${fields}"PUT,web,/a?b,c,it's"` })).sent, [{ isOk: true }]);
  t.like((await visit(t, { port, count: 1, fields: `${fields}other` })).sent, [
    { isOk: false, summary: 'an answer without the text' },
  ]);
  t.like((await visit(t, { port, count: 1 })).sent, [{ isOk: false, summary: 'status 404' }]);
});

test.serial(
  'only kept connections are used again, and only a request that is safe to repeat survives their end',
  async (t) => {
    const used = new WeakSet();
    const port = await serve(t, ({ socket }, response) => {
      if (used.has(socket)) socket.destroy();
      else response.end();
      used.add(socket);
    });
    const summariesOf = async (fields: string) => (await visit(t, { port, count: 30, fields })).summaries;
    t.deepEqual(await summariesOf('connections: new, method: POST'), ['status 200']);
    t.deepEqual(await summariesOf('connections: kept, method: POST'), ['status 200', 'connection reset']);
    t.deepEqual(await summariesOf('connections: kept'), ['status 200']);
  },
);

test.serial('an answer that does not end fails at the timeout', async (t) => {
  const port = await serve(t, (_, response) => void response.write('x'));
  t.deepEqual((await visit(t, { port, count: 2, fields: 'timeout: 200ms' })).summaries, ['no answer in 0.2 s']);
});

test.serial('a redirect within the site is followed with its cookie, and one to another site is not', async (t) => {
  const port = await serve(t, ({ url, method, headers }, response) => {
    const to = (status: number, location: string, more = {}) => response.writeHead(status, { location, ...more }).end();
    if (headers['x-away'] !== undefined) to(302, 'http://elsewhere/');
    else if (headers['x-forwarded-proto'] !== 'https') to(308, `https://www${url}`);
    else if (url !== '/done') to(303, '/done', { 'set-cookie': `session=${method}; Path=/` });
    else response.end(`${method} ${headers.host} ${headers.cookie}`);
  });
  const summariesOf = async (fields: string) => (await visit(t, { port, count: 2, fields })).summaries;
  t.deepEqual(await summariesOf('body: a=b, contains: GET www session=POST'), ['status 200']);
  t.deepEqual(await summariesOf('headers: { x-away: a }'), ['status 302']);
  t.deepEqual(await summariesOf('status: 308'), ['status 308']);
});

test.serial('a redirect to itself fails', async (t) => {
  const port = await serve(t, (_, response) => void response.writeHead(302, { location: '/' }).end());
  t.deepEqual((await visit(t, { port, count: 1, fields: 'timeout: 60s' })).summaries, ['too many redirects']);
});

test.serial('only visitors with kept connections come back with their cookies', async (t) => {
  const port = await serve(t, ({ headers }, response) => {
    response.writeHead(headers.cookie === 'id=7' ? 201 : 200, { 'set-cookie': 'id=7' }).end();
  });
  const summariesOf = async (fields: string) => (await visit(t, { port, count: 30, fields })).summaries;
  t.deepEqual(await summariesOf('connections: new'), ['status 200']);
  t.deepEqual(await summariesOf('connections: kept'), ['status 200', 'status 201']);
});

test.serial('several generators share the rate, and their requests come in order', async (t) => {
  const port = await serve(t, (_, response) => void response.end());
  const { all } = await visit(t, { port, count: 60, open: [SHELL, SHELL, SHELL], fields: 'rate: 30' });
  const times = all.map(({ atMs }) => atMs);
  t.true(times.every((atMs, at) => at === 0 || atMs > times[at - 1]! - 250));
  t.true(times.at(-1)! - times[0]! > 1500, 'each generator sends a third');
});
