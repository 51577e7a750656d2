/**
 * `npm run bench -- proxy` measures GETs of a small page through `pods/NAME/proxy` on a Docker node, which dials the
 * Pod's server inside its network namespace. The CPU time includes the node and all its child processes. It prints
 * results and asserts nothing.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { credentialsOf } from './credentials.ts';
import { closedLoop, row, titles } from './load.ts';

const PORT = 27_443;
const CLIENTS = [1, 10];
const PAGE_PORT = 8080;
const project = fileURLToPath(new URL('../../', import.meta.url));
const run = promisify(execFile);

export async function proxyBench({ quick }: { quick: boolean }): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-proxy-'));
  const data = join(directory, 'data');
  const kubeconfig = join(data, 'kubeconfig');
  const kontiki = async (...args: string[]): Promise<unknown> =>
    await run(process.execPath, ['src/main.ts', ...args, '--data', data], { cwd: project });
  const kubectl = async (...args: string[]): Promise<unknown> =>
    await run('kubectl', args, { env: { ...process.env, KUBECONFIG: kubeconfig } });
  try {
    await kontiki('up', '--detach', '--nodes', '1', '--runtime', 'docker', '--port', String(PORT));
    await kubectl('run', 'web', '--image=kontiki/demo');
    await kubectl('wait', '--for=condition=Ready', 'pod/web', '--timeout=120s');
    const get = pageOf(kubeconfig);
    await closedLoop(4, 1000, get);
    titles(['Clients', 'Requests/s', 'p50 / p99 ms', 'CPU ms a request', 'Failed']);
    for (const clients of CLIENTS) {
      const before = treeCpuSeconds(nodePid(data));
      const { done, perSecond, p50Ms, p99Ms, failed } = await closedLoop(clients, quick ? 3000 : 10_000, get);
      const cpuMs = ((treeCpuSeconds(nodePid(data)) - before) * 1000) / done;
      row([String(clients), perSecond, `${p50Ms.toFixed(1)} / ${p99Ms.toFixed(0)}`, cpuMs, String(failed)]);
    }
  } finally {
    await kontiki('down').catch(() => undefined); // The node may never have started.
    rmSync(directory, { recursive: true, force: true });
  }
}

function pageOf(kubeconfig: string): () => Promise<void> {
  const agent = new Agent({ keepAlive: true, ...credentialsOf(kubeconfig) });
  const path = `/api/v1/namespaces/default/pods/web:${PAGE_PORT}/proxy/`;
  return () =>
    new Promise((resolve, reject) => {
      const sent = request({ host: '127.0.0.1', port: PORT, path, agent }, (response) => {
        response.resume();
        response.once('end', () => (response.statusCode === 200 ? resolve() : reject(new Error('refused'))));
        response.once('error', reject);
      });
      sent.once('error', reject);
      sent.end();
    });
}

const nodePid = (data: string): number =>
  (JSON.parse(readFileSync(join(data, 'n1.pid'), 'utf8')) as { pid: number }).pid;

/** Returns the CPU seconds of a process and of its running and exited children. */
function treeCpuSeconds(pid: number): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const own = fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / 100;
    const children = readdirSync(`/proc/${pid}/task`).flatMap((task) =>
      readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').split(' ').filter(Boolean).map(Number),
    );
    return children.reduce((sum, child) => sum + treeCpuSeconds(child), own);
  } catch {
    return 0; // The process has exited meanwhile, so its time now counts towards its parent.
  }
}
