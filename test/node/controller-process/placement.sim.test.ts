/**
 * Tests of a leader that moves its controllers to a separate process and back, on full nodes in virtual time.
 * test/e2e/controller-process.ts tests real processes.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { FIRST_KEY_RANGE_READ } from '#src/base/store/view.ts';
import type { SimNodeProcess } from '#src/sim/node.ts';
import type { ControllerProcessMode } from '#src/node/settings/config.ts';
import { CONTROLLER_MISSED_REPORTS_MAX, CONTROLLER_PROCESS_RETRY_MS } from '#src/node/controller-process/link.ts';
import {
  CONTROLLER_PROCESS_STOP_DELAY_MS,
  controllerProcessModeFor,
  LARGE_CLUSTER_SIZE,
} from '#src/node/controller-process/placement.ts';
import { Stage } from '#test/cluster/stage.ts';
import { type SimulatedProcess, simulatedProcesses } from './simulated-processes.ts';

const CORE = '/api/v1/namespaces/default';
const SETS = '/apis/apps/v1/namespaces/default/replicasets';
const PODS = { from: '/registry/core/pods/', to: '/registry/core/pods0' };

class Cluster {
  readonly stage: Stage;
  readonly processes: SimulatedProcess[];

  constructor(nodes: number, process: ControllerProcessMode, seed = 1, processStartMs = 0) {
    const { started, companionsOf } = simulatedProcesses(() => this.stage.cluster.world, processStartMs);
    this.stage = new Stage({ seed, nodes, companionsOf });
    this.processes = started;
    for (const { config } of this.stage.cluster.nodes) {
      config.controllers = { process };
      config.api.workers = 0;
      delete config.telemetry;
    }
  }

  get name(): string {
    return this.stage.leader!.name;
  }

  get leader(): SimNodeProcess {
    return this.stage.cluster.node(this.name).process!;
  }

  /** The locations to which the current leader has moved its controllers, in order. */
  get moves(): string[] {
    const lines = this.leader.log.lines.filter(({ message }) => message.startsWith('moving the controllers'));
    return lines.map(({ message }) => (message.includes('separate process') ? 'process' : 'thread'));
  }

  get problems(): string[] {
    return this.leader.log.problems.list().map(({ part }) => part);
  }

  get pods(): number {
    return this.leader.node.inspect()!.store.range({ ...PODS, ...FIRST_KEY_RANGE_READ }).count;
  }

  async up(): Promise<this> {
    await this.stage.cluster.up();
    return this;
  }

  async untilIn(place: string, withinMs?: number): Promise<void> {
    await this.stage.until(`in the ${place}`, () => this.moves.at(-1) === place, withinMs);
  }

  async call<T = KubeObject>(method: string, path: string, content?: unknown): Promise<T> {
    const { status, body } = await this.stage.call(this.name, method, path, content);
    if (status >= 300) throw new Error(`${method} ${path}: ${JSON.stringify(body)}`);
    return body as T;
  }

  /** Creates a ReplicaSet. Its Pods fit no node unless `runs` is true. */
  async createSet(name: string, replicas: number, runs = false): Promise<void> {
    const spec = { nodeSelector: runs ? {} : { fits: 'nowhere' }, containers: [{ name: 'c', image: 'web' }] };
    const template = { metadata: { labels: { app: name } }, spec };
    await this.call('POST', SETS, {
      metadata: { name },
      spec: { replicas, selector: { matchLabels: { app: name } }, template },
    });
  }

  /** Returns a function that counts the Pods created from now on, including those that were deleted again. */
  countCreates(): () => number {
    const { store } = this.leader.node.inspect()!;
    const watch = store.watch({ ...PODS, afterRevision: store.revision, queueBytesMax: 1e9 });
    let count = 0;
    void (async () => {
      for (let events = await watch.next(); events !== undefined; events = await watch.next())
        count += events.filter(({ previous }) => previous === undefined).length;
    })();
    return () => count;
  }

  slowDisks(syncDelayMs: number): void {
    for (const { process } of this.stage.cluster.nodes) process!.disk.faults.syncDelayMs = syncDelayMs;
  }
}

