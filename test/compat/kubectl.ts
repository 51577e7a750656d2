/**
 * Runs the oldest and the newest kubectl against a cluster, and checks each command's columns, messages and exit code.
 * The transcripts are written from Kubernetes' documented behaviour, not recorded from Kontiki.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { kubectls } from '#test/support/kubectls.ts';
import { pauseMs, type Lab } from '#test/support/lab.ts';
import { isLong } from '#test/sim/seeds.ts';
import { judge, parseTranscript, type Step } from './cli-transcript.ts';

const DIRECTORY = fileURLToPath(new URL('transcripts/', import.meta.url));
/** The oldest kubectl minor version in the main transcripts. 1.27 and 1.28 still use OpenAPI v2. */
const OLDEST = 27;
/**
 * The transcripts that the oldest kubectl runs, because it uses different server documents to validate, apply and
 * print. In a normal run the newest kubectl skips newcomer.txt, since other transcripts cover most of its verbs.
 */
const FOR_THE_OLDEST = ['apply.txt', 'newcomer.txt'];
const BY_THE_OLDEST_ALONE = 'newcomer.txt';
/** The transcript for kubectl releases before OLDEST. All other transcripts are for newer releases. */
const OLD = 'old.txt';

/** Runs all transcripts with each kubectl concurrently, because the commands mostly wait for the cluster. */
export async function transcripts(t: ExecutionContext, lab: Lab, found = kubectls(OLDEST)): Promise<void> {
  const begun = Date.now();
  const isPlayed = (file: string, minor: number): boolean =>
    minor === OLDEST ? FOR_THE_OLDEST.includes(file) : file !== BY_THE_OLDEST_ALONE || found.length === 1;
  const newest = Math.max(...found.map(({ minor }) => minor));
  const plays = found.flatMap(({ path, minor }) =>
    readdirSync(DIRECTORY)
      .filter((file) => (file === OLD) === minor < OLDEST)
      .filter((file) => isLong || isPlayed(file, minor))
      .toSorted()
      .map((file) => ({
        file,
        path,
        minor,
        isNewest: minor === newest,
        namespace: `${file.replace('.txt', '')}-${minor}`,
      })),
  );
  const spaces = plays.map(({ namespace }) => namespace);
  const items = spaces.map((name) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }));
  const made = await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  t.is(made.code, 0, made.stderr);
  const counts = await Promise.all(plays.map(async (one) => await play(t, lab, one)));
  await lab.kubectl('delete', 'namespace', ...spaces, '--wait=false');
  t.log(`${counts.reduce((a, b) => a + b, 0)} commands in ${Math.round((Date.now() - begun) / 1000)} s`);
}

interface Play {
  file: string;
  path: string;
  minor: number;
  isNewest: boolean;
  namespace: string;
}

/** Runs one transcript in its own namespace, and returns the number of commands that ran. */
async function play(t: ExecutionContext, lab: Lab, { file, path, minor, isNewest, namespace }: Play): Promise<number> {
  const context = { lab, path, namespace };
  let ran = 0;
  for (const step of parseTranscript(readFileSync(join(DIRECTORY, file), 'utf8'), { minor, isNewest, isLong })) {
    ran += 1;
    const wrong = await outcome(context, step);
    if (wrong === undefined) continue;
    t.fail(`kubectl 1.${minor}, ${file} ${wrong}`);
    break; // The later steps depend on this one.
  }
  return ran;
}

interface Place {
  lab: Lab;
  path: string;
  namespace: string;
}

/** The factor by which the transcripts' timeouts are extended, because they assume an idle machine. */
const PATIENCE = 4;

async function outcome({ lab, path, namespace }: Place, step: Step): Promise<string | undefined> {
  const args = step.args.map((arg) => arg.replaceAll('NAMESPACE', namespace));
  const stdin = (step.stdin ?? '').replaceAll('NAMESPACE', namespace);
  const beganMs = performance.now();
  for (;;) {
    const askedMs = performance.now();
    const seen = await lab.execWith(stdin, path, '-n', namespace, ...args);
    const wrong = judge(
      {
        ...step,
        stdout: step.stdout.map((line) => line.replaceAll('NAMESPACE', namespace)),
        stderr: step.stderr.map((line) => line.replaceAll('NAMESPACE', namespace)),
      },
      seen,
    );
    if (wrong === undefined || performance.now() >= beganMs + PATIENCE * step.withinMs) return wrong;
    await sleep(pauseMs(beganMs, askedMs));
  }
}
