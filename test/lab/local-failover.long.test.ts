/** Tests that an experiment on real processes keeps a killed leader down until the others have elected its successor. */
import { dirname, join } from 'node:path';
import test from 'ava';
import { LocalLabCluster } from '#src/lab/real/nodes/local-cluster.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { FaultInjector } from '#src/sim/fault-injector.ts';
import { createLab, eventually, PROJECT } from '#test/support/lab.ts';

/** The paper's rules ignore the closed link, so the election comes long after the fault's own length. */
const SLOW_ELECTIONS = {
  settings: { electionMs: 10_000 },
  rules: join(PROJECT, 'cluster-config/experiments/rules/paper.ts'),
};
const DEADLINE_MS = 100_000;

test('a killed leader returns only when another node leads', async (t) => {
  const lab = await createLab({ runtime: 'process' });
  t.teardown(() => lab.close());
  const cluster = new LocalLabCluster(join(dirname(lab.data), 'cluster'), SLOW_ELECTIONS);
  t.teardown(() => cluster.down());
  await cluster.up({ nodes: 3, port: lab.port });
  const killed = await eventually('a leader', DEADLINE_MS, () => cluster.leader());
  const pid = runningNodePid(cluster.layout, killed);
  new FaultInjector(cluster.faultTarget()).inject({
    kind: 'kill',
    victims: ['leader'],
    lastsMs: 100,
    awaitsSuccessor: true,
  });
  await eventually(`${killed} to run again`, DEADLINE_MS, () =>
    Promise.resolve((runningNodePid(cluster.layout, killed) ?? pid) !== pid),
  );
  t.not((await cluster.leader()) ?? killed, killed);
});
