/**
 * Checks that each node stores metrics and any node answers queries for all, that a user sees only their namespace's
 * metrics, that a team's Prometheus can scrape the cluster with the files of docs/metrics.md, and that an alert reaches
 * a webhook.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { hasPrometheus } from '#test/telemetry/promql-server.ts';
import { background, eventually, PROJECT, type Lab, type Output } from '#test/support/lab.ts';
import { make, read } from './reads.ts';

const PAGE = readFileSync(join(PROJECT, 'docs/metrics.md'), 'utf8');
const HOOK_PORT = 18_131;
const PROMETHEUS_PORT = 18_132;
/** A program that serves metrics on the given port. */
const PROGRAM = `
require('node:http')
  .createServer((request, response) => response.end('# TYPE jobs_total counter\\njobs_total{kind="a"} 7\\n'))
  .listen(18133, process.env.POD_IP);
`;
const POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'measured', annotations: { 'prometheus.io/scrape': 'true', 'prometheus.io/port': '18133' } },
  spec: {
    terminationGracePeriodSeconds: 1,
    containers: [
      {
        name: 'measured',
        image: 'host',
        command: [process.execPath, '-e', PROGRAM],
        env: [{ name: 'POD_IP', valueFrom: { fieldRef: { fieldPath: 'status.podIP' } } }],
      },
    ],
  },
};
/** A webhook receiver that prints what it receives. */
const HOOK = `
require('node:http')
  .createServer((request, response) => {
    request.on('data', (chunk) => process.stdout.write(chunk));
    request.on('end', () => response.end());
  })
  .listen(${HOOK_PORT}, '127.0.0.1');
`;
const SETTINGS = `
externalLabels: { cluster: lab }
remoteWrite: [{ url: 'http://127.0.0.1:${PROMETHEUS_PORT}/api/v1/write', keep: jobs_total }]
alerts: [{ webhook: 'http://127.0.0.1:${HOOK_PORT}/', match: { alertname: Always } }]
rules: [{ name: test, interval: 5s, rules: [{ alert: Always, expr: vector(1) }] }]
`;

interface Found {
  data: { result: { metric: Record<string, string>; value: [number, string] }[] };
}

/** Returns the YAML block of docs/metrics.md whose first line is a comment with this file name. */
function fileOf(name: string): string {
  const found = PAGE.split('\n```').find((block) => block.startsWith(`yaml\n# ${name}\n`));
  if (found === undefined) throw new Error(`docs/metrics.md has no ${name}`);
  return found.slice('yaml\n'.length);
}

async function query(lab: Lab, node: string, expression: string): Promise<Found['data']['result']> {
  const path = `/prometheus/api/v1/query?query=${encodeURIComponent(expression)}`;
  return (JSON.parse(await read(lab, path, { node })) as Found).data.result;
}

/** Patches only the given keys of the telemetry ConfigMap, because other scenarios also have keys in it. */
export async function setTelemetry(lab: Lab, data: Record<string, string | null>): Promise<Output> {
  const where = ['configmap', 'telemetry', '--namespace=kube-system'];
  await lab.kubectl('create', ...where);
  return await lab.kubectl('patch', ...where, '--type=merge', `-p=${JSON.stringify({ data })}`);
}

export async function metrics(t: ExecutionContext, lab: Lab): Promise<void> {
  await make(lab, JSON.stringify(POD));
  const settings = await setTelemetry(lab, { 'telemetry.yaml': SETTINGS });
  t.is(settings.code, 0, settings.stderr);
  const hook = background(lab, process.execPath, '-e', HOOK);
  try {
    for (const node of ['n1', 'n2', 'n3']) {
      const machines = await eventually(`${node} tells of three machines`, 60_000, async () => {
        const found = await query(lab, node, 'node_memory_MemTotal_bytes{job="node-exporter"}');
        return found.length === 3 && found;
      });
      const names = new Set(machines.map(({ metric }) => metric['instance']));
      t.true(['n1', 'n2', 'n3'].every((name) => names.has(name)));
    }
    await eventually('the page of the Pod is stored', 90_000, async () => {
      const [found] = await query(lab, 'n1', 'jobs_total{job="default/measured",pod="measured"}');
      return found?.value[1] === '7';
    });
    await eventually('the containers of the Pod are measured', 60_000, async () => {
      const found = await query(lab, 'n2', 'container_memory_working_set_bytes{pod="measured",container="measured"}');
      return found.length === 1;
    });
    await ofOneNamespace(t, lab);
    await eventually('the webhook is told of the alert', 60_000, async () => {
      return await Promise.resolve(hook.output().includes('"alertname":"Always"'));
    });
    t.regex((await lab.kontiki('status')).stdout, /^ALERT Always/m);
    if (hasPrometheus()) await scrapedByPrometheus(t, lab);
  } finally {
    hook.stop();
    await setTelemetry(lab, { 'telemetry.yaml': null });
    await lab.kubectl('delete', 'pod', 'measured', '--wait=false');
  }
}

