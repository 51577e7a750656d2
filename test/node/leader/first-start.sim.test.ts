/** Cuts the power of a cluster's first node after each log entry of its first start. */
import test from 'ava';
import { waitForPromisesToSettle } from '#src/cli/sim/event-loop.ts';
import { createSimCluster, type SimCluster } from '#src/sim/cluster.ts';

const START_MS_MAX = 30_000;
/** Simulated nodes have no default manifests, and so would never write the record of them. */
const CLASS = { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name: 'a' }, provisioner: 'a' };

const createCluster = (): SimCluster =>
  createSimCluster({
    seed: 1,
    nodes: 1,
    settle: waitForPromisesToSettle,
    serverOptionsOf: () => ({ manifests: () => [CLASS] }),
  });

const appliedIndexOf = (cluster: SimCluster): number =>
  cluster.node('n1').process?.node.inspect()?.store.appliedIndex ?? 0;

test('a first start that is interrupted after any entry is finished by the next start', async (t) => {
  const undisturbed = createCluster();
  await undisturbed.up();
  for (let index = 1; index <= appliedIndexOf(undisturbed); index += 1) {
    const cluster = createCluster();
    cluster.start('n1');
    t.true(await cluster.until(() => appliedIndexOf(cluster) >= index, START_MS_MAX));
    cluster.crash('n1', 'power');
    // This waits for the administrator's credentials, which are the last thing that a first start writes.
    await t.notThrowsAsync(cluster.up(), `after entry ${index}`);
  }
});
