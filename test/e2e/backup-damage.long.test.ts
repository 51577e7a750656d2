/**
 * A story of the simulated world `backups`, on real nodes and MinIO: a byte changes in the bucket, and later a block rots
 * on every copy of the volume. Only `test:long` runs it.
 */
import { hash } from 'node:crypto';
import { closeSync, globSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { BackupListResponse } from '#src/backups/restore/restore-requests.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeNetns, createLab, eventually, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { CURL_S3_FLAGS, S3_ENVIRONMENT, s3ServerProgram, startS3Server } from '#test/support/s3-servers.ts';

const SHOP = `---
{ apiVersion: v1, kind: Namespace, metadata: { name: shop } }
---
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data, namespace: shop },
  spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 128Mi } } } }
---
{ apiVersion: v1, kind: Pod, metadata: { name: db, namespace: shop },
  spec: { terminationGracePeriodSeconds: 1, volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }],
    containers: [{ name: c, image: host, command: [sleep, '100000'], volumeMounts: [{ name: data, mountPath: /data }] }] } }
`;
const ROW = 'the-row-that-rots';

function exited(wanted: number, { code, stdout, stderr }: Output): string {
  if (code !== wanted) throw new Error(`exit code ${code}, not ${wanted}: ${stdout}${stderr}`);
  return stdout + stderr;
}

async function inVolume(lab: Lab, namespace: string, script: string): Promise<string> {
  const command = ['-n', namespace, 'exec', 'db', '--', 'sh', '-ec', `cd $KONTIKI_VOLUME_DATA; ${script}`];
  const { output } = await eventually('the Pod runs', 180_000, async () => ({
    output: exited(0, await lab.kubectl(...command)),
  }));
  return output;
}

/** Changes a byte of the second pack, which holds a part of the large file and nothing else. Returns its key. */
async function damagePack(lab: Lab, bucket: string): Promise<string> {
  const curl = async (...args: string[]): Promise<string> =>
    exited(0, await lab.exec('curl', '--silent', '--fail', ...CURL_S3_FLAGS, ...args));
  const [, key = ''] = /<Key>([^<]+-1\.pack)</.exec(await curl(`${bucket}?list-type=2`)) ?? [];
  const file = join(dirname(lab.data), 'pack');
  await curl('--output', file, `${bucket}/${key}`);
  const bytes = readFileSync(file);
  writeFileSync(file, bytes.with(1000, bytes[1000]! ^ 1));
  const sum = `x-amz-content-sha256: ${hash('sha256', readFileSync(file))}`;
  await curl('--request', 'PUT', '--header', sum, '--data-binary', `@${file}`, `${bucket}/${key}`);
  return key;
}

/** Changes the row in the files of all copies, behind the volume's back. Returns the number of copies that had it. */
function rotRow(lab: Lab): number {
  // All places are found first: while only one copy has rotted, the scrub could repair it from the other.
  const copies = globSync(join(lab.data, '**/volumes/copies/*/data'))
    .map((path) => ({ path, at: readFileSync(path).indexOf(ROW) }))
    .filter(({ at }) => at >= 0);
  for (const { path, at } of copies) {
    const file = openSync(path, 'r+');
    writeSync(file, 'ROT', at);
    closeSync(file);
  }
  return copies.length;
}

const parts = [onPath('kubectl'), onPath('curl'), s3ServerProgram('MinIO')];
const canRun = canMakeNetns() && missingHere() === undefined && !parts.includes(undefined);

needs('root, FUSE, loop devices, kubectl, curl and MinIO', canRun)(
  'a damaged pack and a lost block are found and named, cost nothing else, and heal',
  async (t) => {
    t.timeout(1_500_000);
    const lab = await createLab({ runtime: 'process', nodes: 2, env: S3_ENVIRONMENT });
    const kontiki = async (code: number, ...args: string[]): Promise<string> => {
      const output = exited(code, await lab.kontiki(...args));
      t.log(args.join(' '), output);
      return output;
    };
    try {
      const { endpoint, stop } = await startS3Server('MinIO', { lab });
      t.teardown(stop);
      const bucket = `${endpoint}/backups`;
      exited(0, await lab.up());
      exited(0, await lab.apply(SHOP));
      const sum = await inVolume(lab, 'shop', 'head -c 24M /dev/urandom >large; sync -f .; sha256sum large');
      const key = join(dirname(lab.data), 'cluster.key');
      const settings = { spec: { backups: { rehearse: false } } };
      await kontiki(0, 'backup', 'schedule', `${bucket}/`, '--key', key, '--at', '0 3 1 1 *', '--keep', '3');
      exited(0, await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify(settings)));
      t.regex(await kontiki(0, 'backup', 'now'), /^backup: the last good one of each volume: shop\/data \w+ old$/m);

      const pack = await damagePack(lab, bucket);
      const verified = await kontiki(1, 'backup', 'verify');
      t.true(verified.includes(`\nDAMAGED ${pack}\n`));
      t.regex(verified, /^backup: the last good one is [^]*^BACKUP DAMAGED: 1 file is/m);
      const { backups } = JSON.parse(await kontiki(0, 'backup', 'list', '--json')) as BackupListResponse;
      // A second run writes no backup, which would push out an older one.
      t.regex(await kontiki(1, 'backup', 'verify'), /^this damage is known[^]*^BACKUP DAMAGED: 1 file is/m);
      t.deepEqual((JSON.parse(await kontiki(0, 'backup', 'list', '--json')) as BackupListResponse).backups, backups);
      const older = ['--backup', backups.find(({ isDamaged }) => isDamaged)!.name];
      t.regex(await kontiki(0, 'restore', 'shop', '--as', 'old', '--dry-run', ...older), /--partial restores the rest/);
      await kontiki(0, 'restore', 'shop', '--as', 'healed', '--yes');
      t.is(await inVolume(lab, 'healed', 'sha256sum large'), sum);
      exited(0, await lab.kubectl('delete', 'namespace', 'healed'));

      await inVolume(lab, 'shop', `mkdir base; echo ${ROW} >base/table; sync -f .`);
      t.is(rotRow(lab), 2);
      t.regex(await kontiki(1, 'backup', 'now'), /^BACKUP INCOMPLETE[^]*lost on every replica: 1 of shop\/data$/m);
      const partial = await kontiki(1, 'restore', 'shop', '--as', 'rest', '--partial', '--yes');
      t.regex(partial, /^NOT RESTORED a part of data: 1 block of 4 KiB is lost, in \/(\w+\/)?base\/table$/m);
      t.is(await inVolume(lab, 'rest', 'sha256sum large'), sum);
      exited(0, await lab.kubectl('delete', 'namespace', 'rest'));

      await inVolume(lab, 'shop', 'dd if=/dev/urandom of=base/table bs=4k count=1 conv=notrunc,fsync');
      t.regex(await kontiki(0, 'backup', 'now'), /^backup: the last good one is/);

      const listed = JSON.parse(await kontiki(0, 'backup', 'list', '--json')) as BackupListResponse;
      const last = listed.backups
        .map(({ name }) => name)
        .toSorted()
        .at(-1);
      exited(0, await lab.exec('curl', '--silent', '--fail', ...CURL_S3_FLAGS, '-X', 'DELETE', `${bucket}/${last}`));
      t.regex(await kontiki(1, 'backup', 'verify'), new RegExp(`^DAMAGED ${last}$[^]*^writing a new backup`, 'm'));

      const elsewhere = { spec: { backups: { s3: { prefix: 'empty/' } } } };
      exited(0, await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify(elsewhere)));
      t.regex(await kontiki(1, 'backup', 'verify'), /finds no backup to verify/);
    } finally {
      await lab.kontiki('down');
      await lab.close();
    }
  },
);
