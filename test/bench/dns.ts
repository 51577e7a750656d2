/**
 * `npm run bench -- dns` uses dnsperf to query Service names from a node and from dnsmasq with the same names, in a
 * separate network namespace. A sixth of the names do not exist, as happens with search lists, and a twelfth are names
 * of ports. It prints results and asserts nothing.
 */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createLab, eventually, type Lab } from '#test/support/lab.ts';
import { cpuSeconds, row, titles } from './load.ts';

const SERVICES = 200;
const OTHER_PORT = 5353;
const OUTSTANDING = 200;

const nameOf = (i: number): string => `web-${i}.default.svc.cluster.local`;

function questions(): string {
  const kinds = (i: number): string => {
    if (i % 12 === 0) return `_http._tcp.${nameOf(i)} SRV`;
    return i % 6 === 1 ? `web-${i}.default.default.svc.cluster.local A` : `${nameOf(i)} A`;
  };
  return Array.from({ length: SERVICES }, (_, i) => kinds(i)).join('\n');
}

const manifests = Array.from(
  { length: SERVICES },
  (_, i) =>
    `apiVersion: v1\nkind: Service\nmetadata: { name: web-${i} }\nspec: { ports: [{ name: http, port: 80 }], selector: { app: web-${i} } }\n`,
).join('---\n');

async function measure(
  lab: Lab,
  where: { host: string; port: number; file: string; seconds: number },
): Promise<number[]> {
  const { host, port, file, seconds } = where;
  const args = [
    '-s',
    host,
    '-p',
    String(port),
    '-d',
    file,
    '-l',
    String(seconds),
    '-c',
    '4',
    '-q',
    String(OUTSTANDING),
  ];
  const { stdout, stderr, code } = await lab.exec('dnsperf', ...args);
  if (code !== 0) throw new Error(`dnsperf (Debian: dnsperf) failed: ${stderr}`);
  const number = (pattern: RegExp): number => Number(pattern.exec(stdout)?.[1] ?? NaN);
  return [
    number(/Queries per second:\s+([\d.]+)/),
    number(/Average Latency \(s\):\s+([\d.]+)/) * 1000,
    number(/Queries lost:\s+(\d+)/),
  ];
}

function costOf([perSecond = 0]: number[], seconds: number, cpu: number): number[] {
  const each = cpu / (perSecond * seconds);
  return [each * 1e6, Math.round(1 / each)];
}

export async function dnsBench({ quick }: { quick: boolean }): Promise<void> {
  const lab = await createLab({ runtime: 'process', nodes: 1, telemetry: true });
  const seconds = quick ? 3 : 10;
  try {
    const up = await lab.up();
    if (up.code !== 0) throw new Error(up.stderr);
    await lab.apply(manifests);
    const file = join(lab.data, 'questions');
    writeFileSync(file, `${questions()}\n`);
    const dns = await lab.kubectl('get', 'svc', '-n', 'kube-system', 'kube-dns', '-o', 'jsonpath={.spec.clusterIP}');
    const pid = (JSON.parse(readFileSync(join(lab.data, 'n1.pid'), 'utf8')) as { pid: number }).pid;
    await eventually('the node answers', 20_000, async () => {
      const [perSecond = 0] = await measure(lab, { host: dns.stdout, port: 53, file, seconds: 1 });
      return perSecond > 0;
    });
    // The load generator uses most of one core, so on a machine with few cores the last column is more meaningful than
    // the first.
    titles(['Server', 'Questions/s', 'Mean ms', 'Lost', 'CPU µs a question', 'Questions/s of one core']);
    for (let round = 0; round < (quick ? 1 : 3); round += 1) {
      const before = cpuSeconds(pid);
      const ours = await measure(lab, { host: dns.stdout, port: 53, file, seconds });
      row(['Kontiki', ...ours, ...costOf(ours, seconds, cpuSeconds(pid) - before)]);
      const other = startDnsmasq(lab);
      await sleep(500);
      const theirBefore = cpuSeconds(other.pid ?? 0);
      const theirs = await measure(lab, { host: '127.0.0.1', port: OTHER_PORT, file, seconds }).catch(() => undefined);
      if (theirs) row(['dnsmasq', ...theirs, ...costOf(theirs, seconds, cpuSeconds(other.pid ?? 0) - theirBefore)]);
      else console.log('dnsmasq is not installed (Debian: dnsmasq-base)');
      other.kill('SIGKILL');
    }
  } finally {
    await lab.close();
  }
}

function startDnsmasq(lab: Lab): ReturnType<typeof spawn> {
  const records = Array.from({ length: SERVICES }, (_, i) => [
    `--host-record=${nameOf(i)},10.0.${Math.floor(i / 250)}.${(i % 250) + 1}`,
    `--srv-host=_http._tcp.${nameOf(i)},${nameOf(i)},80`,
  ]).flat();
  const plain = [
    '--keep-in-foreground',
    '--no-resolv',
    '--no-hosts',
    '--conf-file=/dev/null',
    '--user=root',
    '--pid-file=',
  ];
  const where = ['--listen-address=127.0.0.1', '--bind-interfaces', `--port=${OTHER_PORT}`, '--local=/cluster.local/'];
  const server = spawn('nsenter', [`--net=/run/netns/${lab.id}`, 'dnsmasq', ...plain, ...where, ...records], {
    stdio: 'ignore',
  });
  server.on('error', () => undefined); // A failure to start shows up in the measurement.
  return server;
}
