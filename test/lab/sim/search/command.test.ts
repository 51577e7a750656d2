/** `kontiki sim --search` and `--replay` as they are typed. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { simCommand } from '#src/cli/sim/sim.ts';
import { UsageError } from '#src/cli/usage.ts';

const CUT = 'test/lab/sim/search/cases/cut-raises-term.json';
const folder = mkdtempSync(join(tmpdir(), 'kontiki-search-'));
test.after.always(() => rmSync(folder, { recursive: true }));

async function printed(...args: string[]): Promise<{ code: number; text: string }> {
  const lines: string[] = [];
  const original = console.log;
  console.log = (line: string) => void lines.push(line);
  try {
    return { code: await simCommand(args), text: lines.join('\n') };
  } finally {
    console.log = original;
  }
}

test.serial('a finding is told as a story and saved, and the saved case tells the same', async (t) => {
  const file = join(folder, 'case.json');
  const found = await printed('--search', '--world', 'core', '--mutation', 'vote-for-shorter-log', '--json', file);
  t.is(found.code, 1);
  t.regex(found.text, /^ +\d+\. n\d gets from n\d a vote in term \d → leads in term \d/m);
  t.regex(found.text, /^✘ Leader Completeness: .*\nagain: .* sim --replay .*case\.json$/m);
  const again = await printed('--replay', file);
  t.is(again.code, 1);
  t.true(found.text.includes(again.text));
});

test.serial('without a finding it says what it has covered, and what not', async (t) => {
  const { code, text } = await printed('--search', '--world', 'core', '--seconds', '1');
  t.is(code, 0);
  t.regex(
    text,
    /^core: [\d,]+ states in [\d.]+ s \([\d,]+ a second\), [\d,]+ situations in \d+ setups, \d+ of \d+ marked/,
  );
  t.regex(text, /^ {2}never reached: raft: /m);
});

test.serial('it finds the mistake in rules of your own', async (t) => {
  const rules = 'test/lab/rules/never-stands.ts';
  const { code, text } = await printed('--search', '--world', 'core', '--rules', rules);
  t.is(code, 1);
  t.regex(text, /^✘ Liveness: /m);
});

test.serial('it finds the mistake in a core of your own', async (t) => {
  const file = join(folder, 'hasty-raft.mts');
  const example = readFileSync('cluster-config/experiments/cores/raft.ts', 'utf8');
  writeFileSync(file, example.replace('matches[Math.floor(matches.length / 2)]', 'matches[0]'));
  const { code, text } = await printed('--search', '--core', file, '--seed', '3');
  t.is(code, 1);
  t.regex(text, /^✘ (consensus|diverged|linearizability|rule)/m);
});

test.serial('flags that do not fit, and files that are no case, are refused', async (t) => {
  const file = join(folder, 'other.json');
  writeFileSync(file, '{ "world": "core", "setup": {}, "steps": [] }');
  const refusals: [string[], RegExp][] = [
    [['--world', 'core'], /^--world belongs to --search/],
    [['--search', '--profile', 'calm'], /^--profile belongs to random runs/],
    [['--search', '--world', 'core', '--mutation', 'no-dedup'], /does not take this --mutation; choose replicas/],
    [['--search', '--world', 'replicas', '--exhaustive'], /needs a world with small bounds/],
    [['--search', '--older', folder], /name a checkout of a release/],
    [['--replay', file, '--seed', '2'], /leave out --seed/],
    [['--replay', file], /'setup\.voters' is missing; it must be a whole number from 1 to 9/],
    [['--replay', CUT, '--core', 'kontiki'], /the world 'core', which takes no --core/],
    [['--search', '--rules', join(folder, 'none.ts')], /none\.ts cannot be imported/],
    [['--replay', CUT, '--rules', 'src/base/shape.ts'], /must have its rules as 'export default/],
    [['--replay', 'package.json'], /is no case of --search/],
  ];
  for (const [args, message] of refusals) await t.throwsAsync(simCommand(args), { message, instanceOf: UsageError });
});

test.serial('other rules can be tried on a case, and steps that are then not possible are named', async (t) => {
  const { code, text } = await printed('--replay', CUT, '--rules', 'test/lab/rules/never-stands.ts');
  t.is(code, 0);
  t.regex(text, /^ +\d+\. not possible here: \{"do":"deliver"/m);
  t.regex(text, /^\? no guarantee is broken, but \d+ of \d+ steps were not possible/m);
  t.regex(text, /2\{123\+4\} makes n1, n2, n3 voters/);
});

test.serial('a stale read of whole replicas is told, under a plain verdict', async (t) => {
  const rules = join(folder, 'trust.mts');
  writeFileSync(rules, "export default { reads: () => 'trust' };");
  const { text } = await printed('--replay', 'test/lab/sim/search/paused-leader.json', '--rules', rules);
  t.regex(text, /n\d got a read at [\d.]+ ms, when entry \d+ was committed, .*\n✘ consensus: n\d may answer a read/);
});

test.serial('Ctrl-C prints the totals so far', async (t) => {
  const listeners = process.listenerCount('SIGINT');
  const searching = printed('--search', '--world', 'replicas', '--seconds', '5');
  const isOver = searching.then(() => true);
  while (process.listenerCount('SIGINT') === listeners) if (await Promise.race([isOver, setImmediate(false)])) break;
  process.emit('SIGINT');
  const { code, text } = await searching;
  t.is(code, 130);
  t.regex(text, /^replicas: [\d,]+ states in [^]*^interrupted; no guarantee was broken so far$/m);
});

test('a module that does not return ends the process with its name', (t) => {
  const script = `import { watched } from '${import.meta.resolve('#src/cli/sim/watchdog.ts')}'; await watched(['mine.ts'], () => { for (;;); }, 0.2);`;
  const path = join(folder, 'hangs.mts');
  writeFileSync(path, script);
  const { status, stderr } = spawnSync(process.execPath, [path], { encoding: 'utf8', timeout: 60_000 });
  t.is(status, 1);
  t.regex(stderr, /^✘ a call has not returned after 0.2 s .* endless loop in mine\.ts\n$/);
});
