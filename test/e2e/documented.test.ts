/**
 * Runs the commands of README.md, docs/operations.md, docs/first-week.md and docs/developers/simulator.md in order in a
 * fresh clone, as a newcomer would. NOT_RUN lists the skipped commands with the reason.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { background, canMakeFullLab, createLab, eventually, FULL_LAB, PROJECT, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '../lab/sim/seeds.ts';
import { Manual } from './manual-lines.ts';

const NOT_RUN: [RegExp, string][] = [
  [/^npm (start|test)$/, 'started below; the suite itself'],
  [/^export KUBECONFIG=/, 'set for all lines'],
  [/--minutes/, 'takes minutes by its very words'],
  [/--mutants/, 'run by test/lab/sim/search/worlds.test.ts'],
  [/--older/, 'needs a second checkout'],
  [/FILE#ID/, 'needs the id of a survivor'],
  [/--coverage/, 'rare situations need all its seeds'],
  [/^kontiki sim --seed 17 --profile hostile$/, 'the README has the same with another seed'],
  ...(isLong
    ? []
    : ([
        [/^kontiki check\b/, 'run by check.test.ts'],
        [/^kontiki sim /, 'test/lab/sim/command.test.ts has its flags'],
        [/^kontiki lab init$/, 'test/lab/answers.test.ts has the file that it writes'],
      ] satisfies [RegExp, string][])),
  [/^kontiki sim --tier federation/, 'run by test/lab/sim/sites.test.ts, with another seed'],
  [/^npx node test\/ring/, 'run by second-ring.test.ts'],
  [/soak\.ts|^npm run test:long/, 'take hours'],
];
/** Matches commands that run until Ctrl-C or in the background. */
const FOR_EVER = / -w\b| &$/;
const FOR_EVER_SECONDS = 2;
/** Matches commands for which exit code 1 means that the planted bug was found. */
const FINDS = /^kontiki sim .*(--mutation|--faults|--replay)/;

