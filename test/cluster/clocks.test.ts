/** Tests how wrong clocks are reported, and when they keep a node from joining. */
import test from 'ava';
import { clockSkewAlarm, formatClockOffset, medianClockOffsetMs } from '#src/cluster/clocks.ts';
import { Stage } from './stage.ts';

const MINUTE_MS = 60_000;

for (const [others, ahead] of [
  [[], undefined],
  [[0, 3], 0],
  [[600, 2], -2],
  [[-600, -598], 598],
  [[600], -600],
  [[-600], 600],
  [[0, 0, 600], 0],
  [[-600, -600, -600], 600],
] as const)
  test(`medianClockOffsetMs returns ${ahead} when the other clocks are ahead by ${others.join(', ') || 'nothing known'}`, (t) => {
    t.is(medianClockOffsetMs(others), ahead);
  });

test('formatClockOffset describes a clock difference in words, and less than 2 s raises no alarm', (t) => {
  t.is(formatClockOffset(10 * MINUTE_MS), '10 min ahead of');
  t.is(formatClockOffset(-45_000), '45 s behind');
  t.is(formatClockOffset(-5 * 24 * 60 * MINUTE_MS), '5 days behind');
  t.is(clockSkewAlarm(1999), undefined);
});

test("each node reports in its status, metrics and log when a member's clock becomes wrong and when it recovers", async (t) => {
  const stage = new Stage({ seed: 31, nodes: 3 });
  const { cluster } = stage;
  await cluster.up();
  const ahead = async (name: string): Promise<number> => {
    const text = await stage.text(name, '/metrics');
    return Number(/^kontiki_clock_ahead_seconds (\S+)$/m.exec(text)?.[1]);
  };
  await stage.pass(3000);
  t.is(stage.status('n2')?.clockAlarm, undefined);
  t.true(Math.abs(await ahead('n2')) < 0.1);
  const { process } = cluster.node('n2');
  if (process === undefined) return t.fail();
  const { clock, log } = process;
  clock.jumpWall(10 * MINUTE_MS);
  await stage.until('told', () => stage.status('n2')?.clockAlarm !== undefined);
  t.regex(
    stage.status('n2')?.clockAlarm ?? '',
    /^CLOCK_APART: its clock is 10 min ahead of those of the other nodes; /,
  );
  t.is(Math.round(await ahead('n2')), 600);
  for (const name of ['n1', 'n3']) t.is(stage.status(name)?.clockAlarm, undefined, `${name} is right`);
  const told = (words: RegExp): boolean => log.lines.some(({ message }) => words.test(message));
  await stage.until('in the log', () => told(/its clock is 10 min ahead/));
  clock.jumpWall(-10 * MINUTE_MS);
  await stage.until('right again', () => told(/agrees with the others again/));
  t.is(stage.status('n2')?.clockAlarm, undefined);
  t.deepEqual(cluster.violations, []);
});

for (const [aheadMs, words] of [
  [10 * MINUTE_MS, '10 min ahead of'],
  [-10 * MINUTE_MS, '10 min behind'],
] as const)
  test(`a node whose clock is ${words} the cluster's clocks is rejected when it joins, with the difference in the error`, async (t) => {
    const stage = new Stage({ seed: 32, nodes: 2, late: 1 });
    const { cluster } = stage;
    await cluster.up();
    cluster.start('n2');
    cluster.node('n2').process?.clock.jumpWall(aheadMs);
    await stage.until('refused', () => cluster.node('n2').fatals.length > 0);
    t.regex(
      cluster.node('n2').fatals[0] ?? '',
      new RegExp(`the clock of the node that wants to join is ${words} that of `),
    );
    t.is(stage.members, 'n1', 'nothing of it stays');
    t.deepEqual(cluster.violations, []);
  });
