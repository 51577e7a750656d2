/**
 * The shipped experiments on crash states, with their real programs: the first variant of each passes, and the others fail
 * for their own reason. The engine must have their images, or be able to pull them.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { loadApplicationExperiment } from '#src/cli/lab/application/command.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { installPackage, npmPath } from '#test/support/installed-package.ts';
import { canMakeFullLab, createLab, FULL_LAB, type LabOptions, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

const FOLDER = 'cluster-config/experiments/crash-states';
const NEEDED = `${FULL_LAB}, ${ENGINE}, FUSE and loop devices`;
const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined;
const serially = (also = '', isThere = true) => needs(NEEDED + also, isPossible && isThere, { serial: true });

/** For each example, why its unsafe variants fail. */
const FINDINGS: Record<string, Record<string, RegExp>> = {
  'empty-log': { 'refuses-it': /has no header/ },
  git: { default: /does not work( within \d+ s)?: / },
  'ignored-fsync': { 'ignores-it': /^after the failure of request \d+ .* has lost/ },
  kontiki: {},
  mariadb: { 'install-in-place': /during the first start, the application does not/, 'flush-each-second': /has lost/ },
  'redis-snapshot': { 'no-checksum': /with a flipped bit, the application has lost/ },
  rename: { 'no-sync': /has lost/ },
  sqlite: { default: /has lost 1 of 1 acknowledged writes/ },
  'torn-record': { 'no-checksum': /with a torn sector, the application answers with 0/ },
};

async function labOf(t: ExecutionContext, options: Partial<LabOptions> = {}) {
  t.timeout(45 * 60_000);
  const lab = await createLab({ runtime: 'docker', ...options });
  t.teardown(() => lab.close());
  return lab;
}

test('every example is played here', (t) => {
  const files = readdirSync(join(PROJECT, FOLDER)).filter((name) => name.endsWith('.yaml'));
  t.deepEqual(
    files.sort(),
    Object.keys(FINDINGS)
      .map((name) => `${name}.yaml`)
      .sort(),
  );
});

for (const [name, findings] of Object.entries(FINDINGS)) {
  const file = join(PROJECT, FOLDER, `${name}.yaml`);
  for (const [at, { name: variant }] of loadApplicationExperiment(file).variants.entries())
    serially()(`${[name, variant].filter(Boolean).join(', ')} ${at === 0 ? 'passes' : 'fails'}`, async (t) => {
      const lab = await labOf(t);
      if (name === 'kontiki') loadImageOfThisCheckout(join(lab.data, 'build'));
      const flags = [...(variant === '' ? [] : ['--variant', variant]), '--findings', lab.data, '--json', '-'];
      const { stdout, stderr } = await lab.tool('lab', 'run', file, ...flags);
      const [result] = (JSON.parse(stdout) as { results: [{ outcome: string; reasons: string[] }] }).results;
      t.log(result.reasons[0]);
      t.is(result.outcome, at === 0 ? 'passed' : 'failed', `${result.reasons.join('; ')}\n${stderr}`);
      t.regex(result.reasons[0]!, findings[variant] ?? /^no bad state in /);
    });
}

function loadImageOfThisCheckout(into: string): void {
  execFileSync(process.execPath, [join(PROJECT, '.build/build.ts'), '--quick', '--into', into]);
  execFileSync('docker', ['load', '-i', join(into, `kontiki-image-${process.arch}.tar`)]);
}

const LOST_AGAIN =
  /^✘ rename, no-sync: after the power cut .* has lost[^]*^✘ rename, no-sync: after the power cut .* has lost/m;

serially(', npm', npmPath !== undefined)('the installed package finds a bad state, and judges it again', async (t) => {
  const { typed } = await installPackage(await labOf(t));
  const run = `npx kontiki lab run node_modules/kontiki/dist/${FOLDER}/rename.yaml`;
  const { stdout, stderr } = await typed(`${run} --variant no-sync; ${run} --state findings/rename-no-sync-seed-1`);
  t.regex(stdout, LOST_AGAIN, stderr);
});

serially(`, ${READABLE_CHECKOUT}`, canRunUnprivileged())(
  'a user without root gets the same verdicts through Docker',
  async (t) => {
    const lab = await labOf(t, { user: 'nobody' });
    const { stdout, stderr } = await lab.tool(
      'lab',
      'run',
      join(PROJECT, FOLDER, 'rename.yaml'),
      '--findings',
      lab.data,
    );
    t.regex(stdout, /^✔ rename, sync-first: [^]*^✘ rename, no-sync: [^]*^ {2}kept: /m, stderr);
  },
);
