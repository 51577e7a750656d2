/**
 * Tests a server whose API is served by a worker child process. kubectl sees no difference, even when that process
 * dies. The server forms a separate cluster in the network of the shared test cluster.
 */
import type { ExecutionContext } from 'ava';
import { mkdirSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { background, eventually, kubectlPath, MAIN, type Lab } from '#test/support/lab.ts';

const PORT = 21_940;
const POLICY = `
apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{ level: Metadata, resources: [{ group: '', resources: [configmaps] }] }]
`;
const POD = `
apiVersion: v1
kind: Pod
metadata: { name: inside }
spec: { terminationGracePeriodSeconds: 0, containers: [{ name: demo, image: kontiki/demo }] }
`;

export async function workers(t: ExecutionContext, lab: Lab): Promise<void> {
  const data = join(lab.data, 'workers');
  mkdirSync(data, { recursive: true });
  const config = join(data, 'w.yaml');
  const policyFile = join(data, 'audit-policy.yaml');
  writeFileSync(policyFile, POLICY);
  const api = { host: '127.0.0.1', port: PORT, workers: 1 };
  const settings = {
    name: 'w',
    api,
    peer: { port: PORT + 1 },
    runtime: 'process',
    telemetry: false,
    audit: { policyFile },
  };
  writeFileSync(config, JSON.stringify(settings));
  const server = background(lab, process.execPath, MAIN, 'server', '--data', data, '--config', config);
  const kubeconfig = ['--kubeconfig', join(data, 'kubeconfig')];
  const kubectl = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await lab.kubectl(...kubeconfig, ...args);
    t.is(code, 0, `kubectl ${args.join(' ')}: ${stderr}\n${server.output()}`);
    return stdout;
  };
  const watch = () => background(lab, kubectlPath ?? '', ...kubeconfig, 'get', 'configmaps', '--watch', '-o', 'name');
  /** Returns the pid of the `nth` worker to accept connections. */
  const worker = async (nth: number): Promise<number | undefined> => {
    await eventually('a worker takes connections', 60_000, () =>
      Promise.resolve(server.output().split('an API worker is ready').length > nth),
    );
    return processIn(join(data, 'api-worker'));
  };
  try {
    const first = await worker(1);
    await eventually('the API answers', 60_000, async () => {
      return (await lab.kubectl(...kubeconfig, 'get', 'serviceaccount', 'default')).code === 0;
    });
    const seen = watch();
    await eventually('the watch has begun', 30_000, () => Promise.resolve(seen.output().includes('kube-root-ca.crt')));
    for (const name of ['two', 'three']) {
      await kubectl('create', 'configmap', name);
      t.is(await kubectl('get', 'configmap', name, '-o', 'name'), `configmap/${name}\n`, 'who writes reads it at once');
    }
    await eventually('the watch tells', 30_000, () => Promise.resolve(seen.output().includes('configmap/three')));

    t.is((await lab.execWith(POD, kubectlPath ?? '', ...kubeconfig, 'apply', '-f', '-')).code, 0);
    await kubectl('wait', '--for=condition=Ready', 'pod/inside', '--timeout=60s');
    t.is(await kubectl('exec', 'inside', '--', 'echo', 'passed on'), 'passed on\n');
    await kubectl('create', 'secret', 'generic', 'sealed', '--from-literal=word=kontiki');
    t.is(await kubectl('get', 'secret', 'sealed', '-o', 'jsonpath={.data.word}'), 'a29udGlraQ==');
    t.regex((await lab.kubectl(...kubeconfig, 'get', 'pods', '--as', 'bob')).stderr, /User "bob" cannot list/);
    await eventually('the audit log has what the worker answered', 30_000, () => {
      const log = readFileSync(join(data, 'audit/audit.log'), 'utf8');
      return Promise.resolve(log.includes('"verb":"get"') && log.includes('"verb":"create"'));
    });
    const counted = (await kubectl('get', '--raw', '/metrics'))
      .split('\n')
      .filter((line) => line.includes('="configmaps"'));
    t.true(
      counted.some((line) => line.startsWith('apiserver_request_total{verb="GET"')),
      counted.join('\n'),
    );

    process.kill(first ?? 0, 'SIGKILL');
    t.is(await kubectl('get', 'configmap', 'three', '-o', 'name'), 'configmap/three\n', 'the server answers by itself');
    // The watch ends only if it was served by the killed worker.
    await seen.exited;
    t.not(await worker(2), first);
    const again = watch();
    await kubectl('create', 'configmap', 'four');
    await eventually('another watch tells', 30_000, () => Promise.resolve(again.output().includes('configmap/four')));
    await again.end('SIGTERM');
  } finally {
    // Without `down`, the server's Pod would keep running.
    await lab.tool('down', '--data', data);
  }
}

/** Returns the pid of the process that runs in this folder. */
function processIn(folder: string): number | undefined {
  return readdirSync('/proc')
    .map(Number)
    .find((pid) => {
      try {
        return pid > 0 && readlinkSync(`/proc/${pid}/cwd`) === folder;
      } catch {
        return false; // The process has exited in the meantime.
      }
    });
}
