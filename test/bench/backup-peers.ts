/**
 * Compares backups of one large file on a replicated volume (one copy) with restic's of the same file in a plain folder.
 * Half of each page is random, and both write to a folder. Needs root, FUSE, loop devices and restic.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';

import { missingHere } from '#src/volumes/process/devices/device.ts';
import { createLab, eventually, type Output } from '#test/support/lab.ts';
import { onPath } from '#test/support/on-path.ts';
import { median, row, titles } from './load.ts';

/** Writes this share of the file's pages of 8 KiB. The same arguments give the same bytes. */
const WRITE_PAGES = `
const { createCipheriv } = require('node:crypto'), { openSync, writeSync, fsyncSync, constants } = require('node:fs');
const [pages, share] = process.argv.slice(1, 3).map(Number), folder = process.argv[3] ?? process.env.KONTIKI_VOLUME_DATA;
const random = createCipheriv('aes-128-ctr', Buffer.alloc(16, String(share)), Buffer.alloc(16)), zeros = Buffer.alloc(2048);
const file = openSync(folder + '/table', constants.O_RDWR | constants.O_CREAT);
for (let page = 0; page < pages; page += 1)
  if (random.update(zeros.subarray(0, 4)).readUInt32LE() < share * 2 ** 32)
    writeSync(file, Buffer.concat([random.update(zeros), zeros, random.update(zeros), zeros]), 0, 8192, page * 8192);
fsyncSync(file);
`;
const claimText = (mebibytes: number): string =>
  `{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: db }, spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: ${mebibytes}Mi } } } }`;
const POD = `{ apiVersion: v1, kind: Pod, metadata: { name: db }, spec: { terminationGracePeriodSeconds: 1, volumes: [{ name: data, persistentVolumeClaim: { claimName: db } }], containers: [{ name: c, image: host, command: [sleep, '9000'], volumeMounts: [{ name: data, mountPath: /data }] }] } }`;

function outputOf({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout;
}

/** Returns the seconds until the work's result is on the disk, and the MiB by which the folder has grown. */
async function measure(folder: string, work: () => Promise<Output>): Promise<[seconds: number, mebibytes: number]> {
  const sizeOf = (): number => Number.parseInt(execFileSync('du', ['-sk', folder], { encoding: 'utf8' }), 10) / 1024;
  const before = sizeOf();
  execFileSync('sync');
  const beganMs = performance.now();
  outputOf(await work());
  execFileSync('sync');
  return [(performance.now() - beganMs) / 1000, sizeOf() - before];
}

export async function backupPeersBench({
  quick,
  rounds = quick ? 1 : 3,
}: {
  quick: boolean;
  rounds?: number | undefined;
}): Promise<void> {
  const missing = missingHere() ?? (onPath('restic') === undefined ? 'restic is not installed' : undefined);
  if (missing !== undefined) throw new Error(missing);
  const mebibytes = quick ? 512 : 2048;
  const all: Figures[] = [];
  for (let round = 0; round < rounds; round += 1) all.push(await measureRound(mebibytes));
  const peer = execFileSync('restic', ['version'], { encoding: 'utf8' }).split(' ', 2).join(' ');
  titles([
    `${mebibytes} MiB`,
    'Kontiki, s',
    `${peer}, s`,
    'Times as fast',
    'Kontiki, MiB stored',
    'restic, MiB stored',
  ]);
  for (const [title, cells] of all[0] ?? [])
    row([title, ...cells.map((_, column) => median(all.map((figures) => figures.get(title)![column]!)))]);
}

/** The cells of each row, by its title. */
type Figures = Map<string, number[]>;

async function measureRound(mebibytes: number): Promise<Figures> {
  const lab = await createLab({ runtime: 'process', nodes: 1, env: { RESTIC_PASSWORD: 'test' } });
  const pathOf = (name: string): string => join(lab.data, '..', name);
  const restic = (...args: string[]): Promise<Output> =>
    lab.exec('restic', '--repo', pathOf('restic'), '--cache-dir', pathOf('restic-cache'), '--quiet', ...args);
  const inPod = async (...command: string[]): Promise<string> => {
    await eventually('the Pod runs', 120_000, async () => (await lab.kubectl('exec', 'db', '--', 'true')).code === 0);
    return outputOf(await lab.kubectl('exec', 'db', '--', ...command));
  };
  try {
    for (const name of ['plain', 'backups']) mkdirSync(pathOf(name));
    outputOf(await restic('init'));
    outputOf(await lab.up());
    outputOf(await lab.apply(`---\n${claimText(2 * mebibytes)}\n---\n${POD}`));
    await inPod('true');
    const backups = { schedule: '0 3 1 1 *', directory: pathOf('backups'), node: 'n1', rehearse: false };
    const patch = JSON.stringify({ spec: { backups } });
    outputOf(await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', patch));
    outputOf(await lab.kontiki('backup', 'now'));
    const rows: Figures = new Map();
    const compare = async (title: string, own: () => Promise<Output>, peer: () => Promise<Output>): Promise<void> => {
      const [seconds, grown] = await measure(pathOf('backups'), own);
      const [peerSeconds, peerGrown] = await measure(pathOf('restic'), peer);
      rows.set(title, [seconds, peerSeconds, peerSeconds / seconds, Math.round(grown), Math.round(peerGrown)]);
    };
    for (const [title, share] of [
      ['full backup', 1],
      ['nothing changed', 0],
      ['a hundredth of the pages changed', 0.01],
    ] as const) {
      const write = ['-e', WRITE_PAGES, String(mebibytes * 128), String(share)];
      if (share > 0) await inPod(process.execPath, ...write);
      if (share > 0) outputOf(await lab.exec(process.execPath, ...write, pathOf('plain')));
      await compare(
        title,
        () => lab.kontiki('backup', 'now'),
        () => restic('backup', pathOf('plain')),
      );
    }
    outputOf(await lab.kubectl('delete', 'pod,pvc', 'db'));
    await compare(
      'restore',
      () => lab.kontiki('restore', 'default', '--yes'),
      () => restic('restore', 'latest', '--target', pathOf('restored')),
    );
    const sums = [
      await inPod('sh', '-c', 'cksum <$KONTIKI_VOLUME_DATA/table'),
      outputOf(await lab.exec('sh', '-c', `cksum <${pathOf('plain/table')}`)),
    ];
    if (sums[0] !== sums[1]) throw new Error(`the restored file differs: ${sums.join(' and ')}`);
    return rows;
  } finally {
    await lab.close();
  }
}
