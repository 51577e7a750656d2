import test, { type ExecutionContext } from 'ava';
import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import type { ContainerLogLine } from '#src/telemetry/logs/line.ts';
import { openLogHistory, type LogHistory } from '#src/telemetry/logs/store/history.ts';
import type { LogSource } from '#src/telemetry/logs/store/sources.ts';
import { readContainerRunLogLines } from '#src/telemetry/logs/store/ranges.ts';
import { type LogSearchCriteria, searchLogHistory } from '#src/telemetry/logs/store/search.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const HOUR_MS = 3_600_000;
const BEGIN_MS = Date.UTC(2026, 0, 1);

interface World {
  directory: string;
  nowMs: number;
  open(): LogHistory;
}

function createWorld(t: ExecutionContext, limits = { bytesMax: 1 << 30, ageMsMax: 24 * HOUR_MS }): World {
  const world: World = {
    directory: mkdtempSync(join(tmpdir(), 'kontiki-logs-')),
    nowMs: Date.now(),
    open: () =>
      openLogHistory({ directory: world.directory, limits, now: () => steadyAt(world.nowMs), log: memoryLog() }),
  };
  t.teardown(() => rmSync(world.directory, { recursive: true }));
  return world;
}

function sourceIn(history: LogHistory, pod = 'web-1', labels: Record<string, string> = { app: 'web' }): LogSource {
  const run = { namespace: 'shop', pod, podUid: `uid-${pod}`, container: 'main', attempt: 0 };
  return history.sourceOf(run, { uid: run.podUid, namespace: 'shop', name: pod, labels });
}

const lines = (count: number, textOf: (at: number) => string, from = 0): ContainerLogLine[] =>
  Array.from({ length: count }, (_, at) => ({
    atUs: (BEGIN_MS + from + at) * 1000,
    stream: (from + at) % 2 === 0 ? 'stdout' : 'stderr',
    text: textOf(from + at),
  }));

const sought = (more: Partial<LogSearchCriteria>): LogSearchCriteria => ({
  isSought: () => true,
  sinceUs: 0,
  untilUs: Number.MAX_SAFE_INTEGER,
  linesMax: 1000,
  ...more,
});

async function textsOf(history: LogHistory, more: Partial<LogSearchCriteria>): Promise<string[]> {
  return (await searchLogHistory(history, sought(more))).lines.map(({ text }) => text);
}

test('log search finds a substring in any case, both in lines that are stored in a block and in those that are not yet', async (t) => {
  const history = createWorld(t).open();
  const source = sourceIn(history);
  history.append(
    source,
    lines(1201, (at) => `request ${at}${at % 400 === 0 ? ' readTimeout=3' : ''}`),
    'a',
  );
  history.flush();
  history.append(
    source,
    lines(2, (at) => `late ${at} TIMEOUT`, 1201),
    'b',
  );
  history.flush();
  const found = ['request 0 readTimeout=3', 'request 400 readTimeout=3', 'request 800 readTimeout=3'];
  const late = ['request 1200 readTimeout=3', 'late 1201 TIMEOUT', 'late 1202 TIMEOUT'];
  t.deepEqual(await textsOf(history, { search: 'timeout' }), [...found, ...late]);
  t.deepEqual(await textsOf(history, { regexp: '(?i)read(time|space)out=\\d$' }), [...found, late[0]]);
  t.deepEqual(await textsOf(history, { search: 'of' }), []);
  t.deepEqual(
    await textsOf(history, { search: 't 7', linesMax: 5000 }),
    (await textsOf(history, { linesMax: 5000 })).filter((text) => /t 7/.test(text)),
  );
  history.close();
});

test('log search honours its time range and line limit, and returns the newest lines', async (t) => {
  const history = createWorld(t).open();
  history.append(
    sourceIn(history, 'a'),
    lines(2000, (at) => `a${at}`),
    '',
  );
  history.append(
    sourceIn(history, 'b'),
    lines(2000, (at) => `b${at}`),
    '',
  );
  const { lines: last, isCut } = await searchLogHistory(history, sought({ linesMax: 3 }));
  t.deepEqual([last.map(({ text }) => text), isCut], [['b1998', 'a1999', 'b1999'], true]);
  const times = { sinceUs: (BEGIN_MS + 5) * 1000, untilUs: (BEGIN_MS + 6) * 1000 };
  const between = await searchLogHistory(history, sought(times));
  t.deepEqual([between.lines.map(({ text }) => text), between.isCut], [['a5', 'b5', 'a6', 'b6'], false]);
  const of = await textsOf(history, { ...times, isSought: ({ pod }) => pod === 'b' });
  t.deepEqual(of, ['b5', 'b6']);
  history.close();
});

