/** Tests of the `kontiki sim` command line. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { playToSimVerdict, type PrintLine } from '#src/cli/sim/sim-verdict.ts';
import { huntWithRandomRuns, SIM_FLAGS, simCommand } from '#src/cli/sim/sim.ts';
import { readFlags } from '#src/cli/usage.ts';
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
  t.is(lines.length, 6);
  t.regex(lines[0] ?? '', /^✔ seed 3 calm: 2\d writes acknowledged/);
  t.is(lines[2], '2 of 2 seeds passed');
  t.regex(
    lines[5]!,
    /^✔ sim: no check is broken in 2 seeds\n {2}checked: [^]*no lost write \(\d+ writes\)[^]*models.* disk/,
  );
});

test.serial('kontiki sim prints a failure with the command that reproduces it, and exits with 1', async (t) => {
  const { code, lines } = await printed([
    ...['--seed', '5', '--profile', 'calm', '--writes', '120', '--mutation', 'lost-watch-event'],
  ]);
  t.is(code, 1);
  const told = lines.join('\n');
  t.regex(told, /^✘ sim: seed 5: watch: .*\n {2}cause: "watch"/m);
  t.regex(told, /watch: watcher\d watched from \d+ through \d+ and never got/);
  t.regex(
    told,
    / again: npm run -s kontiki -- sim --seed 5 --profile calm --nodes 3 --writes 120 --mutation lost-watch-event$/m,
  );
});

test.serial(
  'a consensus-tier failure prints the commands to shrink it and to replay the result, and shrinking a passing seed writes no file',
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

    const shrunk = await printed([...failing, '--seed', '3', '--shrink', '--json', file]);
    t.true(shrunk.lines.join('\n').includes(`  again: npm run -s kontiki -- lab replay ${file}\n`));
  },
);

test.serial('kontiki sim rejects an invalid flag and names it', async (t) => {
  await t.throwsAsync(simCommand(['--profile', 'cruel']), { message: /--profile is 'cruel'.*calm, flaky, hostile/ });
  await t.throwsAsync(simCommand(['--mutation', 'x']), { message: /--mutation is 'x'.*ack-before-sync/ });
  await t.throwsAsync(simCommand(['--mutation', 'same-ordinals']), { message: /add --tier federation/ });
  await t.throwsAsync(simCommand(['--story']), { message: /--story needs --tier federation/ });
});

test.serial('kontiki sim writes the verdict beside its totals, and as a JUnit report', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-sim-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const json = join(directory, 'json');
  const junit = join(directory, 'junit');
  const seed = ['--seed', '3', '--profile', 'calm', '--writes', '20'];
  await printed([...seed, '--json', json]);
  const totals = { seeds: 1, failed: 0, violations: {}, counts: { leaderChanges: 0, unknown: 0 } };
  t.like(JSON.parse(readFileSync(json, 'utf8')), { ...totals, outcome: 'passed' });
  t.like(await printed([...seed, '--coverage', '--junit', junit]), { code: 1 });
  t.regex(readFileSync(junit, 'utf8'), /<failure message="never reached: /);
});

test.serial('a seed of the federation names what it has checked', async (t) => {
  const { code, lines } = await printed(['--tier', 'federation', '--profile', 'calm', '--nodes', '1']);
  t.is(code, 0);
  t.regex(lines.at(-1)!, /checked: [^]*no needless loss of replicas[^]*models.* disk/);
});

test.serial(
  'planted bugs that the time did not suffice for are not judged, with the documented exit code',
  async (t) => {
    const hunt = (print: PrintLine) => huntWithRandomRuns({ minutes: 0, seed: 1, print });
    const { mock: log } = mock.method(console, 'log', () => undefined);
    t.teardown(() => log.restore());
    t.is(await playToSimVerdict(readFlags(['--mutants'], SIM_FLAGS), hunt), 1);
    t.regex(String(log.calls.at(-1)!.arguments[0]), /^\? sim --mutants: not judged: 0 of \d+ mutants found/);
  },
);

test.serial(
  'a seed that Kontiki itself cannot play is not judged, and a core that does not load is a mistake',
  async (t) => {
    const fail = (): never => {
      throw new Error('an accident');
    };
    mock.method(process, 'on', fail, { times: 1 });
    const { code, lines } = await printed(['--tier', 'consensus', '--seed', '3']);
    t.is(code, 3);
    t.regex(lines.at(-1)!, /^\? sim: not judged: seed \d+ could not be played: Error: an accident/);
    const main = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
    t.is(spawnSync(process.execPath, [main, 'sim', '--tier', 'consensus', '--core', './absent.ts']).status, 2);
  },
);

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
