/** `kontiki lab course`: hands out exercises, checks a student's submission, and grades a folder of submissions. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { basename, extname, join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { formatTextTable } from '../help.ts';
import { resolveOutputFlags, writeCommandOutputs } from '../output-flags.ts';
import { readIntegerFlag, quoteShellWord, readFlags, readTextFlag, UsageError } from '../usage.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { COURSE_EXERCISES, type CourseExercise, type ExerciseCheckResult } from '#src/lab/real/exercises.ts';

export const LAB_COURSE_FLAGS = {
  seed: {
    type: 'string',
    value: 'N',
    default: '1',
    meaning: 'the seed for the hidden faults and planted bugs',
  },
  grade: {
    type: 'string',
    value: 'DIR',
    meaning: 'grade every submission in this folder: NAME.ts, or one folder per student',
  },
  csv: { type: 'string', value: 'FILE', meaning: 'with --grade: one row per submission (- for stdout)' },
} as const;

/** Runs `kontiki lab course`. The exit code is 1 if the submission fails any check. */
export async function labCourseCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_COURSE_FLAGS, 'any');
  const [name, handIn, ...more] = flags.positionals;
  if (more.length > 0)
    throw new UsageError(`'${more[0]}' is not expected: lab course takes an exercise and a submission`);
  if (name === undefined) return listed();
  const exercise = COURSE_EXERCISES.find((one) => one.name === name);
  if (exercise === undefined)
    throw new UsageError(
      `'${name}' is not an exercise; the exercises are ${COURSE_EXERCISES.map((one) => one.name).join(', ')}`,
    );
  const seed = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const folder = readTextFlag(flags, 'grade', '');
  if (folder !== '') return graded(exercise, folder, seed, await resolveOutputFlags(flags, ['csv']));
  if (handIn === undefined) return begun(exercise, seed);
  if (!existsSync(handIn))
    throw new UsageError(`${handIn} does not exist; ${KONTIKI_INVOCATION} lab course ${name} writes a starter file`);
  const findings = await exercise.judge(handIn, seed);
  for (const { passed, text } of findings) console.log(`${passed ? '✔' : '✘'} ${text}`);
  const points = pointsOf(findings);
  console.log(`\n${points} of ${findings.length} points`);
  return points === findings.length ? 0 : 1;
}

const pointsOf = (findings: readonly ExerciseCheckResult[]): number => findings.filter(({ passed }) => passed).length;

function listed(): number {
  console.log(formatTextTable([['EXERCISE', 'WHAT'], ...COURSE_EXERCISES.map(({ name, title }) => [name, title])]));
  console.log(`\nbegin with: ${KONTIKI_INVOCATION} lab course ${COURSE_EXERCISES[0]?.name}`);
  return 0;
}

/** Prints the exercise and writes its starter files, unless they already exist. */
async function begun({ name, title, file, task, starter }: CourseExercise, seed: number): Promise<number> {
  console.log(`${title}\n\n${task}\n`);
  for (const [path, text] of Object.entries(starter(seed))) {
    if (existsSync(path)) console.log(`${path} is there already, and stays as it is`);
    else {
      await (await prepareOutputFile(path)).write(text);
      console.log(`${path} is written`);
    }
  }
  console.log(`when you are done: ${KONTIKI_INVOCATION} lab course ${name} ${quoteShellWord(file)}`);
  return 0;
}

async function graded(
  exercise: CourseExercise,
  folder: string,
  seed: number,
  outputs: Awaited<ReturnType<typeof resolveOutputFlags>>,
): Promise<number> {
  const entries = await readdir(folder, { withFileTypes: true }).catch((error: unknown) => {
    throw new UsageError(`--grade ${folder} cannot be read: ${errorMessageOf(error)}`);
  });
  const ending = extname(exercise.file);
  const endings = [ending, ...(exercise.otherEndings ?? [])];
  const inFolder = (path: string): string =>
    endings.map((one) => join(path, basename(exercise.file, ending) + one)).find((one) => existsSync(one)) ??
    join(path, exercise.file);
  const handIns = entries
    .map((entry) => {
      const path = join(folder, entry.name);
      return {
        name: basename(entry.name, extname(entry.name)),
        path: entry.isDirectory() ? inFolder(path) : path,
        counts: entry.isDirectory() || endings.includes(extname(entry.name)),
      };
    })
    .filter(({ counts }) => counts)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  if (handIns.length === 0)
    throw new UsageError(`--grade ${folder} has no submissions: neither NAME${ending} nor NAME/${exercise.file}`);
  const rows: { name: string; findings: readonly ExerciseCheckResult[] }[] = [];
  for (const { name, path } of handIns) {
    process.stderr.write(`${name} is judged\n`);
    // An error in one student's submission must not stop the grading of the others.
    const findings = existsSync(path)
      ? await exercise.judge(path, seed).catch((error: unknown) => [{ passed: false, text: errorMessageOf(error) }])
      : [{ passed: false, text: `${path} is not there` }];
    rows.push({ name, findings });
  }
  const most = Math.max(...rows.map(({ findings }) => findings.length));
  const first = (findings: readonly ExerciseCheckResult[]): string =>
    findings.find(({ passed }) => !passed)?.text ?? '';
  const table = [
    ['NAME', 'POINTS', 'WHAT IS MISSING'],
    ...rows.map(({ name, findings }) => [name, `${pointsOf(findings)} of ${most}`, first(findings)]),
  ];
  if (!outputs.some(({ isStdout }) => isStdout)) console.log(formatTextTable(table));
  const quoted = (text: string): string => `"${text.replaceAll('"', '""')}"`;
  const csv = [
    'name,points,of,seed,findings',
    ...rows.map(({ name, findings }) => {
      const told = findings.map(({ passed, text }) => `${passed ? '+' : '-'} ${text}`).join('\n');
      return [quoted(name), pointsOf(findings), most, seed, quoted(told)].join(',');
    }),
  ];
  return (await writeCommandOutputs(outputs, { csv: () => `${csv.join('\r\n')}\r\n` })) ? 0 : 1;
}
