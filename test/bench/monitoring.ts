/** Runs the programs that do the work of a node's telemetry: Prometheus, and those collectors that are installed. */
import { spawn, type ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { onPath } from '#test/support/on-path.ts';
import { hasPrometheus, startPrometheus, type Prometheus } from '#test/telemetry/promql-server.ts';
import { versionOf } from './peer-programs.ts';

const PORT = 25_533;

/** Prometheus, with the programs that collect for it. */
export interface Monitoring {
  prometheus: Prometheus;
  pids: number[];
  /** Updates the extra metrics page that Prometheus scrapes in addition to the collectors' pages. */
  refresh: () => Promise<void>;
  close(): Promise<void>;
}

/** The scrape interval, the same as the node's own. */
export const SCRAPE_MS = 30_000;

interface Collector {
  name: string;
  program: string;
  versionArgs?: string[];
  /** Returns the collector's arguments. `logs` is the folder where the node keeps its containers' output. */
  args: (node: { kubeconfig: string; logs: string; directory: string }) => string[];
  /** The port of the metrics page that Prometheus scrapes. */
  port?: number;
  /** The series that the collector's metrics page is expected to contain. */
  series?: string;
}

const KNOWN: Collector[] = [
  {
    name: 'node-exporter',
    program: 'prometheus-node-exporter',
    port: PORT,
    series: 'node_',
    args: () => [`--web.listen-address=127.0.0.1:${PORT}`],
  },
  {
    // Install this collector with `go install k8s.io/kube-state-metrics/v2@latest`.
    name: 'kube-state-metrics',
    program: 'kube-state-metrics',
    versionArgs: ['version'],
    port: PORT + 1,
    series: 'kube_',
    args: ({ kubeconfig }) => [
      ...[`--kubeconfig=${kubeconfig}`, '--host=127.0.0.1', `--port=${PORT + 1}`],
      ...['--telemetry-host=127.0.0.1', `--telemetry-port=${PORT + 2}`],
    ],
  },
  {
    // rsyslog is the only log collector in Debian that follows files.
    name: 'rsyslog',
    program: 'rsyslogd',
    versionArgs: ['-v'],
    args({ logs, directory }) {
      const config = join(directory, 'rsyslog.conf');
      writeFileSync(
        config,
        `global(workDirectory="${directory}")
module(load="imfile")
input(type="imfile" File="${logs}/containers/*.log" Tag="pod")
action(type="omfile" file="${join(directory, 'collected.log')}")
`,
      );
      return ['-n', '-i', join(directory, 'rsyslog.pid'), '-f', config];
    },
  },
];
const COLLECTORS = KNOWN.filter(({ program }) => onPath(program) !== undefined);

export function describeMonitoring(): string {
  if (!hasPrometheus()) return 'Prometheus is not installed (Debian: prometheus)';
  const collectors = COLLECTORS.map(({ name, program, versionArgs }) => `${name} ${versionOf(program, versionArgs)}`);
  return [`Prometheus ${versionOf('prometheus')}`, ...collectors].join(' + ');
}

/**
 * Starts the collectors and a Prometheus that scrapes them. The metrics of cAdvisor, and of each collector that is not
 * installed, come from a page with the node's own latest samples, so producing them costs these programs nothing.
 */
export async function startMonitoring(
  node: { kubeconfig: string; logs: string; directory: string },
  get: (path: string) => Promise<string>,
): Promise<Monitoring> {
  const made = COLLECTORS.flatMap(({ series = [] }) => series);
  const match = `{__name__=~".+"${made.map((prefix) => `,__name__!~"${prefix}.*"`).join('')}}`;
  const page = `/prometheus/federate?${new URLSearchParams({ 'match[]': match }).toString()}`;
  let text = '';
  const server = createServer((_request, response) => {
    response.setHeader('content-type', 'text/plain; version=0.0.4');
    response.end(text);
  });
  // Strips the timestamps, which would be too old for the next scrape.
  const refresh = async (): Promise<void> => void (text = (await get(page)).replaceAll(/^([^#].*) \d+$/gm, '$1'));
  const children: ChildProcess[] = [];
  let prometheus: Prometheus | undefined;
  const close = async (): Promise<void> => {
    for (const child of children) child.kill('SIGKILL');
    server.close();
    await prometheus?.close();
  };
  try {
    for (const { program, args } of COLLECTORS) {
      const child = spawn(program, args(node), { stdio: 'ignore' });
      child.on('error', () => undefined); // A failed start leaves the child without a pid, which is reported below.
      children.push(child);
    }
    await refresh();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    prometheus = await startPrometheus('# EOF\n', ['--web.enable-lifecycle']);
    const ports = [(server.address() as AddressInfo).port, ...COLLECTORS.flatMap(({ port = [] }) => port)];
    const jobs = ports.map((port) => ({
      job_name: String(port),
      honor_labels: true,
      static_configs: [{ targets: [`127.0.0.1:${port}`] }],
    }));
    const config = { global: { scrape_interval: `${SCRAPE_MS / 1000}s` }, scrape_configs: jobs };
    writeFileSync(join(prometheus.directory, 'config.yaml'), JSON.stringify(config));
    await prometheus.post('/-/reload', Buffer.alloc(0));
    const pids = [prometheus.process, ...children].map(({ pid = 0 }) => pid);
    return { prometheus, pids, refresh, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * Fails unless Prometheus has scraped the expected series, because without them the programs would cost almost nothing.
 */
export async function requireSeries({ prometheus }: Monitoring): Promise<void> {
  const { data } = await prometheus.query('query', { query: 'scrape_samples_scraped > 100' });
  const found = (data?.result as unknown[] | undefined)?.length ?? 0;
  const wanted = 1 + COLLECTORS.filter(({ port }) => port !== undefined).length;
  if (found !== wanted) throw new Error(`Prometheus got the series of ${found} pages, not of ${wanted}`);
}
