/**
 * `npm run bench -- start` measures the time from the start of `kontiki run` until its cluster answers, and until a first
 * custom resource is stored. That cluster has all controllers and a fake node. The peer is what envtest starts: etcd
 * without fsync, and kube-apiserver, whose health is polled every 100 ms. Both get the same requests. A start cannot be
 * cut into turns, so Kontiki starts twice in each round, as a control.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'yaml';
import { findRandomFreeBasePort } from '#src/local/preflight.ts';
import { connect } from '#test/kubernetes/connection.ts';
import { startControlPlane } from '#test/kubernetes/control-plane.ts';
import { type ComparisonOptions, type Contender, CONTROL, runComparison } from './comparison.ts';
import { benchmarkPrograms, describeKubernetes } from './peer-programs.ts';
import { cpuOf, familyOf, memoryOf } from './processes.ts';
import type { Note } from './rounds.ts';
import { inScratch, type Scratch } from './scratch.ts';

const DEFINITION: unknown = parse(readFileSync(new URL('../operators/crds/website.yaml', import.meta.url), 'utf8'));
const WEBSITE = {
  apiVersion: 'example.com/v1',
  kind: 'Website',
  metadata: { name: 'first' },
  spec: { image: 'nginx' },
};
const RETRY_MS = 10;
const ANSWER_MS_MAX = 120_000;
/** The wait before memory is measured. Kontiki's controllers start after its API, and their cost must be included. */
const SETTLE_MS = 1000;
const ANSWER_CPU = { title: 'until the API answers: processor time, s' };
const ANSWER = { title: 'until the API answers, s', cpuTitle: ANSWER_CPU.title };
const STORED = { title: 'until a custom resource is stored, s' };
const MEMORY = { title: 'memory, MB' };

export async function startBench(options: ComparisonOptions): Promise<void> {
  const peer = describeKubernetes();
  await runComparison(
    {
      name: 'start',
      others: [{ role: 'peer', name: 'Kubernetes' }, CONTROL],
      load: {},
      isFullLoad: !options.quick,
      rows: [ANSWER, ANSWER_CPU, STORED, MEMORY].map((row) => ({ ...row, peer, better: 'lower' })),
      async measure(rounds, sides) {
        // A first start warms the file cache and the compile cache.
        for (const side of sides) if (!options.quick && side !== CONTROL) await measureStart(side, () => undefined);
        await rounds.alternate(sides, measureStart);
      },
    },
    options,
  );
}

function measureStart(side: Contender, note: Note): Promise<void> {
  const beganMs = performance.now();
  return inScratch({
    async start(scratch) {
      const api = connect(await ('checkout' in side ? startRun(scratch, side.checkout) : startApiServer(scratch)));
      scratch.defer(() => api.close());
      return api;
    },
    async use(api) {
      async function secondsUntil(code: number, ...request: Parameters<typeof api.send>): Promise<number> {
        while ((await api.send(...request)).code !== code) {
          if (performance.now() - beganMs > ANSWER_MS_MAX)
            throw new Error(`${request[1]} has not answered ${code} after ${ANSWER_MS_MAX / 1000} s`);
          await sleep(RETRY_MS);
        }
        return (performance.now() - beganMs) / 1000;
      }
      note(ANSWER, await secondsUntil(200, 'GET', '/api/v1/namespaces'));
      note(ANSWER_CPU, cpuOf(startedProcesses()));
      await api.send('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', DEFINITION);
      note(STORED, await secondsUntil(201, 'POST', '/apis/example.com/v1/namespaces/default/websites', WEBSITE));
      await sleep(SETTLE_MS);
      note(MEMORY, memoryOf(startedProcesses()));
    },
    useMsMax: ANSWER_MS_MAX,
  });
}

/** Returns the children and grandchildren of this process. */
const startedProcesses = (): number[] => familyOf(familyOf([process.pid]).slice(1));

/** Returns the path of the kubeconfig. The command prints it, and keeps the cluster until its input ends. */
async function startRun({ defer }: Scratch, checkout: string): Promise<string> {
  const args = [join(checkout, 'src/kontiki.js'), 'run', '--', 'sh', '-c', 'echo "$KUBECONFIG"; exec cat'];
  const child = spawn(process.execPath, args, {
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
    timeout: 2 * ANSWER_MS_MAX,
  });
  const exited = once(child, 'exit');
  defer(() => {
    child.stdin.end();
    return exited;
  });
  for await (const line of createInterface(child.stdout)) return line;
  throw new Error('kontiki run exited without running its command');
}

/** Returns the path of the kubeconfig. */
async function startApiServer({ directory, defer }: Scratch): Promise<string> {
  const port = await findRandomFreeBasePort((first) => [0, 1, 2].map((above) => ({ port: first + above })));
  const plane = await startControlPlane(benchmarkPrograms(), directory, port, { isApiOnly: true, isLikeEnvtest: true });
  defer(() => plane.stop());
  return plane.kubeconfig;
}
