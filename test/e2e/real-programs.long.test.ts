/** The rows of docs/reference/real-programs.md that have files of their own. The engine must have the images that .ci/images builds. */
import { join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, FULL_LAB, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined;
const serially = needs(`${FULL_LAB}, ${ENGINE}, FUSE and loop devices`, isPossible, { serial: true });

const VERDICTS = {
  duckdb: /^✘ duckdb: .*Corrupt database file/m,
  leveldb: /^✔ leveldb, sync: [^]*^✘ leveldb, default: .* has lost/m,
  lmdb: /^✔ lmdb, default: [^]*^✘ lmdb, no-sync: .* has lost/m,
  minio: /^✘ minio: .* has lost/m,
  zookeeper: /^✘ zookeeper: .* does not start[^]*No snapshot found/m,
};

for (const [name, verdict] of Object.entries(VERDICTS))
  serially(`${name} gets the published verdict`, async (t) => {
    t.timeout(20 * 60_000);
    const lab = await createLab({ runtime: 'docker' });
    t.teardown(() => lab.close());
    const file = join(PROJECT, 'cluster-config/experiments/real-programs', `${name}.yaml`);
    const { stdout, stderr } = await lab.tool('lab', 'run', file, '--findings', lab.data);
    t.regex(stdout, verdict, stderr);
  });
