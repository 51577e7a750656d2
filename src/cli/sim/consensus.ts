/** `kontiki sim --tier consensus`: runs a seed or a recorded test case, or shrinks a failure. */
import { readFile } from 'node:fs/promises';
import { type ConsensusSimCase, type ConsensusSimResult, randomConsensusSimCase } from '#src/sim/consensus/run.ts';
import { withCanonicalFaultNames } from '#src/sim/consensus/faults.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { SeedEvidence } from '#src/lab/simulated/seed-evidence.ts';
import { shrinkConsensusCase } from '#src/sim/consensus/shrink.ts';
import { runConsensusCase } from '#src/lab/real/simulation/consensus-case.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { resolveOutputFlags } from '../output-flags.ts';
import { type ParsedFlags, quoteShellWord, UsageError } from '../usage.ts';
import type { PrintLine, SimResult } from './sim-verdict.ts';
import type { SimOptions } from '#src/lab/simulated/seed-options.ts';
import type { SimSeedOutcome } from '#src/lab/simulated/seed-totals.ts';

const shrinkRunsMax = 400;

export async function runConsensusSimulation(seed: number, wanted: SimOptions): Promise<SimSeedOutcome> {
  const startedMs = performance.now();
  const result = await runConsensusCase(caseOf(seed, wanted));
  const tookMs = performance.now() - startedMs;
  return {
    failed: result.violations.length > 0,
    virtualMs: result.virtualMs,
    counts: { events: eventsOf(result), seeds: 1, ...result.counts },
    faults: result.faultsByKind,
    marks: result.marks,
    violations: result.violations,
    applied: result.applied,
    models: result.models,
    again: repeatCommand(seed, wanted),
    traceHash: result.traceHash,
    lines: linesOf(result, tookMs, [
      `again: ${repeatCommand(seed, wanted)}`,
      `shrink: ${KONTIKI_INVOCATION} sim --shrink --seed ${seed} ${optionsOf(wanted)} --json seed-${seed}.json`,
    ]),
  };
}

/** `sim --faults`, which keeps its own output and exit codes beside `lab replay`. */
export async function replayConsensusCaseFile(path: string, flags: ParsedFlags): Promise<number> {
  const [out] = await resolveOutputFlags(flags, ['json']);
  const startedMs = performance.now();
  const result = await runConsensusCase(await readConsensusCaseFile(path));
  console.log(
    linesOf(result, performance.now() - startedMs, [`again: ${KONTIKI_INVOCATION} lab replay ${path}`]).join('\n'),
  );
  await out?.write(`${JSON.stringify(result)}\n`);
  return result.violations.length > 0 ? 1 : 0;
}

/** Finds the first of these seeds that fails, and shrinks it to the smallest failing test case, which `caseFile` is to get. */
export async function shrinkFirstFailingSeed(
  { first, count, caseFile }: { first: number; count: number; caseFile: string | undefined },
  wanted: SimOptions,
  print: PrintLine,
): Promise<SimResult> {
  const evidence = new SeedEvidence();
  for (let seed = first; seed < first + count; seed += 1) {
    const result = await runConsensusCase(caseOf(seed, wanted));
    if (result.violations.length === 0) {
      evidence.add(seed, result, repeatCommand(seed, wanted));
      continue;
    }
    const { saved, isShrunk } = await shrinkAndPrint(result, print);
    const again =
      isShrunk && caseFile !== undefined
        ? `${KONTIKI_INVOCATION} lab replay ${quoteShellWord(caseFile)}`
        : repeatCommand(seed, wanted);
    evidence.add(seed, result, again);
    return { evidence: evidence.sum(), saved };
  }
  const which = count === 1 ? `seed ${first} passes` : `seeds ${first} to ${first + count - 1} pass`;
  print(`${which} with ${optionsOf(wanted)}; there is nothing to shrink`);
  print('a failed run prints a line that starts with shrink: and has all its flags');
  return { evidence: evidence.sum(), saved: null };
}

/** Returns the case to save. */
async function shrinkAndPrint(
  failed: ConsensusSimResult,
  print: PrintLine,
): Promise<{ saved: object; isShrunk: boolean }> {
  print(`seed ${failed.seed}: ${failed.violations[0]?.kind}`);
  const found = await shrinkConsensusCase({
    failed,
    run: runConsensusCase,
    runsMax: shrinkRunsMax,
    note: ({ runs, faults, clients, voters }) =>
      print(`  run ${runs}: ${faults} faults, ${clients} clients, ${voters} voters`),
  });
  if (!found) {
    print(`seed ${failed.seed} fails, but its recorded faults alone do not reproduce the failure`);
    return { saved: { violations: failed.violations, case: failed.played }, isShrunk: false };
  }
  print(`${found.kind}: ${found.message}`);
  for (const { atMs, kind, nodes, lastsMs, amount } of found.played.faults ?? [])
    print(`  ${atMs.toFixed(0)} ms: ${kind} ${nodes.join(', ')} for ${lastsMs} ms (${amount})`);
  return { saved: { kind: found.kind, message: found.message, case: found.played }, isShrunk: true };
}

