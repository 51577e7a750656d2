/** One of the shipped experiments on an application, with its real programs. application-examples.long.test.ts has all. */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { HELM } from '#test/support/charts.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeEtcdImage, provideEtcdImage } from '#test/support/etcd-image.ts';
import { canMakeFullLab, createLab, FULL_LAB, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const FILE = join(PROJECT, 'cluster-config/experiments/applications/etcd/experiment.yaml');
const isPossible =
  canMakeFullLab() && hasEngine() && missingHere() === undefined && canMakeEtcdImage() && HELM !== undefined;

needs(`${FULL_LAB}, ${ENGINE}, FUSE and loop devices, etcd, helm`, isPossible)(
  'etcd from a chart is linearizable while a member is cut off and paused, and its serializable reads are not',
  async (t) => {
    t.timeout(15 * 60_000);
    const lab = await createLab({ runtime: 'docker', env: { PATH: `${dirname(HELM!)}:${process.env['PATH']}` } });
    t.teardown(provideEtcdImage());
    t.teardown(() => lab.close());
    const findings = join(lab.data, 'findings');
    const junit = join(dirname(lab.data), 'junit.xml');
    const { code, stdout, stderr } = await lab.tool(
      'lab',
      'run',
      FILE,
      '--times',
      '1',
      '--findings',
      findings,
      '--junit',
      junit,
    );
    t.regex(
      stdout,
      /^✔ etcd, linearizable: \d+ acknowledged writes and \d+ reads are linearizable in 2 faults/m,
      stderr,
    );
    t.regex(stdout, /^✘ etcd, serializable: not linearizable /m, stderr);
    t.is(code, 1);
    t.deepEqual(readFileSync(junit, 'utf8').match(/failures="\d+" errors="\d+"/g), [
      'failures="0" errors="0"',
      'failures="1" errors="0"',
    ]);
    t.true(readdirSync(join(findings, 'etcd-serializable-seed-1')).includes('history.json'));
  },
);
