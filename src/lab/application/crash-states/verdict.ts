/** The verdict of a crash-consistency test, with a summary of the disk states that were tried. Pure. */
import { JOURNAL_COMMITS } from '#src/base/crash-states.ts';
import type { CheckCount } from '#src/sim/check.ts';
import { decideVerdict, type LabEvidence, type LabFinding, type LabVerdict } from '../../verdict/verdict.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import { counted } from '../findings.ts';
import { CRASH_MISTAKE_KINDS } from './mistake-kinds.ts';
import { DRAWN_SUBSETS } from './subsets.ts';
import type { CrashFinding, CrashRound, CrashRoundKind, CrashStatesRun } from './testbed.ts';

const NOUNS: Record<CrashRoundKind, string> = {
  crash: 'crash state',
  'torn-sector': 'torn sector',
  'flipped-bit': 'flipped bit',
  'failed-sync': 'failed request',
};

const WHY_NO_STATE: Record<CrashRoundKind, string> = {
  crash: 'the recording has no state',
  'torn-sector': 'the application overwrote no two sectors of a block in place, so no sector can tear',
  'flipped-bit': "the client's writes changed no file, so no bit can be aimed at",
  'failed-sync': "the client's writes sent no request to the disk, so none can fail",
};

const UNTOUCHED =
  'no file on the claims has changed; check that they are mounted where the application writes, and that it stores anything';

/** Only the reordered record ends with all that was written, synced or not. */
const isUntouched = ({ rounds }: CrashStatesRun): boolean =>
  rounds.some(({ recorded }) => recorded?.commits === 'reordered') &&
  !rounds.some(({ timeline }) => timeline?.steps.some((step) => 'path' in step && step.type !== 'attributes'));

export function judgeCrashStates(
  experiment: ApplicationExperiment,
  run: CrashStatesRun,
  { isDryRun = false, isKeptState = false } = {},
): LabVerdict {
  const { end, rounds, accepted, unconfirmed } = run;
  // A finding stands if a later record fails or the run is interrupted. A failure of Kontiki or a wrong setup can explain it away.
  const findings = end?.isOurs || end?.isMistake || isUntouched(run) ? [] : run.findings.map(findingOf);
  const statesOf = ({ cause }: LabFinding): number => rounds.reduce((sum, { bad }) => sum + (bad[cause] ?? 0), 0);
  const chosen = rounds.reduce((sum, round) => sum + round.chosen, 0);
  const doubts = [
    ...(isUntouched(run) ? [UNTOUCHED] : []),
    ...unconfirmed.flatMap((one) => (one.isLate ? [] : describeUnconfirmed(one))),
    ...rounds.flatMap(describeUnclearAnswer),
    // That no sector can tear is a merit of the application. The other kinds have no state only if the data is elsewhere.
    ...rounds.flatMap(({ kind, tried }) =>
      tried === 0 && !isDryRun && kind !== 'torn-sector' ? `${WHY_NO_STATE[kind]}; leave ${kind} out` : [],
    ),
  ];
  const evidence: LabEvidence = {
    title: experiment.name,
    tookMs: rounds.reduce((sum, { tookMs }) => sum + tookMs, 0),
    summary: isDryRun
      ? `dry run: the commands work, and a run would try up to ${counted(chosen, 'state')}`
      : `no bad state${accepted.length > 0 ? ` but ${accepted.length} accepted` : ''} in ${describeRounds(rounds)}`,
    // One kept state may be from before the first write, and then has nothing to lose.
    checks: isDryRun
      ? [{ name: 'the commands', unit: 'recording', applied: rounds.filter(({ recorded }) => recorded).length }]
      : countChecks(experiment, run, { isRequired: !isKeptState }),
    models: rounds.length > 0 ? ['the disk in a power cut'] : [],
    findings: [
      ...accepted.map(({ cause, moment, reason }) => ({
        cause,
        message: `after ${moment}, the application ${reason}`,
      })),
      ...findings.flatMap((one) => Array.from({ length: statesOf(one) }, () => one)),
    ],
    mistakes: end?.isMistake ? [end.reason] : [],
    doubts: end === undefined ? doubts : [end.reason],
    notes: [
      ...(experiment.idleNotes ?? []),
      ...describeCoverage(run),
      ...(isKeptState ? [] : describeOmissions(experiment, run)),
      ...(end !== undefined && findings.length > 0 ? [`ended early: ${end.reason}`] : []),
    ],
    cases: rounds.map((round) => ({
      name: `${NOUNS[round.kind]}s${round.recorded ? ` with ${round.recorded.commits} commits` : ''}`,
      finding: findings.find(({ cause }) => cause in round.bad),
      skipped:
        round.tried === round.chosen && round.tried > 0 && end === undefined
          ? undefined
          : `see the verdict: ${describeRound(round)}`,
    })),
  };
  return decideVerdict(evidence, experiment.accept);
}

