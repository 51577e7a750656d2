/**
 * Mutation testing for `kontiki sim --search`. Each generated mutant drops a condition, flips a comparison or skips a
 * call, and the search must detect it.
 *   node test/scripts/mutate.ts run PATH... [--seed 1] [--count 30] [--seconds 20] [--from 1] [--to N] [--again] [--skip-coverage]
 *   node test/scripts/mutate.ts list PATH... [--seed 1] [--count 30]     the sample, without a search
 *   node test/scripts/mutate.ts one ID... [--seed 1] [--seconds 20]      searches for single mutants
 *   node test/scripts/mutate.ts lines PATH... [--seed 1] [--seconds 20]  the lines that no world executes
 * The checkout is not changed. Verdicts are cached in .cache/mutate, so `run` continues where it stopped; `--again`
 * repeats the survivors.
 * `run` first measures which code the worlds execute, and skips mutants elsewhere. For a small sample `--skip-coverage`
 * is quicker.
 * mutate/harmless.json lists the survivors that break no guarantee, each with its reason (model-labelled).
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { CACHE, casePathOf, Execution, judge, sourceOf, type Verdict } from './mutate/judge.ts';
import { diffOf, mistakesIn, shuffled, statementsIn, type Mistake } from './mutate/mistakes.ts';
import { filesIn, OUTSIDE, worldsOf } from './mutate/scope.ts';

/**
 * V8 runs slower while it collects coverage. The extra time keeps code that a normal search reaches from being reported
 * as unexecuted.
 */
const COVERAGE_TIME_FACTOR = 2;
const HARMLESS = JSON.parse(sourceOf('test/scripts/mutate/harmless.json')) as Record<string, string>;

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    seed: { type: 'string', default: '1' },
    count: { type: 'string', default: '30' },
    seconds: { type: 'string', default: '20' },
    from: { type: 'string', default: '1' },
    to: { type: 'string' },
    'skip-coverage': { type: 'boolean', default: false },
    again: { type: 'boolean', default: false },
  },
});
const [command = '', ...targets] = positionals;
const effort = { seed: positive('seed'), seconds: positive('seconds') };
const execution = new Execution({ ...effort, seconds: COVERAGE_TIME_FACTOR * effort.seconds });
const action = new Map(Object.entries({ run, list, one, lines })).get(command);
if (action === undefined || targets.length === 0)
  throw new Error('usage: mutate.ts run|list|lines PATH... or mutate.ts one ID...; the head of the file has the flags');
action();

function positive(flag: 'seed' | 'count' | 'seconds' | 'from' | 'to'): number {
  const text = values[flag] ?? values.count;
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${flag} is '${text}'; it must be a whole number from 1`);
  return Number(text);
}

function filesInside(): string[] {
  const files = filesIn(targets);
  for (const file of files) if (file in OUTSIDE) console.log(`outside: ${file} (${OUTSIDE[file]})`);
  return files.filter((file) => !(file in OUTSIDE));
}

function drawSample(): Mistake[] {
  const all = filesInside().flatMap((file) => mistakesIn(file, sourceOf(file)));
  const sample = shuffled(all, effort.seed).slice(0, positive('count'));
  console.log(`${sample.length} of ${all.length} possible mistakes, seed ${effort.seed}`);
  return sample;
}

function describe(mistake: Mistake): string {
  const { file, line, kind, id } = mistake;
  return `${file}:${line} ${kind} (${id})\n${diffOf(sourceOf(file), mistake)}`;
}

function summarize({ outcome, seconds, how = '' }: Verdict): string {
  return `${outcome === 'found' ? '✔' : '✘'} ${outcome}, ${seconds.toFixed(1)} s ${how.slice(0, 120)}`;
}

function list(): void {
  for (const [at, mistake] of drawSample().entries()) console.log(`${at + 1}. ${describe(mistake)}`);
}

function one(): void {
  for (const id of targets) {
    const file = id.split('#')[0]!;
    const mistake = mistakesIn(file, sourceOf(file)).find((candidate) => candidate.id === id);
    if (mistake === undefined) throw new Error(`${file} has no mistake ${id}; 'list' shows the ids`);
    const verdict = judge(mistake, worldsOf(file), effort);
    console.log(`${describe(mistake)}\n${summarize(verdict)}`);
    if (verdict.outcome !== 'found') process.exitCode = 1;
    else if (existsSync(casePathOf(id))) console.log(`its steps: ${casePathOf(id)}`);
  }
}

function run(): void {
  const sample = drawSample();
  const path = join(CACHE, `controlled-verdicts-seed-${effort.seed}-${effort.seconds}s.json`);
  const verdicts = (existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}) as Record<string, Verdict>;
  mkdirSync(CACHE, { recursive: true });
  for (const mistake of sample.slice(positive('from') - 1, positive('to'))) {
    const { id, file, start, line } = mistake;
    const isOpen = values.again && verdicts[id]?.outcome !== 'found' && !(id in HARMLESS);
    if (id in verdicts && !isOpen) continue;
    const worlds = values['skip-coverage'] ? worldsOf(file) : execution.worldsAt(file, start);
    verdicts[id] = worlds.length === 0 ? { outcome: 'not executed', seconds: 0 } : judge(mistake, worlds, effort);
    writeFileSync(path, JSON.stringify(verdicts, undefined, 2));
    console.log(`${sample.indexOf(mistake) + 1}. ${file}:${line} ${summarize(verdicts[id])}`);
  }
  const tried = sample.filter(({ id }) => id in verdicts);
  const survivors = tried.filter(({ id }) => verdicts[id]!.outcome !== 'found');
  for (const mistake of survivors) {
    const reason = HARMLESS[mistake.id];
    console.log(`\n${verdicts[mistake.id]!.outcome}: ${describe(mistake)}${reason ? `\nharmless: ${reason}` : ''}`);
  }
  const found = tried.length - survivors.length;
  const harmless = survivors.filter(({ id }) => id in HARMLESS).length;
  console.log(
    `\nfound ${found} of ${tried.length - harmless} harmful mistakes; ${harmless} harmless, ${sample.length - tried.length} not tried`,
  );
}

function lines(): void {
  let total = 0;
  let unexecuted = 0;
  for (const file of filesInside()) {
    const statements = statementsIn(sourceOf(file));
    const all = [...new Set(statements.map(({ line }) => line))];
    const missed = new Set(
      statements.filter(({ offset }) => execution.worldsAt(file, offset).length === 0).map(({ line }) => line),
    );
    total += all.length;
    unexecuted += missed.size;
    if (missed.size > 0) console.log(`${file}: ${missed.size === all.length ? 'all' : spansOf(all, missed)}`);
  }
  console.log(`no world executes ${unexecuted} of ${total} lines with statements`);
}

/** Formats the chosen lines as spans, joining lines that are adjacent in `all`, as in `3-9, 14`. */
function spansOf(all: readonly number[], chosen: ReadonlySet<number>): string {
  const spans: number[][] = [];
  for (const [at, line] of all.entries()) {
    if (!chosen.has(line)) continue;
    if (chosen.has(all[at - 1] ?? 0)) spans.at(-1)![1] = line;
    else spans.push([line]);
  }
  return spans.map((span) => span.join('-')).join(', ');
}
