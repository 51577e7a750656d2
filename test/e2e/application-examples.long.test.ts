/**
 * The shipped experiments on applications, with their real programs: each safe half passes 20 faults in a row, and each
 * unsafe half is caught within a minute of faults. The engine must have their images, or be able to pull them.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { loadApplicationExperiment } from '#src/cli/lab/application/command.ts';
import { missingHere } from '#src/volumes/process/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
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
  faults: { fromMs: number; lost: number[] }[];
}

async function labOf(t: ExecutionContext, options: Partial<LabOptions> = {}) {
  t.timeout(30 * 60_000);
  const lab = await createLab({ runtime: 'docker', ...options });
  t.teardown(() => lab.close());
  return lab;
}

for (const name of readdirSync(EXAMPLES)) {
  const file = join(EXAMPLES, name, 'experiment.yaml');
  const [safe = '', unsafe = ''] = loadApplicationExperiment(file).variants.map((variant) => variant.name);
  const play = async (t: ExecutionContext, variant: string): Promise<Result> => {
    const { stdout, stderr } = await (
      await labOf(t)
    ).tool('lab', 'run', file, '--variant', variant, '--times', '20', '--json', '-');
    t.log(stderr);
    return (JSON.parse(stdout) as { results: Result[] }).results[0]!;
  };

  serially()(`${name}, ${safe} passes 20 faults in a row`, async (t) => {
    const { outcome, reasons } = await play(t, safe);
    t.regex(`${outcome}: ${reasons.join('; ')}`, /^passed: 0 of \d+ acknowledged writes lost in 20 faults/);
  });

  serially()(`${name}, ${unsafe} loses writes within a minute of faults`, async (t) => {
    const { outcome, reasons, faults } = await play(t, unsafe);
    t.is(outcome, 'failed', reasons.join('; '));
    t.true(faults.some(({ fromMs, lost }) => lost.length > 0 && fromMs - faults[0]!.fromMs < 60_000));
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
    const { stdout, stderr } = await lab.tool('lab', 'run', join(EXAMPLES, 'redis/experiment.yaml'), '--times', '3');
    t.regex(stdout, PAIR, stderr);
  },
);