function findingOf(finding: CrashFinding): LabFinding {
  const { cause, moment, reason, state } = finding;
  const damage = state.kind === 'crash' || state.kind === 'failed-sync' ? '' : ` with a ${NOUNS[state.kind]}`;
  return { cause, message: `after ${moment}${damage}, the application ${reason}`, lines: describeFinding(finding) };
}

function countChecks(
  { client, expect }: ApplicationExperiment,
  { applied, rounds }: CrashStatesRun,
  { isRequired }: { isRequired: boolean },
): CheckCount[] {
  const given = { ...client, ...expect, recovery: expect.recoveryMs, outage: expect.outageMs };
  const damaged = rounds.reduce((sum, { kind, tried }) => sum + (kind === 'crash' ? 0 : tried), 0);
  return [
    ...(['recovery', 'lostWrites', 'duplicates', 'reordered', 'probe', 'check'] as const)
      .filter((name) => given[name] !== undefined)
      .map((name) => ({ name, unit: 'state', applied: applied[name] ?? 0, isRequired })),
    { name: 'uptime', unit: 'state', applied: applied.uptime ?? 0 },
    ...(damaged > 0 ? [{ name: 'no wrong answer after damage', unit: 'state', applied: damaged }] : []),
    ...rounds
      .filter(({ kind, found }) => kind === 'torn-sector' && found === 0)
      .map(({ kind }) => ({ name: kind, unit: 'state', applied: 0, whyNot: WHY_NO_STATE[kind] })),
    ...(['staleReads', 'outage'] as const)
      .filter((name) => given[name] !== undefined)
      .map((name) => ({ name, unit: 'state', applied: 0, whyNot: "it is for 'faults'" })),
  ];
}

/** The rounds of one kind are counted together. */
function describeRounds(rounds: readonly CrashRound[]): string {
  const isSearchWhole = rounds.every(
    ({ recorded }) =>
      recorded === undefined ||
      (recorded.drawnCuts === 0 && recorded.comparedCuts + recorded.skippedCuts === recorded.cuts),
  );
  const records = rounds.flatMap(({ recorded }) => recorded ?? []);
  const after = records.some(
    ({ skippedCuts, commits }) => skippedCuts > 0 && (commits !== 'reordered' || records[0]!.commits !== 'late'),
  )
    ? ' after the first write'
    : '';
  const described = [
    ...Map.groupBy(
      rounds.filter(({ found }) => found > 0),
      ({ kind }) => kind,
    ),
  ].map(([kind, ofKind]) => {
    const sum = (name: 'found' | 'tried' | 'refused'): number => ofKind.reduce((all, round) => all + round[name], 0);
    const found = sum('found');
    const tried = sum('tried');
    // "All" is said only of the records, and only if none of their states can have been overlooked.
    const scope = kind === 'crash' && records.length > 0 ? ` of ${counted(records.length, 'recording')}${after}` : '';
    if (kind === 'crash' && tried === found && !isSearchWhole)
      return `a sample of ${counted(tried, NOUNS[kind])}${scope}`;
    return describeRound({ kind, found, tried, refused: sum('refused') }) + scope;
  });
  return described.join(', ');
}

function describeRound({
  kind,
  found,
  tried,
  refused,
}: Pick<CrashRound, 'kind' | 'found' | 'tried' | 'refused'>): string {
  const noun = NOUNS[kind];
  const sample = found === Infinity ? counted(tried, noun) : `${tried} of ${counted(found, noun)}`;
  const all = found === 1 ? `1 ${noun}` : `all ${counted(found, noun)}`;
  return `${tried === found ? all : sample}${kind === 'crash' ? '' : ` (${refused} refused)`}`;
}

