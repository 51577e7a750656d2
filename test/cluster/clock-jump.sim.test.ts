/** Tests certificates, kubeconfigs and join tokens while clocks jump forward and back. */
import test from 'ava';
import { createClusterRecords } from '#src/cluster/records.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { Stage } from './stage.ts';

const DAY_MS = 86_400_000;

test('a revoked kubeconfig stays revoked and a join token stays valid after a clock jump made both look expired', async (t) => {
  const { clock, move, jump } = byHand();
  const { clientCertificates, tokens } = createClusterRecords({ ...memoryReplica(), clock });
  const addOthers = async (name: string): Promise<void> => {
    await clientCertificates.register(name, { name }, clock.wallMs());
    await tokens.allow(name, {}, clock.wallMs());
  };
  await clientCertificates.register('f1', { name: 'ann', expiresMs: 10 * DAY_MS }, 0);
  await clientCertificates.withdraw('ann', 0);
  await tokens.allow('aaaaaaaa1', { expiresMs: 10 * DAY_MS }, 0);
  move(DAY_MS);
  jump(20 * DAY_MS);
  await addOthers('bbbbbbbb1');
  jump(-20 * DAY_MS);
  await addOthers('cccccccc1');
  t.true(clientCertificates.isWithdrawn('f1'));
  t.true(await tokens.isGood('aaaaaaaa1', clock.wallMs()));

  move(10 * DAY_MS);
  await addOthers('dddddddd1');
  t.false(clientCertificates.local().has('f1'));
  t.false((await tokens.list()).some(({ id }) => id === 'aaaaaaaa'));
});

for (const [days, whose] of [
  [400, 'leader'],
  [3000, 'all'],
  [20_000, 'leader'],
] as const)
  test(`nodes still connect and serve after the clock of ${whose} was ${days} days ahead for a minute`, async (t) => {
    const stage = new Stage({ seed: 51, nodes: 3 });
    await stage.cluster.up();
    const names = stage.cluster.nodes.map(({ name }) => name);
    const jumping = whose === 'all' ? names : [stage.leader!.name];
    const jump = (ms: number): void => {
      for (const name of jumping) stage.cluster.node(name).process!.clock.jumpWall(ms);
    };
    const rootsOf = async (name: string): Promise<unknown> => {
      const { status, body } = await stage.call(name, 'GET', '/cluster/v1/certificates');
      t.is(status, 200);
      return (body as { roots: object[] }).roots;
    };
    const before = await rootsOf('n1');
    t.truthy(before);
    jump(days * DAY_MS);
    await stage.pass(70_000);
    jump(-days * DAY_MS);
    await stage.pass(10_000);
    for (const name of names) t.deepEqual(await rootsOf(name), before, name);
    // Restarts all nodes, because links that were already open prove nothing about the certificates.
    for (const name of names) stage.cluster.crash(name, 'process');
    for (const name of names) stage.cluster.start(name);
    await stage.until('a leader with both followers', () => stage.leader?.replica.voters.length === 3);
    await stage.pass(20_000);
    for (const name of names) t.deepEqual(await rootsOf(name), before, name);
  });
