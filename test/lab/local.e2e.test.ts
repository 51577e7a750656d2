/**
 * Tests of experiments on real processes: they inject every kind of fault, produce a verdict, and leave nothing behind
 * however they end.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { background, createLab, eventually, MAIN } from '#test/support/lab.ts';

const FAULTS = `
members: 3
load: { writesPerSecond: 20, readsPerSecond: 20, valueBytes: 100 }
duration: 6s
faults:
  - { at: 500ms, slow-disk: n1, by: 20ms, for: 1s }
  - { at: 1s, slow-link: any, by: 20ms, for: 1s }
  - { at: 1500ms, lossy-link: any, loss: 0.1, for: 1s }
  - { at: 2s, full-disk: n2, for: 1s }
  - { at: 3500ms, kill: n1, for: 500ms }
seeds: 1
`;
const ENDLESS = `
members: 1
load: { writesPerSecond: 5 }
duration: 10m
seeds: 1
`;

/** Returns the ids of the processes that were started with this path. */
const ofPath = (path: string): string[] =>
  readdirSync('/proc').filter((entry) => {
    try {
      return /^\d+$/.test(entry) && readFileSync(`/proc/${entry}/cmdline`, 'utf8').includes(path);
    } catch {
      return false; // The process has exited in the meantime.
    }
  });

/** Returns a process's group id, which is field 5 of /proc/PID/stat. */
const groupOf = (pid: string): string =>
  readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ').at(-1)?.split(' ')[2] ?? '';

/**
 * Simulates Ctrl-C. A terminal sends SIGINT to every process in its process group, and this test's group stands in for
 * that.
 */
function pressCtrlC(path: string): void {
  for (const pid of ofPath(path)) if (groupOf(pid) === groupOf('self')) process.kill(Number(pid), 'SIGINT');
}

test("a local experiment's cluster loses no data under faults, and an interrupted experiment stops its nodes", async (t) => {
  const lab = await createLab({ runtime: 'process' });
  t.teardown(() => lab.close());
  const directory = dirname(lab.data);
  const [file, data, json] = ['experiment.yaml', 'cluster', 'results.json'].map((name) => join(directory, name));
  const target = ['--target', 'local', '--data', data!, '--port', `${lab.port}`];

  writeFileSync(file!, FAULTS);
  const { code, stderr } = await lab.tool('lab', 'run', file!, ...target, '--json', json!);
  const { outcomes } = JSON.parse(readFileSync(json!, 'utf8')) as ExperimentResults;
  t.is(outcomes[0]?.ending, 'measured', outcomes[0]?.why.join());
  t.is(outcomes[0]?.values['missedFaults'], 0);
  // On a busy machine a disk fault may hit no write within its second, so allow a few faults without effect
  // (`idleFaults`).
  t.true((outcomes[0]?.values['idleFaults'] ?? Infinity) < 3, JSON.stringify(outcomes[0]?.values));
  t.is(code, outcomes[0]?.values['idleFaults'] === 0 ? 0 : 3, stderr);
  t.true((outcomes[0]?.values['writes'] ?? 0) > 20, JSON.stringify(outcomes[0]?.values));
  t.false(existsSync(data!));

  writeFileSync(file!, ENDLESS);
  const run = background(lab, process.execPath, MAIN, 'lab', 'run', file!, ...target);
  await eventually('the experiment to begin', 30_000, async () => run.output().includes('seed 1'));
  t.true(ofPath(data!).length > 1);
  pressCtrlC(data!);
  await eventually('the nodes to be ended', 10_000, async () => ofPath(`\0down\0--data\0${data}`).length > 0);
  pressCtrlC(data!);
  t.is(await run.end('SIGINT'), 130, run.output());
  t.false(existsSync(data!));
  t.deepEqual(ofPath(data!), []);
});