const describeUnclearAnswer = ({ kind, unclearAnswer }: CrashRound): string | [] =>
  unclearAnswer === undefined
    ? []
    : `after a ${NOUNS[kind]}, 'read' printed '${unclearAnswer}' and exited with 0, which may be a refusal or damaged data; make 'read' fail on an error`;

const describeUnconfirmed = ({ moment, reason }: CrashStatesRun['unconfirmed'][number]): string =>
  `in one of three plays after ${moment}, the application ${reason}`;

function describeFinding({ looksLike, order, details, differences, unstored, logs }: CrashFinding): string[] {
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)];
  return [
    ...(looksLike === undefined ? [] : [`looks like ${looksLike}: ${CRASH_MISTAKE_KINDS[looksLike]}`]),
    ...order,
    ...details,
    ...section('since the last good state:', differences),
    ...section('if all blocks in flight had reached the disk:', unstored),
    ...section('printed first:', logs),
  ];
}

/** What a reader must know to trust the verdict. */
function describeCoverage(run: CrashStatesRun): string[] {
  const { target, rounds, unconfirmed, findings, clusters, clusterLoss } = run;
  if (target === undefined) return [];
  const { claims, notReached } = target;
  const lines = rounds.flatMap((round) => [...describeRecord(round, claims), ...describeSample(round)]);
  if (clusters > 1) lines.push(`${clusters} clusters have shared the states`);
  if (clusterLoss !== undefined) lines.push(`a further cluster was given up: ${clusterLoss}`);
  if (findings.length > 0) lines.push(`tried: ${describeRounds(rounds)}`);
  if (notReached.length > 0) lines.push(`not recorded: ${notReached.join(', ')}`);
  return [...lines, ...unconfirmed.flatMap((one) => (one.isLate ? describeUnconfirmed(one) : []))];
}

function describeOmissions({ crashStates, client }: ApplicationExperiment, { rounds, end }: CrashStatesRun): string[] {
  if (end !== undefined) return [];
  const records = rounds.flatMap(({ recorded }) => recorded ?? []);
  const isShort = records.every(({ acknowledged }) => acknowledged < 2);
  const omitted = [
    ...JOURNAL_COMMITS.filter((one) => !records.some(({ commits }) => commits === one)).map((one) => `${one} commits`),
    ...(isShort ? ['held flushes and reordered writes, which begin with the second write'] : []),
    ...Array.from({ length: client.count }, (_, at) => at + 1)
      .filter((one) => !records.some(({ writers }) => writers.includes(one)))
      .map((one) => `client ${one} (none of its writes was acknowledged)`),
    ...(crashStates?.damage ?? []).filter((one) => !rounds.some(({ kind }) => kind === one)),
  ];
  return omitted.length === 0 ? [] : [`not tried: ${omitted.join(', ')}`];
}

function describeRecord({ recorded, found }: CrashRound, claims: readonly string[]): string[] {
  if (recorded === undefined) return [];
  const { commits, acknowledged, heldWrites, cuts, skippedCuts, comparedCuts, drawnCuts } = recorded;
  const flushes = `${cuts === 2 ? '1 flush' : `${cuts - 1} flushes`} of ${claims.join(' and ')}`;
  const work = `the first start and ${counted(acknowledged, 'write')}${heldWrites > 0 ? ` (${heldWrites} with held flushes)` : ''}`;
  const lines = [`recorded with ${commits} commits: ${work}, ${flushes}, ${counted(found, 'different state')}`];
  if (comparedCuts < cuts - skippedCuts)
    lines.push(`  sampled: ${comparedCuts} of the ${cuts - skippedCuts} power cuts`);
  if (drawnCuts > 0)
    lines.push(
      `  sampled: ${counted(drawnCuts, 'power cut')} had too many blocks in flight, and got ${DRAWN_SUBSETS} of their subsets`,
    );
  return lines;
}

const describeSample = ({ kind, chosen, found }: CrashRound): string[] =>
  kind === 'flipped-bit' || chosen >= found || found === Infinity
    ? []
    : [`  sampled: ${chosen} of ${counted(found, NOUNS[kind])}; raise crashStates.states for all`];