test('a regular expression finds the same log lines with the index as without', async (t) => {
  const history = createWorld(t).open();
  history.append(
    sourceIn(history),
    lines(1000, (at) => `GET /items/${at} took=${at % 131}ms (aB+c)`),
    '',
  );
  const all = await textsOf(history, {});
  const patterns = [
    '\\d{3}ms',
    'took=13\\dms',
    'item?s?/7{1,2} ',
    '(took|gone)=7ms',
    '[a-z]ms',
    '\\x47ET',
    'ET +/it',
    'aB\\+c',
    'a.\\+',
  ];
  for (const regexp of patterns) {
    const wanted = all.filter((text) => new RegExp(regexp).test(text));
    t.deepEqual(await textsOf(history, { regexp }), wanted, regexp);
  }
  history.close();
});

test('log search rejects a regular expression that is invalid or takes too long', async (t) => {
  const history = createWorld(t).open();
  history.append(
    sourceIn(history),
    lines(1, () => `${'a'.repeat(40)}b`),
    '',
  );
  await t.throwsAsync(searchLogHistory(history, sought({ regexp: '^(a+)+$' })), { message: /takes too long/ });
  await t.throwsAsync(searchLogHistory(history, sought({ regexp: '(a' })), {
    message: /'\(a' is no regular expression/,
  });
  history.close();
});

test('after a restart, the log history resumes at its stored position and line number, and drops unflushed lines', async (t) => {
  const world = createWorld(t);
  const first = world.open();
  const source = sourceIn(first);
  first.append(
    source,
    lines(700, (at) => `line ${at}`),
    'at 700',
  );
  first.flush();
  first.append(
    source,
    lines(5, (at) => `line ${at}`, 700),
    'at 705',
  );
  // Simulate a kill here by not closing the history.
  const second = world.open();
  const again = sourceIn(second);
  t.is(again.position, 'at 700');
  t.is(again.next, 700);
  second.append(
    again,
    lines(5, (at) => `line ${at}`, 700),
    'at 705',
  );
  t.deepEqual(
    readContainerRunLogLines(second, again, 698, 100).map(({ number, text }) => `${number} ${text}`),
    Array.from({ length: 7 }, (_, at) => `${698 + at} line ${698 + at}`),
  );
  second.close();
});

test('the oldest log file is deleted by size or age, and all remaining lines are found in order', async (t) => {
  const world = createWorld(t, { bytesMax: 1 << 30, ageMsMax: 8 * HOUR_MS });
  const history = world.open();
  const source = sourceIn(history);
  for (let hour = 0; hour < 12; hour += 1) {
    history.append(
      source,
      lines(600, (at) => `line ${at}`, hour * 600),
      `hour ${hour}`,
    );
    world.nowMs += HOUR_MS;
    await history.tidy();
  }
  t.true(readdirSync(world.directory).filter((name) => name.endsWith('.db')).length > 3);
  const kept = readContainerRunLogLines(history, source, 0, 1);
  t.is(kept[0]?.text, `line ${kept[0]?.number}`);
  const all = [];
  for (let next = kept[0]?.number ?? 0; next < source.next; next = (all.at(-1)?.number ?? NaN) + 1)
    all.push(...readContainerRunLogLines(history, source, next, 100));
  t.deepEqual(
    all.map(({ number }) => number),
    all.map((_, at) => (kept[0]?.number ?? 0) + at),
  );
  t.is((await textsOf(history, { linesMax: 1e6 })).length, all.length);
  history.close();
});

test("a container's log lines are read in order across log history files, even past files that have none of its lines", async (t) => {
  const world = createWorld(t, { bytesMax: 1 << 30, ageMsMax: 80 * HOUR_MS });
  const history = world.open();
  const source = sourceIn(history, 'a');
  const other = sourceIn(history, 'b');
  for (const [at, who] of [source, other, other, source].entries()) {
    history.append(
      who,
      lines(2, () => `in file ${at}`),
      '',
    );
    world.nowMs += 11 * HOUR_MS;
    await history.tidy();
  }
  t.is(readdirSync(world.directory).filter((name) => name.endsWith('.db')).length, 5);
  t.deepEqual(
    readContainerRunLogLines(history, source, 1, 1).map(({ number, text }) => [number, text]),
    [[1, 'in file 0']],
  );
  t.deepEqual(
    readContainerRunLogLines(history, source, 2, 9).map(({ number, text }) => [number, text]),
    [
      [2, 'in file 3'],
      [3, 'in file 3'],
    ],
  );
  history.close();
});

test('a damaged log file loses only its own lines, and log collection resumes from the position in the last intact file', async (t) => {
  const world = createWorld(t, { bytesMax: 1 << 30, ageMsMax: 8 * HOUR_MS });
  const history = world.open();
  const source = sourceIn(history);
  history.append(
    source,
    lines(600, (at) => `old ${at}`),
    'old',
  );
  world.nowMs += 2 * HOUR_MS;
  await history.tidy();
  history.append(
    source,
    lines(600, (at) => `new ${at}`, 600),
    'new',
  );
  history.close();
  const newest = readdirSync(world.directory).toSorted().at(-1) ?? '';
  writeFileSync(
    join(world.directory, newest),
    'this is no database, and it is long enough to be read as one'.repeat(100),
  );
  const again = world.open();
  t.is(sourceIn(again).position, 'old');
  t.is(sourceIn(again).next, 600);
  t.is((await textsOf(again, { search: 'old 59' })).length, 11);
  t.true(readdirSync(world.directory).includes(`${newest}.damaged`));
  again.close();
});