function caseOf(seed: number, { profile, nodes, mutation, core }: SimOptions): ConsensusSimCase {
  const drawn = randomConsensusSimCase({ seed, profile, nodes, mutations: mutation === 'none' ? [] : [mutation] });
  return core === undefined ? drawn : { ...drawn, core };
}

/** The simulation settings that every consensus test case must have. A run that lacks any of them would never end. */
const KNOBS: Partial<Record<keyof ConsensusSimCase['knobs'], 'number' | 'object'>> = {
  voters: 'number',
  safetyMs: 'number',
  walSegmentBytes: 'number',
  syncMs: 'number',
  faultEveryMs: 'number',
  faultLastsMs: 'number',
  replica: 'object',
  quality: 'object',
  clocks: 'object',
  weights: 'object',
  clients: 'object',
};

/**
 * Reads a recorded consensus test case from a file.
 * @throws UsageError if the file is missing or contains no test case.
 */
export async function readConsensusCaseFile(path: string): Promise<ConsensusSimCase> {
  let read: unknown;
  try {
    read = JSON.parse(await readFile(path, 'utf8'));
  } catch (error) {
    throw new UsageError(`--faults ${path} cannot be read: ${errorMessageOf(error)}`);
  }
  return parseConsensusCase(read, `--faults ${path}`);
}

/**
 * Validates a parsed consensus test case. `name` is what error messages call it.
 * @throws UsageError if it is invalid.
 */
export function parseConsensusCase(read: unknown, name: string): ConsensusSimCase {
  const found = (read as { case?: unknown } | null)?.case ?? read ?? {};
  const { seed, knobs, faults, mutations } = found as Partial<ConsensusSimCase>;
  if (typeof seed !== 'number' || !isObject(knobs) || !Array.isArray(faults) || !Array.isArray(mutations))
    throw new UsageError(`${name} is not a recorded case: it needs 'seed', 'knobs', 'faults' and 'mutations'`);
  const wrong = Object.entries(KNOBS).find(([name, type]) => {
    const value = knobs[name as keyof typeof knobs];
    return type === 'object' ? !isObject(value) : typeof value !== type;
  });
  if (wrong !== undefined) throw new UsageError(`${name}: 'knobs.${wrong[0]}' is required and must be ${wrong[1]}`);
  return withCanonicalFaultNames(found as ConsensusSimCase);
}

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

const eventsOf = ({ counts }: ConsensusSimResult): number => counts.messages + counts.timers + counts.disk;

const repeatCommand = (seed: number, wanted: SimOptions): string =>
  `${KONTIKI_INVOCATION} sim --seed ${seed} ${optionsOf(wanted)}`;

function optionsOf({ profile, nodes, mutation, core }: SimOptions): string {
  return [
    `--tier consensus --profile ${profile}`,
    ...(nodes === undefined ? [] : [`--nodes ${nodes}`]),
    ...(mutation === 'none' ? [] : [`--mutation ${mutation}`]),
    ...(core === undefined ? [] : [`--core ${typeof core === 'string' ? core : `'${core.run.join(' ')}'`}`]),
  ].join(' ');
}

function linesOf(result: ConsensusSimResult, tookMs: number, next: string[]): string[] {
  const { seed, counts, virtualMs, violations, traceHash, played: run } = result;
  const failed = violations.length > 0;
  const lines = [
    `${failed ? '✘' : '✔'} seed ${seed} ${run.profile}, ${run.knobs.voters} voters: ${counts.acknowledged} writes acknowledged, ` +
      `${counts.unknown} unknown, ${counts.leaderChanges} leader changes, ${counts.configurations} configurations, ` +
      `${run.faults?.length ?? 0} faults, ${eventsOf(result)} events in ${(virtualMs / 1000).toFixed(1)} s ` +
      `(took ${(tookMs / 1000).toFixed(2)} s), trace ${traceHash}`,
  ];
  if (!failed) return lines;
  for (const { kind, message } of violations) lines.push(`    ${kind}: ${message}`);
  lines.push(`  drawn: ${JSON.stringify(run.knobs)}`, result.details, ...next.map((line) => `  ${line}`));
  return lines;
}
