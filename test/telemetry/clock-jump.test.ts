/** Tests of the histories of metrics, logs, objects and traces when the clock jumps forward and back. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { watchClockJumps } from '#src/base/stored-time.ts';
import { openLogHistory } from '#src/telemetry/logs/store/history.ts';
import { openObjectHistory } from '#src/telemetry/objects/objects.ts';
import { openSeriesStore } from '#src/telemetry/series/store.ts';
import { openSpanStore } from '#src/telemetry/traces/store.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const AHEAD_MS = 20 * DAY_MS;
const LIMITS = { bytesMax: 1 << 30, ageMsMax: DAY_MS };

/**
 * Returns a machine whose clock has been right for a day. It starts at today's date, because files get their timestamps
 * from the real clock.
 */
function machine(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kt-jump-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const hand = byHand();
  hand.jump(Math.floor(Date.now() / DAY_MS) * DAY_MS);
  const now = watchClockJumps(hand.clock);
  hand.move(DAY_MS);
  return { ...hand, directory, now };
}

for (const aheadMinutes of [1, 45, 100])
  test(`the metrics store keeps all earlier samples after the clock was ahead for ${aheadMinutes} min, and accepts new ones at once`, async (t) => {
    const { directory, clock, move, jump, now } = machine(t);
    const store = openSeriesStore({ path: join(directory, 'series.db'), log: memoryLog(), ...LIMITS });
    t.teardown(() => store.close());
    const scrape = (minutes: number): number[] =>
      Array.from({ length: minutes * 4 }, () => {
        move(15_000);
        store.check(now());
        store.append(clock.wallMs(), [{ labels: { __name__: 'up' }, value: 1 }]);
        return clock.wallMs();
      });
    const before = scrape(70);
    jump(AHEAD_MS);
    scrape(aheadMinutes);
    jump(-AHEAD_MS);
    const after = scrape(15);
    const { series } = await store.select([{ name: '__name__', type: '=', value: 'up' }], 0, clock.wallMs());
    t.deepEqual([...series[0]!.times], [...before, ...after]);
  });

test('the log history keeps its files while the clock is ahead, and starts new files after it is corrected', async (t) => {
  const { directory, move, jump, now } = machine(t);
  const history = openLogHistory({ directory, limits: LIMITS, now, log: memoryLog() });
  const filesAfterTidying = async (): Promise<string[]> => {
    await history.tidy();
    return readdirSync(directory).filter((name) => name.endsWith('.db'));
  };
  move(4 * HOUR_MS);
  const [first] = await filesAfterTidying();
  jump(AHEAD_MS);
  const ahead = await filesAfterTidying();
  t.is(ahead[0], first);
  jump(-AHEAD_MS);
  t.is((await filesAfterTidying()).length, ahead.length + 1);
  move(2 * DAY_MS);
  t.false((await filesAfterTidying()).includes(first!));
  history.close();
});

for (const beganAhead of [false, true])
  test(`the object history keeps its changes through a clock jump when it began ${beganAhead ? 'during' : 'before'} the jump`, (t) => {
    const { directory, clock, move, jump, now } = machine(t);
    const history = openObjectHistory(join(directory, 'objects.db'), { ...LIMITS, now });
    t.teardown(() => history.close());
    const atMs = clock.wallMs();
    history.begin({ sinceMs: atMs + (beganAhead ? AHEAD_MS : 0), revision: 0 });
    move(1);
    history.add({ changes: [{ revision: 1, atMs: clock.wallMs(), key: '/a', was: { text: '{}' } }] });
    for (const byMs of [AHEAD_MS, -AHEAD_MS].filter(() => !beganAhead)) {
      jump(byMs);
      history.tidy();
    }
    history.tidy();
    t.is(history.at({ atMs, from: '/', to: '0' }).changed.length, 1);
  });

test('traces are kept while the clock is ahead, and are deleted a day after it is corrected', (t) => {
  const { directory, move, jump, now } = machine(t);
  const spans = openSpanStore(join(directory, 'spans.db'), { ...LIMITS, now });
  t.teardown(() => spans.close());
  spans.add([{ traceId: 't', spanId: 's' } as never], { namespace: 'shop', pod: 'web' });
  const countAfterTidying = (): number => {
    spans.tidy();
    return spans.find({ traceId: 't' }).length;
  };
  jump(AHEAD_MS);
  t.is(countAfterTidying(), 1);
  jump(-AHEAD_MS);
  t.is(countAfterTidying(), 1);
  move(DAY_MS + 1);
  t.is(countAfterTidying(), 0);
});