test('a log file in format 1 is read completely', async (t) => {
  const world = createWorld(t);
  const packed = readFileSync(new URL('../fixtures/logs/format-1.db.gz', import.meta.url));
  writeFileSync(join(world.directory, 'lines-000001.db'), gunzipSync(packed));
  const history = world.open();
  const [source] = history.sources.values();
  t.like(source, {
    pod: 'web-1',
    attempt: 1,
    next: 501,
    labels: { app: 'web' },
    note: 'it had ended with exit code 1',
  });
  t.is(source?.position, '{"inode":1,"offset":3,"tail":"","parts":{}}');
  t.deepEqual(await textsOf(history, { search: 'LINE 50' }), ['line 50 ü', 'line 500 ü']);
  t.is(history.current().sql("SELECT next FROM sent WHERE destination = 'x' AND source <> 0").get()?.['next'], 7);
  history.close();
});

const SMALL = { bytesMax: 2 * 1024 * 1024, ageMsMax: 24 * HOUR_MS };

/** Returns a small log history, and a function that logs incompressible lines. */
function smallHistory(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-logs-'));
  const log = memoryLog();
  const open = (): LogHistory =>
    openLogHistory({ directory, limits: SMALL, now: () => steadyAt(Date.UTC(2030, 0, 1)), log });
  const history = open();
  t.teardown(() => rmSync(directory, { recursive: true }));
  const write = (namespace: string, pod: string, count: number): LogSource => {
    const run = { namespace, pod, podUid: `${namespace}-${pod}`, container: 'main', attempt: 0 };
    const source = history.sourceOf(run, { uid: run.podUid, namespace, name: pod, labels: {} });
    const textOf = (at: number): string =>
      `${pod}-${at}-end ${createHash('sha512').update(`${pod}${at}`).digest('hex')}`;
    history.append(source, lines(count, textOf, source.next), '');
    return source;
  };
  const files = (): string[] => readdirSync(directory).filter((name) => name.endsWith('.db'));
  const bytes = (): number => files().reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
  return { directory, history, open, log, write, files, bytes };
}

test('a noisy Pod loses only its own oldest log lines, and the health problem names it', async (t) => {
  const { history, log, write, files, bytes } = smallHistory(t);
  const rounds = 24;
  for (let round = 0; round < rounds; round += 1) {
    write('quiet', 'shop', round === 0 ? 600 : 2);
    write('loud', 'neighbour', 1);
    write('loud', 'chatter', 2500);
    await history.tidy();
    t.true(bytes() <= SMALL.bytesMax, `${bytes()} bytes`);
  }
  const of = (pod: string) => textsOf(history, { isSought: (run) => run.pod === pod, linesMax: 1e6 });
  t.is((await of('shop')).length, 600 + 2 * (rounds - 1));
  t.is((await of('neighbour')).length, rounds);
  t.is((await textsOf(history, { search: 'shop-17-end' })).length, 1, 'copied blocks are in the index');
  t.is(readContainerRunLogLines(history, write('quiet', 'shop', 0), 0, 1)[0]?.number, 0);
  const chatter = await of('chatter');
  t.notRegex(chatter[0] ?? '', /^chatter-0-/);
  t.regex(chatter.at(-1) ?? '', /^chatter-59999-/);
  t.true(files().length < rounds / 2, `the remaining lines are in ${files().length} files`);
  t.regex(
    log.problems.list()[0]?.cause ?? '',
    /Pod chatter in namespace loud takes 2 of its 2 MB; 'kontiki logs -n loud chatter/,
  );
  t.deepEqual(log.lines, []);
  history.close();
});

test('a namespace with many noisy Pods loses only its own log lines', async (t) => {
  const { history, log, write } = smallHistory(t);
  write('quiet', 'shop', 600);
  for (let job = 0; job < 12; job += 1) {
    write('batch', `job${job}`, 2500);
    await history.tidy();
  }
  t.is((await textsOf(history, { isSought: (run) => run.pod === 'shop' })).length, 600);
  t.deepEqual(await textsOf(history, { isSought: (run) => run.pod === 'job0' }), []);
  t.regex(log.problems.list()[0]?.cause ?? '', /and namespace batch takes/);
  history.close();
});

test('after a crash while two log files were being merged, each line appears exactly once', async (t) => {
  const { directory, history, open, write } = smallHistory(t);
  write('quiet', 'shop', 2500);
  await history.tidy();
  history.close();
  // Recreate the state just after the commit, when both old files still exist.
  const path = (name: string): string => join(directory, `lines-00000${name}`);
  renameSync(path('2.db'), path('3.db'));
  for (const name of ['2.db', '2.db.replaces-1', '2.db.new']) writeFileSync(path(name), readFileSync(path('1.db')));
  const again = open();
  t.is((await textsOf(again, { linesMax: 1e6 })).length, 2500);
  again.close();
  t.deepEqual(readdirSync(directory), ['lines-000002.db', 'lines-000003.db']);
});
