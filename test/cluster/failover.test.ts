/** Tests with simulated nodes in virtual time how soon a new leader is elected after the leader's process is killed. */
import test from 'ava';
import { Stage } from './stage.ts';

test('the followers of an idle leader do not start elections at the same moment when its link closes', async (t) => {
  for (const seed of [1, 4, 5]) {
    const stage = new Stage({ seed, nodes: 3 });
    await stage.cluster.up();
    await stage.pass(3000 + seed * 37);
    const { name } = stage.leader!;
    stage.cluster.crash(name, 'process');
    // After a split vote the next election is at least 300 ms later.
    await stage.pass(200);
    t.not(stage.leader?.name ?? name, name, `seed ${seed}`);
    const { lines } = stage.cluster.node(stage.leader!.name).process!.log;
    t.true(lines.some(({ fields }) => fields['reason'] === `the link to ${name} has closed`));
  }
});
