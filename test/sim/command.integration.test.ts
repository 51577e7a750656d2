/** Tests of the `kontiki sim` command line. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { simCommand } from '#src/cli/sim/sim.ts';
import { isLong } from './seeds.ts';

/** Runs the command and returns its output lines and exit code. */
async function printed(args: string[]): Promise<{ code: number; lines: string[] }> {
  const lines: string[] = [];
  const original = console.log;
  console.log = (line: string) => void lines.push(line);
  try {
    return { code: await simCommand(args), lines };
  } finally {
    console.log = original;
  }
}

test.serial('kontiki sim prints one line per seed and exits with 0 when all pass', async (t) => {
  const { code, lines } = await printed(['--seed', '3', '--seeds', '2', '--profile', 'calm', '--writes', '20']);
  t.is(code, 0);
  t.is(lines.length, 5);
  t.regex(lines[0] ?? '', /^✔ seed 3 calm: 2\d writes acknowledged/);
  t.is(lines[2], '2 of 2 seeds passed');
});

test.serial('kontiki sim prints a failure with the command that reproduces it, and exits with 1', async (t) => {
  const { code, lines } = await printed([
    ...['--seed', '5', '--profile', 'calm', '--writes', '60', '--mutation', 'lost-watch-event'],
  ]);
  t.is(code, 1);
  const told = lines.join('\n');
  t.regex(told, /watch: watcher\d watched from \d+ through \d+ and never got/);
  t.regex(
    told,
    / again: npm run -s kontiki -- sim --seed 5 --profile calm --nodes 3 --writes 60 --mutation lost-watch-event$/m,
  );
});

test.serial(
  'a consensus-tier failure prints the command to shrink it, and shrinking a passing seed writes no file',
  async (t) => {
    const failing = ['--tier', 'consensus', '--profile', 'flaky', '--mutation', 'no-dedup'];
    const found = (await printed([...failing, '--seed', '3'])).lines.join('\n');
    const flags = '--tier consensus --profile flaky --mutation no-dedup';
    t.regex(
      found,
      new RegExp(`^  shrink: npm run -s kontiki -- sim --shrink --seed (\\d+) ${flags} --json seed-\\1\\.json$`, 'm'),
    );

    const directory = mkdtempSync(join(tmpdir(), 'kt-sim-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const file = join(directory, 'f');
    // This seed is one of the quickest to run.
    const passing = ['--tier', 'consensus', '--profile', 'hostile', '--seed', '391'];
    const { code, lines } = await printed([...passing, '--shrink', '--json', file]);
    t.is(code, 0);
    t.is(lines[0], 'seed 391 passes with --tier consensus --profile hostile; there is nothing to shrink');
    t.false(existsSync(file));
  },
);

test.serial('kontiki sim rejects an invalid flag and names it', async (t) => {
  await t.throwsAsync(simCommand(['--profile', 'cruel']), { message: /--profile is 'cruel'.*calm, flaky, hostile/ });
  await t.throwsAsync(simCommand(['--mutation', 'x']), { message: /--mutation is 'x'.*ack-before-sync/ });
  await t.throwsAsync(simCommand(['--mutation', 'same-ordinals']), { message: /add --tier federation/ });
  await t.throwsAsync(simCommand(['--story']), { message: /--story needs --tier federation/ });
});

test.serial('kontiki sim --json prints the totals on one line', async (t) => {
  const { lines } = await printed(['--seed', '3', '--profile', 'calm', '--writes', '20', '--json', '-']);
  t.like(JSON.parse(lines[0] ?? ''), { seeds: 1, failed: 0, violations: {}, counts: { leaderChanges: 0, unknown: 0 } });
});

test.serial(
  'kontiki sim rejects an unwritable output file or an invalid case file before running any seed',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kt-sim-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const message = /--json .*none\/out cannot be written: ENOENT/;
    await t.throwsAsync(simCommand(['--json', join(directory, 'none/out')]), { message });
    const file = join(directory, 'case.json');
    const recorded = JSON.parse(readFileSync(new URL('transcripts/no-dedup.json', import.meta.url), 'utf8')) as {
      case: { knobs: object };
    };
    const cases: [unknown, RegExp][] = [
      [null, /is not a recorded case: it needs 'seed'/],
      [{ seed: 1, knobs: null, faults: [], mutations: [] }, /is not a recorded case/],
      [
        { ...recorded.case, knobs: { ...recorded.case.knobs, syncMs: undefined } },
        /'knobs\.syncMs' is required and must be number/,
      ],
    ];
    for (const [value, refusal] of cases) {
      writeFileSync(file, JSON.stringify(value));
      await t.throwsAsync(simCommand(['--faults', file]), { message: refusal });
    }
  },
);

test.serial(
  'kontiki sim gives the same trace in another process, and exits when its output pipe is closed',
  async (t) => {
    const main = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
    const args = ['--profile', 'calm', '--nodes', '1', '--writes', '1', '--seed', '3'];
    const script = `"$0" "$1" sim ${args.join(' ')} --seeds 1000000 | head -n 1`;
    const first = execFileSync('/bin/sh', ['-c', script, process.execPath, main], { encoding: 'utf8' });
    t.regex(first, /^✔ seed 3 calm.*\n$/);
    const [here = ''] = (await printed(args)).lines;
    const traceOf = (line: string): string | undefined => /, trace ([0-9a-f]{8})$/.exec(line.trim())?.[1];
    t.truthy(traceOf(here));
    t.is(traceOf(first), traceOf(here));
  },
);

/** Each `kontiki sim` command line in the documentation, with the output shown below it. */
const shown = ['reference/commands', 'simulator'].flatMap((page) => [
  ...readFileSync(new URL(`../../docs/${page}.md`, import.meta.url), 'utf8').matchAll(
    /^\$ kontiki sim (.*)\n((?:(?!\$ |```).*\n)+)/gm,
  ),
]);

/** Any change to consensus or to the simulator may change this output. */
for (const [, flags = '', output = ''] of isLong ? shown : []) {
  test.serial(`the documentation shows the actual output of kontiki sim ${flags}`, async (t) => {
    const lines = (await printed(flags.split(' '))).lines.flatMap((told) => told.split('\n'));
    let from = 0;
    for (const line of output.trimEnd().split('\n')) {
      // An ellipsis stands for the rest of a line or for omitted lines.
      const start = line.replace(/ ?…$/, '');
      const at = lines.findIndex((one, place) => place >= from && one.startsWith(start));
      t.true(at >= 0, `not printed: ${line}\n${lines.slice(0, 40).join('\n')}`);
      from = at + 1;
    }
  });
}
