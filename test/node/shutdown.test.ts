/**
 * Tests, on full nodes in virtual time, that a machine that shuts down hands over its traffic and Pods without waiting
 * for a grace period.
 */
import test from 'ava';
import { TERMINATE_PODS_TIMEOUT_MS } from '#src/node/shutdown-steps.ts';
import type { SimNode } from '#src/sim/node.ts';
import { Stage } from '#test/cluster/stage.ts';

const REPLICAS = 4;
const labels = { app: 'web' };

async function withSite(seed: number): Promise<{ stage: Stage; machines: SimNode[] }> {
  const stage = new Stage({ seed, nodes: 3, agents: 1 });
  await stage.cluster.up();
  await stage.call('n1', 'POST', '/apis/apps/v1/namespaces/default/statefulsets', {
    metadata: { name: 'web' },
    spec: {
      replicas: REPLICAS,
      podManagementPolicy: 'Parallel',
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'web' }] } },
    },
  });
  const service = { metadata: { name: 'web' }, spec: { selector: labels, ports: [{ port: 8080 }] } };
  await stage.call('n1', 'POST', '/api/v1/namespaces/default/services', service);
  const machines = [...stage.cluster.nodes, ...stage.cluster.agents];
  await stage.until('all Pods get traffic', () => machines.every((one) => targetsOf(one).length === REPLICAS));
  return { stage, machines };
}

/** Returns the addresses to which this machine's Service rules send the test site's traffic. */
const targetsOf = ({ dataplaneHost }: SimNode): string[] =>
  dataplaneHost.services.flatMap(({ port, endpoints }) => (port === 8080 ? endpoints.map(({ ip }) => ip) : []));

/** Stops the node as at a shutdown, and then cuts the power. */
function shutDown(stage: Stage, { name, process }: SimNode): void {
  void process!.node.stop({ isGoingDown: true }).then(() => stage.cluster.crash(name, 'power'));
}

for (const [seed, role] of ['leader', 'follower', 'agent'].entries())
  test(`the Pods of ${role === 'agent' ? 'an' : 'a'} ${role} that shuts down are removed from Services before they stop, and run elsewhere within 5 s`, async (t) => {
    const { stage, machines } = await withSite(seed + 1);
    const victim = stage.cluster.node({ leader: stage.leader!.name, follower: stage.followers[0]! }[role] ?? 'a1');
    const others = machines.filter((one) => one !== victim);
    const own = [...victim.dataplaneHost.pods.values()].map(({ ip }) => ip);
    t.not(own.length, 0);
    const isAvoided = (one: SimNode): boolean => !targetsOf(one).some((ip) => own.includes(ip));
    shutDown(stage, victim);
    await stage.until('a Pod is stopped', () => victim.engine.signals.length > 0, 2000);
    t.true(machines.every(isAvoided));
    const isReplaced = (one: SimNode): boolean => isAvoided(one) && targetsOf(one).length === REPLICAS;
    await stage.until('all is handed over', () => victim.process === undefined && others.every(isReplaced), 3000);
    t.deepEqual(stage.cluster.violations, []);
  });

test('when all machines shut down at once, their Pods are stopped and run again after the reboot', async (t) => {
  const { stage, machines } = await withSite(4);
  for (const machine of machines) shutDown(stage, machine);
  await stage.until(
    'all are off',
    () => machines.every(({ process }) => process === undefined),
    TERMINATE_PODS_TIMEOUT_MS,
  );
  t.is(machines.flatMap(({ engine }) => engine.signals).length, REPLICAS);
  for (const machine of machines) {
    machine.dataplaneHost.services = [];
    stage.cluster.start(machine.name);
  }
  await stage.until('all Pods get traffic', () => machines.every((one) => targetsOf(one).length === REPLICAS), 60_000);
  t.deepEqual(stage.cluster.violations, []);
});

test('a Pod without a controller gets preStop and its grace period at a shutdown, and runs again after the reboot', async (t) => {
  const stage = new Stage({ seed: 5, nodes: 1 });
  await stage.cluster.up();
  const machine = stage.cluster.node('n1');
  const { engine } = machine;
  let signalsAtPreStop: string[] | undefined;
  engine.programs.set('stubborn', {
    termMs: 'never',
    exec() {
      signalsAtPreStop = [...engine.signals];
      return { exitCode: 0 };
    },
  });
  await stage.call('n1', 'POST', '/api/v1/namespaces/default/pods', {
    metadata: { name: 'alone' },
    spec: {
      terminationGracePeriodSeconds: 20,
      initContainers: [{ name: 'sidecar', image: 'web', restartPolicy: 'Always' }],
      containers: [{ name: 'main', image: 'stubborn', lifecycle: { preStop: { exec: { command: ['bye'] } } } }],
    },
  });
  const running = (): number => [...engine.containers.values()].filter(({ state }) => state.state === 'running').length;
  await stage.until('the Pod runs', () => running() === 2, 60_000);
  await stage.pass(2000);
  shutDown(stage, machine);
  await stage.pass(19_000);
  t.deepEqual([signalsAtPreStop, engine.signals, running()], [[], ['SIGTERM main'], 2]);
  await stage.until('the machine is off', () => machine.process === undefined, 10_000);
  t.deepEqual(engine.signals.toSorted(), ['SIGKILL main', 'SIGTERM main', 'SIGTERM sidecar']);
  stage.cluster.start('n1');
  await stage.until('the Pod runs again', () => running() === 2, 60_000);
  t.deepEqual(stage.cluster.violations, []);
});
