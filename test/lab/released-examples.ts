/** The example experiments of every release, taken from the repository's history. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { experimentKindOf } from '#src/lab/lab.ts';
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { OUTCOME_EXIT_CODES } from '#src/lab/verdict/verdict.ts';
import { hasCommit, LAST_RELEASE } from '#test/support/earlier-release.ts';
import { listExperimentFiles, readAnyExperiment } from '#test/support/experiment-files.ts';
import { needs } from '#test/support/needs.ts';
import { briefLab, removeFolder } from './story/play.ts';

/** The release 02238fc had no experiments. */
const EARLIER = ['131a2ba', 'f722ae9', '6e15595e', '98305fa8', 'b16e4b65', '69054a0b', '51ee9c0b', '676d08fa'];
const RELEASES = [...new Set([...EARLIER, '9db95e80', '39dceaac', LAST_RELEASE])];

/** These must fail in this way, the first two on purpose. All others must pass, and so meet their `expect`. */
const FINDINGS: Record<string, RegExp> = {
  'wrong-on-purpose.yaml': /^✘ .*trusting-leader is not measured: unsafe/m,
  'actors/eager.yaml': /^✘ an eager rollout: /m,
  // It expects the built-in Raft to send a candidate its missing entries. That could make two leaders, so the next release dropped it.
  'one-reaches-all.yaml of 6e15595e': /^✘ .*today: max unansweredMs is \d+, expected below 5000/m,
  // Corrections of the simulator have changed these figures, and 0.7.0 gives the same (a1e082f20, 0688df1eb, f26c17839).
  'published/shorter-timeouts.yaml of 51ee9c0b': /^✘ .*mean failoverMs is 1[45]\d\d, expected below 1400/m,
  'loss-of-a-site.yaml of 51ee9c0b': /^✘ .*mean replacedMs is 2[45]\d{3}, expected below 23000/m,
  // It was measured before the costs of work were fitted again (b7e6a1437), so it fails on its own release in the same way.
  'published/stored-steps.yaml of 9db95e80': /^ *✘ .*mean storedShare is 7[\d.]+, expected below 50/m,
  // They expect the restart that the simulator used to add to a hung disk.
  'incidents/hung-disk.yaml of 131a2ba': /^✘ .*max writeMs is 8\d{3}, expected below 4000/m,
  'incidents/hung-disk.yaml of 51ee9c0b': /^✘ .*max writeMs is 8\d{3}, expected below 4000/m,
  // Its bound lay within the figure's spread: 0.9.0 gives 177 to 182 by the seed, and today's is 183.
  'published/members-and-pods.yaml of 9db95e80':
    /^✘ .*members=7 one site: mean podStartMs is 18\d, expected below 180/m,
  // They expect the former costs of work.
  'published/stored-steps.yaml of 39dceaac': /^✘ .*burst=1 one site: mean storedShare is 3[\d.]+, expected below 26/m,
  'published/members-and-writes.yaml of 9db95e80': /^✘ .*members=3: mean writeMs is 20[\d.]+, expected below 18.3/m,
};
/** These need containers or a real cluster, so they are only read. The end-to-end tests play their present versions. */
const NEEDS_CLUSTER = /^(applications|services|crash-states|first-operator|real-programs)\/|^operators\/(?!simulated)/;

interface ReleasedExample {
  name: string;
  commit: string;
  path: string;
}

/** Whole nodes, and these files, take minutes. */
const SLOW_FILES =
  /^(raft-figure-16|wrong-on-purpose|one-reaches-all|controllers\/deployment|published\/skewed-lease-reads|reconcilers\/go\/experiment)\./;
const paceOf = ({ name, path }: ReleasedExample): Pace =>
  SLOW_FILES.test(name) || /^tier: (nodes|federation)/m.test(readFileSync(path, 'utf8')) ? 'minutes' : 'seconds';
type Pace = 'seconds' | 'minutes';

/** Declares tests that read every example, and play each distinct one that takes this long. */
export function testReleasedExamples(pace: Pace): void {
  const root = mkdtempSync(join(tmpdir(), 'kt-examples-'));
  test.after.always(() => {
    rmSync(root, { recursive: true });
    removeFolder();
  });
  const seen = new Set<string>();
  for (const commit of RELEASES) {
    const examples = hasCommit(commit) ? unpackExamples(commit, join(root, commit)) : [];
    needs(`the commit ${commit}`, hasCommit(commit))(`every example of ${commit} is still accepted`, (t) => {
      t.true(examples.length > 0);
      for (const { path } of examples) t.notThrows(() => readAnyExperiment(path));
    });
    for (const example of examples.filter((one) => !NEEDS_CLUSTER.test(one.name) && paceOf(one) === pace)) {
      const content = contentOf(example.path);
      if (!seen.has(content)) test.serial(`${example.name} of ${commit} gives its verdict`, (t) => play(t, example));
      seen.add(content);
    }
  }
}

function unpackExamples(commit: string, folder: string): ReleasedExample[] {
  mkdirSync(folder);
  execFileSync('sh', ['-c', `git archive ${commit} cluster-config | tar -x -C "$0"`, folder], { cwd: PROGRAM_ROOT });
  const experiments = join(folder, 'cluster-config/experiments');
  return listExperimentFiles(experiments).map((path) => ({ name: relative(experiments, path), commit, path }));
}

/** Returns a file's text and those of the files that it names, without the lines that are comments. */
function contentOf(path: string): string {
  const text = readFileSync(path, 'utf8').replaceAll(/^\s*(#|\/\/|\/?\*).*\n/gm, '');
  const named = (text.match(/[\w./-]+\.(ts|js|py|yaml)\b/g) ?? []).map((name) => join(dirname(path), name));
  const files = named.filter((one) => one !== path && existsSync(one) && statSync(one).isFile());
  return [text, ...files.map(contentOf)].join('\n');
}

async function play(t: ExecutionContext, { name, commit, path }: ReleasedExample): Promise<void> {
  t.timeout(1_800_000);
  const isMeasurement = experimentKindOf(readFileSync(path, 'utf8')) === 'measurement';
  const { code, text } = isMeasurement ? await measure(path, name) : await briefLab('run', path);
  const finding = FINDINGS[name] ?? FINDINGS[`${name} of ${commit}`];
  t.is(code, finding === undefined ? 0 : 1, text);
  t.regex(text, finding ?? /^✔/m);
}

const SEEDS_BY_TIER = { consensus: 4, scheduler: 4, nodes: 2, federation: 1 };
/** The expectations of these are too close for fewer seeds. */
const SEEDS_BY_FILE: Record<string, number> = {
  'raft-figure-16.yaml': 12,
  'incidents/half-a-partition.yaml': 10,
  'slow-start.yaml': 6,
};

async function measure(path: string, name: string): Promise<{ code: number; text: string }> {
  const whole = await loadExperimentFile(path);
  const count = Math.min(whole.seeds.count, SEEDS_BY_FILE[name] ?? SEEDS_BY_TIER[whole.world.tier]);
  const safety = name in FINDINGS ? whole.safety : { ...whole.safety, count: 0 };
  const experiment = { ...whole, safety, seeds: { ...whole.seeds, count } };
  const campaign = new ExperimentCampaign(experiment);
  const runner = new ExperimentRunner();
  for (let run = campaign.next(); run !== undefined; run = campaign.next()) campaign.done(await runner.play(run));
  const verdict = judgeMeasurement({ experiment, outcomes: campaign.sorted(), version: '', tookMs: 0, cases: {} });
  return { code: OUTCOME_EXIT_CODES[verdict.outcome], text: formatVerdict(verdict).join('\n') };
}
