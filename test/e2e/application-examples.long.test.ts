/**
 * The shipped experiments on applications, with their real programs: each safe half passes its faults in a row, and each
 * unsafe half is caught within a minute of faults. The engine must have their images, or be able to pull them.
 */
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { loadApplicationExperiment } from '#src/cli/lab/application/command.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { HELM } from '#test/support/charts.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeEtcdImage, provideEtcdImage } from '#test/support/etcd-image.ts';
import { installPackage, npmPath } from '#test/support/installed-package.ts';
import { canMakeFullLab, createLab, FULL_LAB, type LabOptions, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

const EXAMPLES = join(PROJECT, 'cluster-config/experiments/applications');
const NEEDED = `${FULL_LAB}, ${ENGINE}, FUSE and loop devices`;
const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined;
const serially = (also = '', isThere = true) => needs(NEEDED + also, isPossible && isThere, { serial: true });

interface Result {
  outcome: string;
  reasons: string[];
  faults: { fromMs: number }[];
  findings: { kind: string }[];
}

/** What the unsafe half of an example shows, unless it loses writes. */
const FINDINGS: Record<string, string> = {
  etcd: 'not-linearizable',
  'postgres-standby': 'stale',
  'redis-queue': 'duplicated',
};

async function labOf(t: ExecutionContext, options: Partial<LabOptions> = {}) {
  t.timeout(30 * 60_000);
  const lab = await createLab({
    runtime: 'docker',
    env: HELM === undefined ? {} : { PATH: `${dirname(HELM)}:${process.env['PATH']}` },
    ...options,
  });
  t.teardown(() => lab.close());
  return lab;
}

for (const name of readdirSync(EXAMPLES)) {
  const file = join(EXAMPLES, name, 'experiment.yaml');
  const [safe = '', unsafe = ''] = loadApplicationExperiment(file).variants.map((variant) => variant.name);
  // A failover of Patroni takes a minute.
  const times = name === 'patroni' ? 5 : 20;
  const withPrograms =
    name === 'etcd' ? serially(', etcd, helm', canMakeEtcdImage() && HELM !== undefined) : serially();
  const play = async (t: ExecutionContext, variant: string): Promise<Result> => {
    if (name === 'etcd') t.teardown(provideEtcdImage());
    const lab = await labOf(t);
    const { stdout, stderr } = await lab.tool(
      'lab',
      'run',
      file,
      '--variant',
      variant,
      '--times',
      String(times),
      '--json',
      '-',
      '--findings',
      lab.data,
    );
    t.log(stderr);
    return (JSON.parse(stdout) as { results: Result[] }).results[0]!;
  };

  withPrograms(`${name}, ${safe} passes ${times} faults in a row`, async (t) => {
    const { outcome, reasons, faults } = await play(t, safe);
    t.is(outcome, 'passed', reasons.join('; '));
    t.is(faults.length, times);
  });

  withPrograms(`${name}, ${unsafe} is caught within a minute of faults`, async (t) => {
    const { outcome, reasons, faults, findings } = await play(t, unsafe);
    t.is(outcome, 'failed', reasons.join('; '));
    t.is(findings[0]?.kind, FINDINGS[name] ?? 'lost');
    t.true(faults.every(({ fromMs }) => fromMs - faults[0]!.fromMs < 60_000));
  });
}

const PAIR = /^✔ redis, always: [^]*^✘ redis, everysec: \d+ of \d+ acknowledged writes lost/m;

serially(', npm', npmPath !== undefined)(
  'the example of lab init --application plays from the installed package',
  async (t) => {
    const { typed } = await installPackage(await labOf(t));
    const { stdout, stderr } = await typed(
      'npx kontiki lab init --application && npx kontiki lab run my-application/experiment.yaml --times 3',
    );
    t.regex(stdout, PAIR, stderr);
  },
);

serially(`, ${READABLE_CHECKOUT}`, canRunUnprivileged())(
  'a user without root gets the same verdicts through Docker',
  async (t) => {
    const lab = await labOf(t, { user: 'nobody' });
    const { stdout, stderr } = await lab.tool(
      'lab',
      'run',
      join(EXAMPLES, 'redis/experiment.yaml'),
      '--times',
      '3',
      '--findings',
      lab.data,
    );
    t.regex(stdout, PAIR, stderr);
  },
);

/** The example's Redis with its lazy setting, under other faults. */
const lazyRedisWith = (faults: string): string => `
application: { apply: ${join(EXAMPLES, 'redis/redis.yaml')} }
client:
  image: redis:7
  count: 2
  write: test "$(redis-cli -h redis sadd numbers $N)" = 1
  read: redis-cli -h redis smembers numbers
order: listed
faults: ${faults}
values: { APPENDFSYNC: 'no' }
`;

serially(`, npm, ${READABLE_CHECKOUT}`, npmPath !== undefined && canRunUnprivileged())(
  'a user without root delays packets, cuts the power and gets the claim saved, from the installed package',
  async (t) => {
    const lab = await labOf(t, { user: 'nobody' });
    const { app } = await installPackage(lab);
    const file = join(app, 'lazy.yaml');
    writeFileSync(
      file,
      lazyRedisWith('[{ kind: delay, target: app=redis, for: 2s }, { kind: power, target: app=redis, times: 5 }]'),
    );
    const socket = process.env['DOCKER_HOST']?.replace('unix://', '') ?? '/var/run/docker.sock';
    const asNobody = ['--reuid=65534', '--regid=65534', `--groups=${statSync(socket).gid}`, '--no-new-privs'];
    const program = [process.execPath, join(app, 'node_modules/.bin/kontiki'), 'lab', 'run', file];
    const { stdout, stderr } = await lab.exec(
      'setpriv',
      ...asNobody,
      ...program,
      '--findings',
      join(dirname(lab.data), 'findings'),
    );
    t.log(stdout, stderr);
    t.regex(stderr, /fault 1: slow-link redis-0: outage/);
    t.regex(
      stdout,
      /^✘ lazy: \d+ of \d+ acknowledged writes lost after fault \d \(power redis-0\)[^]*redis-0.data.tar$/m,
    );
  },
);

serially()('shrinking finds that a power cut during a pause needs no pause to lose writes', async (t) => {
  const lab = await labOf(t);
  const file = join(dirname(lab.data), 'lazy.yaml');
  writeFileSync(
    file,
    lazyRedisWith('{ kind: pause, target: app=redis, for: 2s, times: 5, meanwhile: { kind: power, after: 0ms } }'),
  );
  const { stdout, stderr } = await lab.tool('lab', 'run', file, '--shrink', '2', '--findings', lab.data);
  t.log(stdout, stderr);
  t.regex(
    stdout,
    /shrunk to 1 of \d+ faults; this schedule failed in the same way in \d of 2 runs:\n.*\n.*\n +- \{ power: /,
  );
});
