/**
 * Tests that container output is read from the engines' log files completely and exactly once, across reader restarts
 * and log rotation.
 */
import {
  appendFileSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { createContainerLogReader } from '#src/telemetry/logs/files/containers.ts';
import { createFileLogFollower, type LogFollower, type LogReadResult } from '#src/telemetry/logs/files/follower.ts';
import { compileLogLineFilter } from '#src/telemetry/logs/files/leave-out.ts';
import { createMachineFiles } from '#src/telemetry/logs/files/folder.ts';
import { allocateLogReadBuffer, type LogFileReader, openLogFile } from '#src/telemetry/logs/files/log-file.ts';
import { createLogTimeParser, parseRawLogLine } from '#src/telemetry/logs/files/raw-lines.ts';
import { LOG_LINE_CHARS_MAX } from '#src/telemetry/logs/line.ts';
import { openLogHistory } from '#src/telemetry/logs/store/history.ts';
import { readContainerRunLogLines } from '#src/telemetry/logs/store/ranges.ts';
import type { TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const TIME = '2026-12-21T07:58:29.123456789Z';
const cri = (text: string, tag = 'F', stream = 'stdout'): string => `${TIME} ${stream} ${tag} ${text}\n`;
const docker = (log: string): string => `${JSON.stringify({ log, stream: 'stderr', time: TIME })}\n`;

function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-logs-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

function follow(t: ExecutionContext, path: string, position?: string): LogFollower {
  let file: LogFileReader | undefined;
  t.teardown(() => file?.close());
  return createFileLogFollower(
    async (from) => (file ??= openLogFile(path, from)).read(allocateLogReadBuffer()),
    position,
  );
}

/** Reads the log until no more lines are available. */
async function readAll(
  t: ExecutionContext,
  path: string,
  position?: string,
): Promise<{ texts: string[]; position: string | undefined }> {
  const follower = follow(t, path, position);
  const texts: string[] = [];
  let last: LogReadResult | undefined;
  for (
    let taken = await follower.read();
    taken !== undefined;
    taken = taken.hasMore ? await follower.read() : undefined
  ) {
    last = taken;
    texts.push(...taken.lines.map(({ text }) => text));
  }
  return { texts, position: last?.position ?? position };
}

test('Docker and CRI log lines are parsed into time, stream and text', (t) => {
  const timeOf = createLogTimeParser();
  const atUs = Date.UTC(2026, 11, 21, 7, 58, 29) * 1000 + 123_456;
  const of = (line: string) => parseRawLogLine(Buffer.from(line.slice(0, -1)), timeOf);
  t.deepEqual(of(cri('a b')), { atUs, stream: 'stdout', isPart: false, text: 'a b' });
  t.deepEqual(of(cri('', 'P', 'stderr')), { atUs, stream: 'stderr', isPart: true, text: '' });
  t.deepEqual(of(docker('a\n')), { atUs, stream: 'stderr', isPart: false, text: 'a' });
  t.deepEqual(of(docker('a')), { atUs, stream: 'stderr', isPart: true, text: 'a' });
  t.is(of(`{"log":"cut of\n`), undefined);
  t.is(of('no time at all here\n'), undefined);
  t.is(timeOf('2026-12-21T07:58:29.5Z'), atUs - 123_456 + 500_000);
  t.is(timeOf('2026-12-21T07:58:30Z'), atUs - 123_456 + 1_000_000);
});

test('the log follower resumes at its position and waits for an incomplete line', async (t) => {
  const path = join(folderOf(t), '0.log');
  writeFileSync(path, cri('one') + cri('two').slice(0, -3));
  const first = await readAll(t, path);
  t.deepEqual(first.texts, ['one']);
  appendFileSync(path, cri('two').slice(-3) + cri('three'));
  const second = await readAll(t, path, first.position);
  t.deepEqual(second.texts, ['two', 'three']);
  t.deepEqual((await readAll(t, path, second.position)).texts, []);
});

test('partial log lines are joined across a restart and a rotation, and an overlong line is truncated with a marker', async (t) => {
  const path = join(folderOf(t), '0.log');
  writeFileSync(path, cri('be', 'P') + cri('between', 'F', 'stderr'));
  const first = await readAll(t, path);
  t.deepEqual(first.texts, ['between']);
  renameSync(path, `${path}.1`);
  writeFileSync(
    path,
    cri('gun') + Array.from({ length: 100 }, () => cri('x'.repeat(10_000), 'P')).join('') + cri('end'),
  );
  const { texts } = await readAll(t, path, first.position);
  t.is(texts[0], 'begun');
  t.is(texts.length, 2);
  t.true(texts[1]?.startsWith('xxx'));
  t.true(texts[1]?.endsWith(`… (${1_000_003 - LOG_LINE_CHARS_MAX} more bytes were left out)`));
});

test('the log follower first reads files that were rotated while it was down, and reports files that are gone', async (t) => {
  const path = join(folderOf(t), '0.log');
  writeFileSync(path, cri('one'));
  const { position } = await readAll(t, path);
  appendFileSync(path, cri('two'));
  renameSync(path, `${path}.1`);
  writeFileSync(path, cri('three'));
  t.deepEqual((await readAll(t, path, position)).texts, ['two', 'three']);
  renameSync(path, `${path}.1`);
  writeFileSync(path, cri('four'));
  const late = follow(t, path, position);
  const taken = await late.read();
  t.deepEqual([taken?.lines.map(({ text }) => text), taken?.hasLost], [['three'], true]);
});

test('the log follower reads a new file from the start even if it reuses the old inode', async (t) => {
  const path = join(folderOf(t), '0.log');
  writeFileSync(path, cri('one') + cri('two'));
  const { position } = await readAll(t, path);
  // Rewrite the same file with other content, which looks like a new file that reuses the old inode.
  truncateSync(path, 0);
  appendFileSync(path, cri('other') + cri('lines') + cri('here'));
  t.deepEqual((await readAll(t, path, position)).texts, ['other', 'lines', 'here']);
});

test('a deleted log file is read to its end, including an unfinished last line', async (t) => {
  const path = join(folderOf(t), '0.log');
  writeFileSync(path, cri('one') + cri('half', 'P'));
  const follower = follow(t, path);
  t.deepEqual(
    (await follower.read())?.lines.map(({ text }) => text),
    ['one'],
  );
  linkSync(path, `${path}.other`);
  appendFileSync(`${path}.other`, cri('last', 'F', 'stderr'));
  rmSync(path);
  t.deepEqual(
    (await follower.read())?.lines.map(({ text }) => text),
    ['last'],
  );
  const end = await follower.read();
  t.deepEqual([end?.lines.map(({ text }) => text), end?.isGone], [['half'], true]);
});

/** Sets up one container's log file as a node has it, and the history that is built from it. */
function containerLab(t: ExecutionContext) {
  const data = folderOf(t);
  const folder = join(data, 'pods', 'shop_web_u1', 'main');
  for (const one of [folder, join(data, 'containers'), join(data, 'history')]) mkdirSync(one, { recursive: true });
  const path = join(folder, '0.log');
  writeFileSync(path, '');
  const link = join(data, 'containers', 'web_shop_main-abc.log');
  symlinkSync('../pods/shop_web_u1/main/0.log', link);
  const { clock, move } = byHand();
  let nowMs = Date.now();
  const log = memoryLog();
  const limits = { bytesMax: 2 ** 30, ageMsMax: 86_400_000 };
  const history = openLogHistory({ directory: join(data, 'history'), limits, now: () => steadyAt(nowMs), log });
  const restarts: TelemetryPodInfo['restarts'] = [];
  const containers = createContainerLogReader({
    files: createMachineFiles(data, clock),
    history,
    log,
    leaveOut: () => '',
    nowMs: () => nowMs,
    factsOf: (pods) => Promise.resolve(pods.map((pod) => ({ ...pod, labels: {}, ips: [], restarts: [...restarts] }))),
    outputOf: () => Promise.reject(new Error('there is a file')),
  });
  t.teardown(() => {
    containers.close();
    history.close();
  });
  const look = async (): Promise<string[]> => {
    nowMs += 10_000;
    await containers.readNewLines();
    return [...history.sources.values()]
      .flatMap((source) => readContainerRunLogLines(history, source, 0, 1000))
      .map(({ text }) => text);
  };
  return { path, link, look, move, restarts, containers, log };
}

/** Whether this process has a file open, even a deleted one. */
const isOpen = (path: string): boolean =>
  readdirSync('/proc/self/fd').some((descriptor) => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`).startsWith(path);
    } catch {
      return false; // The descriptor of the listing itself is closed by now.
    }
  });
const onLinux = needs('/proc', process.platform === 'linux');

onLinux('an empty log whose file disappears before its link is closed when the link is removed', async (t) => {
  const c = containerLab(t);
  await c.look();
  t.true(isOpen(c.path));
  rmSync(c.path);
  symlinkSync(`${c.path}.gone`, c.path);
  await c.look();
  for (const path of [c.path, c.link]) rmSync(path);
  await c.look();
  t.false(isOpen(c.path));
  t.deepEqual(c.log.lines, []);
});

onLinux(
  'a removed log is closed while nothing reads, as on a full disk, and its unfinished line is stored',
  async (t) => {
    const c = containerLab(t);
    writeFileSync(c.path, cri('one') + cri('fatal', 'P'));
    await c.look();
    for (const path of [c.path, c.link]) rmSync(path);
    c.move(120_000);
    t.true(isOpen(c.path));
    c.move(60_000);
    t.false(isOpen(c.path));
    t.deepEqual(await c.look(), ['one', 'fatal']);
  },
);

test('a long pause in reading loses no line of a container that is removed just before its end', async (t) => {
  const c = containerLab(t);
  writeFileSync(c.path, cri('one'));
  await c.look();
  c.move(3_600_000);
  appendFileSync(c.path, cri('two'));
  for (const path of [c.path, c.link]) rmSync(path);
  t.deepEqual(await c.look(), ['one', 'two']);
});

test("a container's last output without a line feed is stored once the container has exited", async (t) => {
  const c = containerLab(t);
  writeFileSync(c.path, docker('starting\n') + docker('fatal: no route'));
  t.deepEqual(await c.look(), ['starting', 'fatal: no route'], 'Docker writes a short part only at the end');
  const other = containerLab(t);
  writeFileSync(other.path, cri('starting') + cri('fatal: no route', 'P'));
  t.deepEqual(await other.look(), ['starting']);
  appendFileSync(other.path, cri(' to db', 'P'));
  t.deepEqual(await other.look(), ['starting'], 'more may come');
  other.restarts.push({ container: 'main', attempt: 1, why: 'it had ended with exit code 1' });
  t.deepEqual(await other.look(), ['starting', 'fatal: no route to db']);
  t.deepEqual(await other.look(), ['starting', 'fatal: no route to db']);
});

test('output that was rotated away before it was read is marked in the history and counted', async (t) => {
  const c = containerLab(t);
  const rotate = (text: string, pauseSeconds: number): void => {
    const lastWrite = Date.now() / 1000 - pauseSeconds;
    utimesSync(c.path, lastWrite, lastWrite);
    renameSync(c.path, `${c.path}.1`);
    writeFileSync(c.path, cri(text));
  };
  writeFileSync(c.path, cri('one'));
  await c.look();
  rotate('two', 0);
  t.deepEqual(await c.look(), ['one', 'two']);
  t.deepEqual(c.containers.gaps(), []);
  for (const text of ['three', 'four', 'five']) rotate(text, 1);
  const texts = await c.look();
  t.is(texts.length, 5);
  t.regex(texts[2] ?? '', /^… \(output may be missing here/);
  t.deepEqual(texts.slice(3), ['four', 'five']);
  t.like(c.containers.gaps(), { length: 1, 0: { count: 1, run: { pod: 'web', container: 'main' } } });
  t.is(c.log.lines.length, 1);
});

test('log lines that match a leaveOut pattern are dropped, and with an invalid pattern all lines are dropped', (t) => {
  const lines = ['user=a', 'password=b', 'Token c'].map((text) => ({ atUs: 1, stream: 'stdout' as const, text }));
  const kept = (text: string) =>
    compileLogLineFilter(text)
      .keep(lines)
      .map((line) => line.text);
  t.deepEqual(kept(''), ['user=a', 'password=b', 'Token c']);
  t.deepEqual(kept('password=\n\n (?i)^token '), ['user=a']);
  t.is(kept('(password').length, 1);
  t.regex(kept('(password')[0] ?? '', /3 lines were left out.*'\(password' is no regular expression/);
  const slow = compileLogLineFilter('^(a+)+$').keep([{ atUs: 1, stream: 'stdout', text: `${'a'.repeat(40)}b` }]);
  t.regex(slow[0]?.text ?? '', /a line was left out.*takes too long/);
});