async function ofOneNamespace(t: ExecutionContext, lab: Lab): Promise<void> {
  await lab.kubectl('create', 'rolebinding', 'viewer', '--clusterrole=view', '--user=eve');
  const ask = async (path: string): Promise<string> => {
    const { stdout, stderr } = await lab.kubectl('get', '--raw', `/prometheus/${path}`, '--as=eve');
    return stdout + stderr;
  };
  const all = encodeURIComponent('count by (namespace) ({__name__=~".+"})');
  t.regex(await ask(`api/v1/query?query=${all}`), /cannot get path/);
  t.regex(await ask(`namespaces/kube-system/api/v1/query?query=${all}`), /pods.metrics.k8s.io is forbidden/);
  const { data } = JSON.parse(await ask(`namespaces/default/api/v1/query?query=${all}`)) as Found;
  t.deepEqual(
    data.result.map(({ metric }) => metric),
    [{ namespace: 'default' }],
  );
}

async function scrapedByPrometheus(t: ExecutionContext, lab: Lab): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-prometheus-'));
  await make(lab, readFileSync(join(PROJECT, 'cluster-config/examples/metrics-reader.yaml'), 'utf8'));
  const read = async (key: string): Promise<string> => {
    const path = `jsonpath={.data.${key}}`;
    const { stdout } = await lab.kubectl('-n', 'kube-system', 'get', 'secret', 'metrics-reader', '-o', path);
    return Buffer.from(stdout, 'base64').toString();
  };
  const token = await eventually('the account has a token', 30_000, async () => (await read('token')) || undefined);
  writeFileSync(join(directory, 'token'), token);
  writeFileSync(join(directory, 'ca.crt'), await read(String.raw`ca\.crt`));
  // Query with a form body, as Grafana does.
  const secure = ['--cacert', join(directory, 'ca.crt'), '-H', `Authorization: Bearer ${token}`];
  const form = ['-d', 'query=1+%2B+1', '-d', 'time=4', `https://127.0.0.1:${lab.port}/prometheus/api/v1/query`];
  t.regex((await lab.exec('curl', '-s', '-m', '10', ...secure, ...form)).stdout, /"result":\[4,"2"\]/);
  const file = fileOf('prometheus.yml').replace('127.0.0.1:6443', `127.0.0.1:${lab.port}`).replace('30s', '2s');
  writeFileSync(join(directory, 'prometheus.yml'), file);
  const prometheus = background(
    lab,
    'prometheus',
    `--config.file=${join(directory, 'prometheus.yml')}`,
    `--storage.tsdb.path=${join(directory, 'data')}`,
    `--web.listen-address=127.0.0.1:${PROMETHEUS_PORT}`,
    '--web.enable-remote-write-receiver',
  );
  try {
    const url = `http://127.0.0.1:${PROMETHEUS_PORT}/api/v1/query?query=`;
    await eventually('Prometheus has the metrics of the Pod', 60_000, async () => {
      const { stdout } = await lab.exec('curl', '-s', '-m', '5', `${url}jobs_total`);
      if (stdout.includes('"job":"default/measured"') && stdout.includes('"7"')) return true;
      throw new Error(stdout + prometheus.output().slice(-500));
    });
    await eventually('Prometheus got what waited for it while it was off', 90_000, async () => {
      const { stdout } = await lab.exec('curl', '-s', '-m', '5', `${url}jobs_total%7Bcluster="lab"%7D`);
      if (stdout.includes('"cluster":"lab"')) return true;
      throw new Error(stdout + prometheus.output().slice(-500));
    });
  } finally {
    await prometheus.end('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  }
}