test('the automatic controller process is enabled only on machines with a spare core and enough memory', (t) => {
  const GIB = 2 ** 30;
  t.is(controllerProcessModeFor('auto', { cpuMillis: 2000, memoryBytes: 3.8 * GIB, nodes: 1 }), 'auto');
  t.is(controllerProcessModeFor('auto', { cpuMillis: 4000, memoryBytes: 8 * GIB, nodes: 3 }), 'auto');
  t.is(controllerProcessModeFor('auto', { cpuMillis: 1000, memoryBytes: 8 * GIB, nodes: 1 }), 'never');
  t.is(controllerProcessModeFor('auto', { cpuMillis: 3000, memoryBytes: 8 * GIB, nodes: 3 }), 'never');
  t.is(controllerProcessModeFor('auto', { cpuMillis: 4000, memoryBytes: 2 * GIB, nodes: 1 }), 'never');
  t.is(controllerProcessModeFor('always', { cpuMillis: 1000, memoryBytes: GIB, nodes: 1 }), 'always');
});

test('the controller process starts mid-rollout when the cluster becomes large, and exits when the cluster has shrunk', async (t) => {
  const cluster = await new Cluster(1, 'auto').up();
  const { stage } = cluster;
  await stage.pass(5000);
  t.deepEqual(cluster.processes, []);

  const creates = cluster.countCreates();
  await cluster.createSet('first', LARGE_CLUSTER_SIZE.pods - 20);
  await stage.until('nearly large', () => cluster.pods === LARGE_CLUSTER_SIZE.pods - 20);
  cluster.slowDisks(150);
  await cluster.createSet('second', 200);
  await cluster.untilIn('process');
  t.true(creates() < LARGE_CLUSTER_SIZE.pods + 180, 'the rollout is not over');
  cluster.slowDisks(0);
  await stage.pass(5000);
  t.is(creates(), LARGE_CLUSTER_SIZE.pods + 180);

  for (const name of ['first', 'second']) await cluster.call('DELETE', `${SETS}/${name}`);
  await stage.until('empty', () => cluster.pods === 0);
  await stage.pass(CONTROLLER_PROCESS_STOP_DELAY_MS - 30_000);
  t.deepEqual(cluster.moves, ['process']);
  await cluster.untilIn('thread', 40_000);
  t.deepEqual(
    cluster.processes.map(({ isEnded }) => isEnded),
    [true],
  );
  await cluster.createSet('third', 2);
  await stage.until('created by the thread', () => cluster.pods === 2);
  t.deepEqual([cluster.problems, stage.cluster.violations], [[], []]);
});

