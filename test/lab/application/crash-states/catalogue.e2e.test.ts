/**
 * The judge of crash states: the kinds of mistake that others have catalogued, each as a small program with a safe twin,
 * on a real ext4. Each mistake must be found by the record that is there for it, and named. No twin may be blamed.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { CRASH_MISTAKE_KINDS, type CrashMistakeKind } from '#src/lab/application/crash-states/mistake-kinds.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const FOLDER = join(PROJECT, 'cluster-config/experiments/crash-states/catalogue');
const PLAYER = join(import.meta.dirname, 'play-catalogue.ts');

/** The manual's table is the list of what to expect: a program, what shows its mistake, and what that looks like. */
const ROWS = [
  ...readFileSync(join(PROJECT, 'docs/reference/crash-catalogue.md'), 'utf8').matchAll(
    /^\| `([a-z-]+)\.yaml` +\|[^|]+\| ([^|]+)\|([^|]*)\|$/gm,
  ),
].map(([, name = '', shownBy = '', kind = '']) => ({
  name,
  shownBy: /`(.*)`/.exec(shownBy)?.[1],
  kind: /`(.*)`/.exec(kind)?.[1],
}));

interface Played {
  shownBy: string[];
  kinds: CrashMistakeKind[];
  text: string;
}

test('the manual lists each program, and each kind of mistake has one', (t) => {
  t.deepEqual(ROWS.map(({ name }) => `${name}.yaml`).sort(), readdirSync(FOLDER).sort());
  t.deepEqual([...new Set(ROWS.flatMap(({ kind }) => kind ?? []))].sort(), Object.keys(CRASH_MISTAKE_KINDS).sort());
});

for (const { name, shownBy, kind } of ROWS)
  needs('root, FUSE and loop devices', missingHere() === undefined, { serial: true })(
    `${name}: the twin passes, and the mistake ${shownBy === undefined ? 'does not show on ext4' : `is found by ${shownBy}`}`,
    async (t) => {
      t.timeout(300_000);
      // A mount namespace that another test creates meanwhile would keep a copy of our mount, and its page cache.
      const { stdout } = await promisify(execFile)('unshare', [
        '-m',
        process.execPath,
        PLAYER,
        join(FOLDER, `${name}.yaml`),
      ]);
      const [safe, mistake] = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as Played) as [Played, Played];
      t.regex(safe.text, /^✔/);
      t.regex(mistake.text, shownBy === undefined ? /^✔/ : /^✘/);
      if (shownBy === undefined) return;
      t.true(mistake.shownBy.includes(shownBy), mistake.text);
      t.true(
        mistake.kinds.some((one) => one === kind),
        mistake.text,
      );
      if (name === 'sqlite-without-sync') t.regex(mistake.text, /'check' fails: .*index/);
    },
  );

needs('root, FUSE and loop devices', missingHere() === undefined, { serial: true })(
  'a finding names the file that was never synced, and does not blame the change before its cut',
  async (t) => {
    t.timeout(300_000);
    const file = join(import.meta.dirname, 'innocent-log.yaml');
    const { stdout } = await promisify(execFile)('unshare', ['-m', process.execPath, PLAYER, file]);
    const { text } = JSON.parse(stdout) as Played;
    t.regex(
      text,
      /^✘ .* does not work: 'write' fails: .*bad header[^]*still not synced at the end of the recording: header$/m,
    );
    t.notRegex(text, /looks like/);
  },
);
