/**
 * Runs the commands of docs/operations.md, docs/first-week.md and the simulator's pages in order in a fresh
 * clone, as a newcomer would. Those of the README are in test/tour.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeFullLab, createLab, FULL_LAB, PROJECT, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';
import { linesOf, type Place, type } from './typed-commands.ts';
import { Manual } from './manual-lines.ts';

const canRun = canMakeFullLab() && missingHere() === undefined;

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

needs(`${FULL_LAB}, FUSE, loop devices and git`, canRun, { serial: true })(
  'the commands in the manual work in a fresh clone',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process' });
    const clone = join(lab.data, 'clone');
    const place = { lab, clone, kubeconfig: join(clone, '.kontiki/kubeconfig') };
    try {
      mkdirSync(lab.data, { recursive: true });
      await cloneInto(lab, clone);
      await severalMachines(t, place);
      // In a normal run, test/sim/command.integration.test.ts checks the simulator's flags, and test/docs/pages.test.ts checks
      // the flags on all pages.
      const simulated = ['docs/simulator.md', 'docs/developers/simulator.md']
        .flatMap(linesOf)
        .filter((line) => !line.startsWith('kontiki lab')); // The `kontiki lab` commands are skipped because test/lab covers them.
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
  // The cluster exists, so Monday's `up` adds the sites' address to it. That needs a subnet; site-address.test.ts pulls the cable.
  for (const words of [
    'link add lan up type veth peer name switch',
    'link set switch up',
    'address add 192.0.2.254/24 dev lan',
  ])
    t.is((await lab.exec('ip', ...words.split(' '))).code, 0);
  const lines = linesOf('docs/first-week.md').filter((line) => !line.startsWith('kontiki join '));
  t.true(lines.length > 9);
  for (const line of lines) {
    const kubeconfig = line.includes(' -n shop ') ? join(clone, 'jane.kubeconfig') : place.kubeconfig;
    await type(t, { ...place, kubeconfig }, withData(line.replace('/mnt/backups', backups), a));
  }
  t.true(readdirSync(backups).some((name) => name.endsWith('.backup')));
}
