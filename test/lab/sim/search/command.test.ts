/** `kontiki sim --search` and `--replay` as they are typed. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { simCommand } from '#src/cli/sim/sim.ts';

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
  const { code, text } = await printed('--search', '--core', file);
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
    [['--replay', file], /has a setup or step that the world 'core' cannot play/],
    [['--replay', 'package.json'], /is no case of --search/],
  ];
  for (const [args, message] of refusals) await t.throwsAsync(simCommand(args), { message });
});
