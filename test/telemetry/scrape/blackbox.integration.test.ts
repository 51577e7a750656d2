/**
 * Tests a Probe against a real blackbox exporter (Debian: prometheus-blackbox-exporter), which probes servers in this
 * process.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { createServer as createTcpServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { needs } from '#test/support/needs.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { discoverScrapeTargets } from '#src/telemetry/cluster/targets.ts';
import { createMetricsPageFetcher } from '#src/telemetry/scrape/fetch-page.ts';

const PROGRAM = 'prometheus-blackbox-exporter';
const START_MS_MAX = 30_000;
const isThere = findProgram(PROGRAM) !== undefined;

const portOf = (server: Server | ReturnType<typeof createTcpServer>): number => (server.address() as AddressInfo).port;

async function startExporter(t: ExecutionContext): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-blackbox-'));
  const config = join(directory, 'config.yml');
  writeFileSync(config, 'modules: { web: { prober: http, timeout: 5s, http: { preferred_ip_protocol: ip4 } } }');
  const free = createTcpServer();
  await new Promise<void>((resolve) => free.listen(0, '127.0.0.1', resolve));
  const address = `127.0.0.1:${portOf(free)}`;
  await new Promise((resolve) => free.close(resolve));
  const child = spawn(PROGRAM, [`--config.file=${config}`, `--web.listen-address=${address}`], { stdio: 'ignore' });
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  t.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true, force: true });
  });
  for (const deadline = performance.now() + START_MS_MAX; performance.now() < deadline; await sleep(50)) {
    const ready = await fetch(`http://${address}/-/healthy`).catch(() => undefined); // The fetch fails while the exporter is not listening yet.
    if (ready?.status === 200) return address;
  }
  throw new Error('the blackbox exporter did not start');
}

needs(PROGRAM, isThere)('a Probe through a real blackbox exporter reports which server responds', async (t) => {
  const web = createServer((_request, response) => response.end('hello'));
  const gone = createTcpServer();
  for (const server of [web, gone]) await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const [up, down] = [portOf(web), portOf(gone)].map((port) => `http://127.0.0.1:${port}/`);
  await new Promise((resolve) => gone.close(resolve));
  t.teardown(() => web.close());
  const spec = {
    module: 'web',
    prober: { url: await startExporter(t) },
    targets: { staticConfig: { static: [up ?? '', down ?? ''] } },
  };
  const { targets } = discoverScrapeTargets({
    pods: [],
    services: [],
    slices: () => [],
    nodes: [],
    beyond: { ingresses: [] },
    readTargets: () => [],
    serviceMonitors: [],
    podMonitors: [],
    scrapeConfigs: [],
    probes: [{ metadata: { name: 'web', namespace: 'shop' }, spec }],
  });
  const fetcher = createMetricsPageFetcher({ isForbidden: () => false });
  t.teardown(() => fetcher.close());
  const told = await Promise.all(
    targets.map(async (target) => {
      const { text } = await fetcher.fetch(target);
      return [target.labels['instance'], /^probe_success (\d)/m.exec(text)?.[1]];
    }),
  );
  t.deepEqual(told, [
    [up, '1'],
    [down, '0'],
  ]);
});
