/**
 * Tests the store's quota on real servers with 512 MB of memory each. They run in containers, so the kernel kills a
 * server that uses more.
 */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { parse } from 'yaml';
import type { Pod } from '#src/api/objects/pod.ts';
import { clusterFileLayoutOf, readLocalTopology } from '#src/local/layout.ts';
import { GLIBC_MALLOC_SETTINGS, SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { connectDockerEngine } from '#src/drivers/docker/docker.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { credentialsOf } from '#test/bench/credentials.ts';
import { type ApiCaller, apiCaller, type Called } from '#test/support/api-caller.ts';
import { hasEngine } from '#test/support/engine.ts';
import { helmRelease } from '#test/support/helm-release.ts';
import { makeImage } from '#test/support/images.ts';
import { createLab, eventually, isRoot, type Lab, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const EARLIER = '98305fa8';
const IMAGE = 'kontiki-test/server:1';
const DEADLINE_MS = 60_000;
const SECRETS = '/api/v1/namespaces/tenant/secrets';
const PODS = '/api/v1/namespaces/default/pods';
const run = promisify(execFile);
const docker = async (...args: string[]): Promise<string> => (await run('docker', args)).stdout.trim();

/** The three servers of a local cluster, restarted in containers limited to 512 MB each. */
class SmallServers {
  readonly lab: Lab;
  readonly names: string[];
  readonly apis: ApiCaller[];
  readonly api: ApiCaller;

  constructor(lab: Lab) {
    const layout = clusterFileLayoutOf(lab.data);
    const { nodes } = readLocalTopology(layout);
    const { ca, cert, key } = credentialsOf(layout.kubeconfig);
    this.lab = lab;
    this.names = nodes.map(({ name }) => name);
    this.apis = nodes.map(({ apiPort }) => apiCaller({ port: apiPort, ca, as: { cert, key } }));
    this.api = this.apis[0]!;
  }

  get containers(): string[] {
    return this.names.map((name) => `${this.lab.id}-${name}`);
  }

  async start(): Promise<void> {
    await makeImage(connectDockerEngine(), IMAGE, {});
    const layout = clusterFileLayoutOf(this.lab.data);
    const folder = dirname(this.lab.data);
    for (const [at, name] of this.names.entries()) {
      const { hostShare: _shared, ...settings } = parse(readFileSync(layout.settings(name), 'utf8')) as {
        hostShare: object;
      };
      writeFileSync(layout.settings(name), JSON.stringify(settings));
      await docker(
        ...['run', '--detach', '--name', this.containers[at]!, '--network=host', '--memory=512m', '--memory-swap=512m'],
        ...['--user=0', `--volume=${PROJECT}:${PROJECT}:ro`, `--volume=${folder}:${folder}`],
        ...Object.entries(GLIBC_MALLOC_SETTINGS).map(([variable, value]) => `--env=${variable}=${value}`),
        ...[`--entrypoint=${process.execPath}`, IMAGE, ...SERVER_V8_FLAGS, MAIN, 'server'],
        ...['--config', layout.settings(name), '--data', layout.data(name)],
      );
    }
    await this.untilServing();
  }

  async untilServing(): Promise<void> {
    for (const api of this.apis)
      await eventually('a server answers', DEADLINE_MS, () => api.must<object>('GET', '/api/v1/namespaces/default'));
  }

  async storeProblem(): Promise<string | undefined> {
    const all = await Promise.all(this.apis.map((api) => api.must<KontikiNodeStatus>('GET', '/cluster/v1/status')));
    return all.flatMap(({ problems = [] }) => problems).find(({ part }) => part === 'store')?.cause;
  }

  async assertNoneEnded(t: ExecutionContext): Promise<void> {
    const states = await docker('inspect', '--format={{.State.Status}} {{.State.OOMKilled}}', ...this.containers);
    t.deepEqual(states.split('\n'), ['running false', 'running false', 'running false']);
    for (const pid of (await docker('inspect', '--format={{.State.Pid}}', ...this.containers)).split('\n'))
      t.log(/VmHWM.*/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[0]);
  }

  async close(): Promise<void> {
    for (const api of this.apis) api.close();
    await docker('rm', '--force', ...this.containers);
  }
}

/**
 * Runs a test on small servers. `main` returns the program that creates the cluster. The cluster has the namespace
 * `tenant` and a Deployment of three Pods, which stay pending.
 */
async function onServers(
  main: (lab: Lab) => string,
  play: (servers: SmallServers, down: () => Promise<unknown>) => Promise<void>,
): Promise<void> {
  const lab = await createLab({ runtime: 'process', hostNetwork: true, user: 'nobody' });
  let servers: SmallServers | undefined;
  try {
    const program = main(lab);
    const asNobody = ['--reuid=65534', '--regid=65534', '--clear-groups', process.execPath, program];
    const kontiki = (...args: string[]) => lab.exec('setpriv', ...asNobody, ...args, '--data', lab.data);
    // The earlier release lacks this flag. With the process runtime, the nodes run directly on the machine even without
    // it.
    const up = lab.upCommand.toSpliced(lab.upCommand.indexOf('--nodes-in'), 2);
    const { code, stdout, stderr } = await kontiki(...up);
    if (code !== 0) throw new Error(stdout + stderr);
    servers = new SmallServers(lab);
    await servers.api.must('POST', '/api/v1/namespaces', { metadata: { name: 'tenant' } });
    const pod = { nodeSelector: { fits: 'nowhere' }, containers: [{ name: 'c', image: 'web' }] };
    const template = { metadata: { labels: { app: 'web' } }, spec: pod };
    const spec = { replicas: 3, selector: { matchLabels: { app: 'web' } }, template };
    await servers.api.must('POST', '/apis/apps/v1/namespaces/default/deployments', { metadata: { name: 'web' }, spec });
    await play(servers, () => kontiki('down'));
  } finally {
    await servers?.close();
    await lab.close();
  }
}

/** Thirty clients write to all servers, each until a write is rejected. Returns the rejections. */
function fill({ apis }: SmallServers, first: number): Promise<Called[]> {
  let next = first;
  const write = async (api: ApiCaller): Promise<Called> => {
    for (;;) {
      const answer = await api.call('POST', SECRETS, helmRelease(next++));
      if (answer.status !== 201) return answer;
    }
  };
  return Promise.all(Array.from({ length: 30 }, (_, at) => write(apis[at % apis.length]!)));
}

async function secretsOn(api: ApiCaller): Promise<number> {
  type Page = { items: unknown[]; metadata: { remainingItemCount?: number } };
  const { items, metadata } = await api.must<Page>('GET', `${SECRETS}?limit=1`);
  return items.length + (metadata.remainingItemCount ?? 0);
}

async function untilPodsAreReplaced({ api }: SmallServers): Promise<void> {
  const uids = async () => (await api.must<{ items: Pod[] }>('GET', PODS)).items.map(({ metadata }) => metadata.uid);
  const before = await uids();
  await api.must('DELETE', PODS);
  await eventually(
    'new Pods',
    DEADLINE_MS,
    async () => (await uids()).filter((uid) => !before.includes(uid)).length === 3,
  );
}

async function emptyAndWrite(t: ExecutionContext, servers: SmallServers): Promise<void> {
  const { api } = servers;
  await api.must('DELETE', '/api/v1/namespaces/tenant');
  const isGone = async () => (await api.call('GET', '/api/v1/namespaces/tenant')).status === 404;
  await eventually('the namespace is gone', DEADLINE_MS, isGone);
  await eventually('the problem has ended', DEADLINE_MS, async () => (await servers.storeProblem()) === undefined);
  await api.must('POST', '/api/v1/namespaces', { metadata: { name: 'tenant' } });
  t.is((await api.call('POST', SECRETS, helmRelease(0))).status, 201);
  await servers.assertNoneEnded(t);
}

const canRun = isRoot && hasEngine();

needs('root and Docker', canRun, { serial: true })(
  'three 512 MB servers reject writes at the store quota, survive a restart, and work again after objects are deleted',
  (t) =>
    onServers(
      () => MAIN,
      async (servers, down) => {
        await down();
        await servers.start();
        const quota = () => servers.api.call('GET', '/metrics');
        await eventually('the quota', DEADLINE_MS, async () =>
          /^kontiki_store_quota_bytes 33554432$/m.test((await quota()).text),
        );

        // One server is down during the writes, so it later needs a snapshot of the full store.
        await docker('kill', servers.containers[2]!);
        const away = servers.apis.pop()!;
        await servers.untilServing();
        const refusals = await fill(servers, 0);
        t.deepEqual(new Set(refusals.map(({ status }) => status)), new Set([507]));
        const count = await secretsOn(servers.api);
        t.true(count >= 40 && count <= 60, `${count} releases are stored`);
        t.regex(
          await eventually('the problem', DEADLINE_MS, () => servers.storeProblem()),
          /secrets in namespace tenant/,
        );
        for (let round = 0; round < 150; round += 1) {
          const patch = { metadata: { labels: { round: String(round % 7) } } };
          await servers.api.must('PATCH', `${SECRETS}/sh.helm.release.v1.app.v${round % 20}`, patch);
        }
        await docker('start', servers.containers[2]!);
        servers.apis.push(away);
        await servers.untilServing();
        await servers.assertNoneEnded(t);

        await docker('kill', ...servers.containers);
        await docker('start', ...servers.containers);
        await servers.untilServing();
        for (const api of servers.apis) t.is(await secretsOn(api), count);
        await untilPodsAreReplaced(servers);
        await emptyAndWrite(t, servers);
      },
    ),
);

const hasEarlier = spawnSync('git', ['cat-file', '-e', `${EARLIER}^{commit}`], { cwd: PROJECT }).status === 0;

function checkOutEarlier(lab: Lab): string {
  const folder = join(dirname(lab.data), 'earlier');
  mkdirSync(folder);
  execFileSync('sh', ['-c', `git archive ${EARLIER} | tar -x -C "$0"`, folder], { cwd: PROJECT });
  symlinkSync(join(PROJECT, 'node_modules'), join(folder, 'node_modules'));
  return join(folder, 'src/main.ts');
}

needs(`root, Docker and the commit ${EARLIER}`, canRun && hasEarlier, { serial: true })(
  'a cluster from an earlier release at twice the store quota opens intact, replaces its Pods, and can be emptied',
  (t) =>
    onServers(checkOutEarlier, async (servers, down) => {
      const count = 100;
      for (let at = 0; at < count; at += 1) await servers.api.must('POST', SECRETS, helmRelease(at));
      await down();
      await servers.start();

      const problem = await eventually('the problem', DEADLINE_MS, () => servers.storeProblem());
      t.regex(problem, /reached 20\d % of its quota of 32 MiB.*secrets in namespace tenant/);
      const sent = JSON.parse(Buffer.from(helmRelease(0)).toString()) as { data: object };
      for (const api of servers.apis) {
        const { items } = await api.must<{ items: { data: object }[] }>('GET', SECRETS);
        t.is(items.filter(({ data }) => JSON.stringify(data) === JSON.stringify(sent.data)).length, count);
      }
      await eventually('a refusal', DEADLINE_MS, async () =>
        (await fill(servers, count)).every(({ status }) => status === 507),
      );
      await untilPodsAreReplaced(servers);
      await emptyAndWrite(t, servers);
    }),
);