/** Returns the commands in a page's fenced blocks, without comments and output. */
function linesOf(page: string): string[] {
  // Blocks with a language tag are file contents, not commands.
  const blocks = [...readFileSync(join(PROJECT, page), 'utf8').matchAll(/^```(\w*)\n(.*?)^```$/gms)];
  return blocks
    .flatMap(([, language, text = '']) => (language === '' ? text.split('\n') : []))
    .map((line) => line.replace(/^\$ /, '').replace('npm run -s kontiki --', 'kontiki'))
    .filter((line) => /^(kontiki|kubectl|npm|npx|export|curl) /.test(line))
    .map((line) => line.replace(/ +#.*| {2,}.*$/, '').trim());
}

const canRun = canMakeFullLab();

/**
 * Clones the committed sources, and reuses the packages and the compiled program of this checkout. Bundling and
 * compiling the program again would take a third of this test's time. CI itself starts from a fresh clone.
 */
async function cloneInto(lab: Lab, clone: string): Promise<void> {
  const { code, stderr } = await lab.exec('git', 'clone', '-q', PROJECT, clone);
  if (code !== 0) throw new Error(stderr);
  for (const name of ['node_modules', 'src', 'actors']) {
    rmSync(join(clone, name), { recursive: true, force: true });
    symlinkSync(join(PROJECT, name), join(clone, name));
  }
}

interface Place {
  lab: Lab;
  clone: string;
  kubeconfig: string;
}

async function type(t: ExecutionContext, { lab, clone, kubeconfig }: Place, line: string): Promise<void> {
  if (NOT_RUN.some(([lines]) => lines.test(line))) return;
  // Bypass npm, which costs a second per command. The npm script itself is tested once.
  const command = line
    .replace(/^kontiki check\b/, '$& --timeout 300')
    .replace(/^kontiki /, `${process.execPath} src/main.ts `)
    .replace(/--seeds \d+(?!.*--shrink)/, `--seeds 1${isLong ? '' : ' --writes 20'}`)
    .replace(/--count \d+/, '--count 2')
    .replace(FOR_EVER, (found) => found.replace(' &', ''));
  const timed = FOR_EVER.test(line) ? `timeout ${FOR_EVER_SECONDS} ${command}` : command;
  const run = async (): Promise<string | undefined> => {
    const shell = `cd ${clone} && export KUBECONFIG=${kubeconfig} DOCKER_HOST=unix:///dev/null && ${timed}`;
    const { code, stdout, stderr } = await lab.exec('bash', '-c', shell);
    const isFine = code === 0 || (FOR_EVER.test(line) && code === 124) || (FINDS.test(line) && code === 1);
    return isFine ? undefined : `exit code ${code}\n${stdout.slice(-2000)}${stderr.slice(-2000)}`;
  };
  let wrong = await run();
  // Retry kubectl and curl, as a user would while something is starting. A kontiki command is not retried, because a
  // second run might do something else.
  if (wrong !== undefined && /^(kubectl|curl)/.test(line))
    await eventually(line, 30_000, async () => (wrong = await run()) === undefined).catch(() => undefined);
  if (wrong !== undefined) t.fail(`${line}: ${wrong}`);
}

needs(`${FULL_LAB} and git`, canRun, { serial: true })(
  'the commands in the README and the manual work in a fresh clone',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process' });
    const clone = join(lab.data, 'clone');
    const place = { lab, clone, kubeconfig: join(clone, '.kontiki/kubeconfig') };
    try {
      mkdirSync(lab.data, { recursive: true });
      await cloneInto(lab, clone);
      const start = background(lab, 'bash', '-c', `cd ${clone} && DOCKER_HOST=unix:///dev/null exec npm start`);
      await eventually('npm start', 60_000, async () => start.output().includes('Ctrl-C stops all nodes'));
      for (const line of linesOf('README.md')) await type(t, place, line);
      t.is((await lab.exec('bash', '-c', `cd ${clone} && npm run -s kontiki -- down`)).code, 0);
      await eventually('npm start ends, too', 20_000, async () =>
        start.output().includes('stopped from another terminal'),
      );

      await severalMachines(t, place);
      // In a normal run, test/lab/sim/command.test.ts checks the simulator's flags, and test/docs/pages.test.ts checks
      // the flags on all pages.
      const simulated = linesOf('docs/developers/simulator.md').filter((line) => !line.startsWith('kontiki lab')); // The `kontiki lab` commands are skipped because test/lab covers them.
      if (isLong) for (const line of simulated) await type(t, place, line);
    } finally {
      await lab.close();
    }
  },
);

/** Adds `--data` to a kontiki command. These machines have no systemd, so commands cannot find their node otherwise. */
const withData = (line: string, directory: string): string =>
  line.startsWith('kontiki ') ? line.replace(/ >.*|$/, (redirection) => ` --data ${directory}${redirection}`) : line;

/** Runs the first section of docs/operations.md. Each address of the loopback device represents a machine. */
async function severalMachines(t: ExecutionContext, place: Place): Promise<void> {
  const { lab } = place;
  const [a, b] = ['a', 'b'].map((name) => join(lab.data, name)) as [string, string];
  for (const address of ['192.0.2.1', '192.0.2.2'])
    await lab.exec('ip', 'address', 'add', `${address}/32`, 'dev', 'lo');
  const manual = new Manual();
  const [first = '', second = '', ...others] = ['Several machines', 'Change the role of a machine'].flatMap((heading) =>
    manual.commands('operations.md', heading),
  );
  const token = join(lab.data, 'token');
  const start = async (line: string, directory: string, ...more: string[]): Promise<string> => {
    const command = line.replace('kontiki', `${process.execPath} src/main.ts`);
    const options = [`--data ${directory}`, '--runtime process', ...more].join(' ');
    const { code, stdout, stderr } = await lab.exec('bash', '-c', `cd ${place.clone} && ${command} ${options}`);
    t.is(code, 0, stdout + stderr);
    return stdout.trimEnd().split('\n').at(-1) ?? '';
  };
  const told = await start(first, a, '--name a');
  t.regex(told, /^kontiki join kontiki1\.\S+@192\.0\.2\.1:6443$/);
  const wrong = told.replace('kontiki join ', '').replace(/\.[0-9a-f]+@/, `.${'0'.repeat(32)}@`);
  const refused = await lab.tool(
    'join',
    wrong,
    '--data',
    b,
    '--name',
    'b',
    '--host',
    '192.0.2.2',
    '--runtime',
    'process',
  );
  t.is(refused.code, 1);
  t.regex(
    refused.stderr,
    /the join token is not from this cluster, or was withdrawn/,
    'and the next try finds its way free',
  );
  // All addresses belong to one machine here, so each node is given its address explicitly.
  await start(second.replace(/TOKEN@\S+/, told.replace('kontiki join ', '')), b, '--name b', '--host 192.0.2.2');
  t.true((await lab.kubectl('--kubeconfig', join(a, 'kubeconfig'), 'get', 'nodes')).stdout.includes('\nb '));
  const here = { ...place, kubeconfig: join(a, 'kubeconfig') };
  await firstWeek(t, here, a);
  const isLast = (line: string): boolean => line === 'kontiki down';
  for (const line of others.toSorted((one, other) => Number(isLast(one)) - Number(isLast(other)))) {
    const given = line.includes(' TOKEN@')
      ? (await lab.tool('token', 'create', '--once', '--data', b)).stdout.trim()
      : '';
    await type(
      t,
      here,
      withData(line, a).replace('FILE', `${token}.new`).replace('TOKEN@192.0.2.1', `${given}@192.0.2.2`),
    );
  }
  t.is(readFileSync(`${token}.new`, 'utf8').split('.')[0], 'kontiki1');
  t.is((await lab.tool('down', '--data', b)).code, 0);
}

/** Runs the commands of docs/first-week.md: a backup, user access and a site with TLS. `a` is the first machine. */
async function firstWeek(t: ExecutionContext, place: Place, a: string): Promise<void> {
  const { lab, clone } = place;
  const page = readFileSync(join(PROJECT, 'docs/first-week.md'), 'utf8');
  const backups = join(lab.data, 'backups');
  mkdirSync(backups);
  const [, certificate = ''] = /^```sh\n(openssl .*?)^```$/ms.exec(page) ?? [];
  t.is((await lab.exec('bash', '-c', `cd ${clone} && ${certificate}`)).code, 0);
  const lines = linesOf('docs/first-week.md').filter((line) => !/^kontiki (up --host|join) /.test(line)); // The `kontiki up --host` and `kontiki join` commands are skipped because they were already run.
  t.true(lines.length > 9);
  for (const line of lines) {
    const kubeconfig = line.includes(' -n shop ') ? join(clone, 'jane.kubeconfig') : place.kubeconfig;
    await type(t, { ...place, kubeconfig }, withData(line.replace('/mnt/backups', backups), a));
  }
  t.true(readdirSync(backups).some((name) => name.endsWith('.backup')));
}