test('with a controller process, Pods are scheduled, token Secrets are filled, and `kontiki why` and metrics respond', async (t) => {
  const cluster = await new Cluster(3, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  await cluster.createSet('runs', 3, true);
  await cluster.createSet('waits', 2);
  await cluster.call('POST', `${CORE}/secrets`, {
    metadata: { name: 'token', annotations: { 'kubernetes.io/service-account.name': 'default' } },
    type: 'kubernetes.io/service-account-token',
  });
  await stage.pass(8000);

  const { items } = await cluster.call<{ items: Pod[] }>('GET', `${CORE}/pods`);
  t.is(items.map(({ status }) => status?.phase).join(), 'Running,Running,Running,Pending,Pending');
  const { data } = await cluster.call<{ data: Record<string, string> }>('GET', `${CORE}/secrets/token`);
  t.regex(atob(data['token'] ?? ''), /^[\w-]+\.[\w-]+\.[\w-]+$/);
  const stored = cluster.leader.node.inspect()!.store.get('/registry/core/secrets/default/token')!;
  t.notRegex(new TextDecoder().decode(stored.bytes), /ca\.crt/, 'it is encrypted');

  const set = await cluster.call('GET', '/cluster/v1/why?type=replicaset&name=waits');
  t.regex(JSON.stringify(set), /"transitions":\[\{/, 'only a running actor has any');
  const why = await stage.call(stage.followers[0]!, 'GET', `/cluster/v1/why?type=pod&name=${items[3]!.metadata.name}`);
  t.regex(JSON.stringify(why.body), /"refused":\[\{/);
  const metrics = await stage.text(cluster.name, '/metrics');
  t.regex(metrics, /^scheduler_pending_pods\{queue="unschedulable"\} 2$/m);
  t.regex(metrics, /^scheduler_schedule_attempts_total\{[^}]*result="scheduled"[^}]*\} 3$/m);
  t.deepEqual([cluster.moves, cluster.problems, stage.cluster.violations], [['process'], [], []]);
});

test("a HorizontalPodAutoscaler in the controller process gets the nodes' metrics", async (t) => {
  const cluster = await new Cluster(1, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  await cluster.createSet('web', 1, true);
  const path = '/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers';
  const memory = { name: 'memory', target: { type: 'AverageValue', averageValue: '1Ki' } };
  await cluster.call('POST', path, {
    metadata: { name: 'web' },
    spec: {
      maxReplicas: 3,
      scaleTargetRef: { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web' },
      metrics: [{ type: 'Resource', resource: memory }],
    },
  });
  await stage.pass(60_000);
  t.is(cluster.pods, 3);
});

test('the controller process sees ResourceQuota usage, including changes made by other clients', async (t) => {
  const cluster = await new Cluster(1, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  await cluster.call('POST', `${CORE}/resourcequotas`, { metadata: { name: 'q' }, spec: { hard: { pods: '4' } } });
  await stage.pass(3000);
  const spec = { nodeSelector: { fits: 'nowhere' }, containers: [{ name: 'c', image: 'web' }] };
  await cluster.call('POST', `${CORE}/pods`, { metadata: { name: 'mine' }, spec });
  await cluster.createSet('web', 4);
  await stage.pass(3000);
  t.is(cluster.pods, 4);
  const events = await cluster.call('GET', `${CORE}/events?fieldSelector=reason=FailedCreate`);
  t.regex(JSON.stringify(events), /exceeded quota: q, requested: pods=1, used: pods=4/);

  await cluster.call('DELETE', `${CORE}/pods/mine`);
  await stage.pass(20_000);
  t.is((await cluster.call<{ items: Pod[] }>('GET', `${CORE}/pods?labelSelector=app=web`)).items.length, 4);
});

test('a controller process that dies with writes in flight causes no duplicate Pods, and is a health problem until it is back', async (t) => {
  const cluster = await new Cluster(1, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  await stage.pass(2000);
  const creates = cluster.countCreates();
  cluster.slowDisks(250);
  await cluster.createSet('web', 100);
  const { members } = cluster.leader.node.inspect()!;
  await stage.until('a write under way', () => members.status().lastIndex > members.status().commitIndex);
  t.true(creates() < 100, 'the rollout is not over');
  cluster.processes[0]!.kill();
  await cluster.untilIn('thread');
  await stage.pass(3000);
  cluster.slowDisks(0);
  await stage.pass(5000);
  t.is(creates(), 100);
  t.deepEqual(cluster.problems, ['controller-process']);

  await cluster.call('DELETE', `${SETS}/web`);
  await cluster.untilIn('process', CONTROLLER_PROCESS_RETRY_MS);
  await stage.pass(30_000);
  t.deepEqual([cluster.pods, cluster.problems, stage.cluster.violations], [0, [], []]);
});

test('a controller process that needs a minute to start on a busy machine takes over the controllers', async (t) => {
  const cluster = await new Cluster(1, 'always', 1, 60_000).up();
  await cluster.stage.pass(65_000);
  t.deepEqual([cluster.moves, cluster.problems, cluster.processes.length], [['process'], [], 1]);
});

test('a controller process that does not start within five minutes is abandoned and reported', async (t) => {
  const cluster = await new Cluster(1, 'always', 1, 3_600_000).up();
  await cluster.stage.pass(305_000);
  t.deepEqual([cluster.moves, cluster.problems, cluster.processes[0]?.isEnded], [[], ['controller-process'], true]);
});

test('a hung controller process is abandoned, and its writes are rejected when it resumes', async (t) => {
  const cluster = await new Cluster(1, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  await stage.pass(1000);
  const [process] = cluster.processes;
  process!.clock.pause();
  const creates = cluster.countCreates();
  await cluster.createSet('web', 5);
  t.is((await stage.call(cluster.name, 'GET', '/cluster/v1/actors')).status, 503);
  await cluster.untilIn('thread', CONTROLLER_MISSED_REPORTS_MAX * 1000);
  await stage.pass(1000);
  t.is(creates(), 5);
  t.deepEqual(cluster.problems, ['controller-process']);

  process!.clock.resume();
  await stage.pass(5000);
  t.is(creates(), 5);
});

test('the controller process exits when leadership is lost, and the next leader reconciles before starting its own', async (t) => {
  const cluster = await new Cluster(3, 'always').up();
  const { stage } = cluster;
  await cluster.untilIn('process');
  const before = cluster.name;
  const creates = cluster.countCreates();
  await cluster.createSet('web', 60);
  await stage.until('begun', () => cluster.pods > 0);
  void cluster.leader.node.handOver();
  await stage.until('another leader', () => (stage.leader?.name ?? before) !== before);
  await stage.pass(900);
  t.deepEqual([creates(), cluster.moves], [60, []]);
  await cluster.untilIn('process');
  await stage.pass(3000);
  t.is(creates(), 60);
  t.deepEqual(
    cluster.processes.filter(({ isEnded }) => !isEnded).map(({ node }) => node),
    [cluster.name],
  );
  t.deepEqual(stage.cluster.violations, []);
});
