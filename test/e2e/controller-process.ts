/**
 * Tests a server whose controllers run in a child process. kubectl sees no difference, even when that process dies. The
 * server forms a separate cluster in the network of the shared test cluster.
 */
import type { ExecutionContext } from 'ava';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SchedulerPolicyReport } from '#actors/scheduler/scheduler.ts';
import { familyOf } from '#test/bench/processes.ts';
import { background, eventually, MAIN, type Lab } from '#test/support/lab.ts';

const PORT = 21_950;
const POLICY = join(import.meta.dirname, '../../cluster-config/examples/cheap-and-quiet.ts');

export async function controllerProcess(t: ExecutionContext, lab: Lab): Promise<void> {
  const data = join(lab.data, 'controller-process');
  mkdirSync(data, { recursive: true });
  const config = join(data, 'c.yaml');
  const settings = {
    name: 'c',
    api: { host: '127.0.0.1', port: PORT },
    peer: { port: PORT + 1 },
    runtime: 'process',
    telemetry: false,
    controllers: { process: 'always' },
    scheduler: { shadow: POLICY },
  };
  writeFileSync(config, JSON.stringify(settings));
  const server = background(lab, process.execPath, MAIN, 'server', '--data', data, '--config', config);
  const kubectl = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await lab.kubectl('--kubeconfig', join(data, 'kubeconfig'), ...args);
    t.is(code, 0, `kubectl ${args.join(' ')}: ${stderr}\n${server.output()}`);
    return stdout;
  };
  const logged = (line: string): Promise<boolean> =>
    eventually(`the log has '${line}'`, 120_000, () =>
      server.output().includes(line) ? Promise.resolve(true) : Promise.reject(new Error(server.output())),
    );
  const get = async <T>(path: string): Promise<T> => JSON.parse(await kubectl('get', '--raw', path)) as T;
  try {
    await logged('moving the controllers to a separate process');
    const shadow = async () => (await get<{ policies: SchedulerPolicyReport[] }>('/cluster/v1/scheduling')).policies[0];
    await eventually('the policy is loaded', 30_000, async () => (await shadow())?.state === 'ready');
    await kubectl('wait', '--for=condition=Ready', 'node/c', '--timeout=60s');
    await kubectl('create', 'deployment', 'web', '--image=kontiki/demo', '--replicas=2');
    await kubectl('rollout', 'status', 'deployment/web', '--timeout=120s');
    await eventually('the policy has decided, too', 10_000, async () => ((await shadow())?.comparison?.same ?? 0) > 0);

    const { pid } = await get<{ pid: number }>('/cluster/v1/status');
    process.kill(controllerProcessOf(pid), 'SIGKILL');
    await logged('moving the controllers back into the server process');
    await kubectl('scale', 'deployment/web', '--replicas=3');
    await kubectl('rollout', 'status', 'deployment/web', '--timeout=120s');
    const { problems } = await get<{ problems: { part: string; cause: string }[] }>('/cluster/v1/status');
    t.regex(problems.find(({ part }) => part === 'controller-process')?.cause ?? '', /SIGKILL/);
  } finally {
    // Without `down`, the server's Pods would keep running.
    await lab.tool('down', '--data', data);
  }
}

function controllerProcessOf(server: number): number {
  const found = familyOf([server]).find((pid) => commandOf(pid).endsWith('controller-process\0'));
  if (found === undefined) throw new Error(`no child of ${server} is a controller process`);
  return found;
}

function commandOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return ''; // The process has exited in the meantime.
  }
}
