/**
 * Plays the story of shares.e2e.test.ts that its argument names, in a mount namespace of its own, and prints the outcome as
 * JSON. The share is a FUSE mount without a server, so every call to it hangs.
 */
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { commonVolumeMethods } from '#src/drivers/volumes/common-calls.ts';
import { makeMountPoints } from '#src/drivers/volumes/mount-points.ts';
import { findShareOnPath } from '#src/drivers/volumes/shares.ts';
import { createSubPathMounts } from '#src/drivers/volumes/sub-path-mounts.ts';
import { createVolumeFiles } from '#src/drivers/volumes/volumes.ts';
import { createSimLog } from '#src/sim/log.ts';

const [story = '', folder = ''] = process.argv.slice(2);
const at = (path: string): string => join(folder, path);
const share = at('a share');
for (const path of [share, at('own/config')]) mkdirSync(path, { recursive: true });
symlinkSync('own/../a share', at('link'));
const device = openSync('/dev/fuse', 'r+');
execFileSync('mount', ['-ic', '-t', 'fuse', '-o', 'fd=3,rootmode=40000,user_id=0,group_id=0', 'none', share], {
  stdio: ['ignore', 'ignore', 'inherit', device],
});
const volumes = commonVolumeMethods(createVolumeFiles(at('data')));
const subPaths = createSubPathMounts(at('binds'), createSimLog({ monotonicMs: () => 0 }));
const mountOf = (hostPath: string, containerPath: string) => ({ volume: 'v', hostPath, containerPath, readOnly: true });
const openSubPath = (root: string, subPath: string) =>
  subPaths.open([{ ...mountOf(root, '/data'), subPath }], { podUid: 'pod', key: subPath.replaceAll('/', '-') });

function nestInOwnVolume(path: string): Promise<void> {
  const mounts = [mountOf(at('own/config'), '/config'), mountOf(path, '/config/inner')];
  return makeMountPoints({ mounts, opened: mounts, files: [], folders: [at('own')] });
}

async function hangs(): Promise<object> {
  const errors: string[] = [];
  const calls = [
    volumes.openHostPath({ path: at('link/a'), type: 'Directory' }),
    openSubPath(share, 'a'),
    openSubPath(folder, 'link/a'),
    nestInOwnVolume(at('link/a')),
    ...Array.from({ length: 4 }, () => volumes.giveToGroup({ path: share, fsGroup: 7, unlessRootHas: false })),
  ].map((call) => call.catch((error: unknown) => errors.push(errorMessageOf(error))));
  // This needs one of the four threads that the Raft log uses.
  await writeFile(at('log'), 'entry');
  await volumes.openHostPath({ path: at('local'), type: 'DirectoryOrCreate' });
  const failedMeanwhile = errors.length;
  await Promise.all(calls);
  return { failedMeanwhile, errors };
}

async function works(): Promise<object> {
  // A file system on top answers in the share's place, as with autofs.
  closeSync(device);
  execFileSync('mount', ['-ic', '-t', 'tmpfs', 'none', share]);
  await Promise.all(['a', 'b', 'c', 'd'].map((name) => volumes.openHostPath({ path: join(share, name), type: '' })));
  writeFileSync(at('link/a/file'), 'content');
  symlinkSync('../../own', at('link/a/out'));
  await volumes.giveToGroup({ path: at('link/a'), fsGroup: 7, unlessRootHas: false });
  await nestInOwnVolume(at('link/a/file'));
  const [bound] = await openSubPath(share, 'a/file');
  const content = readFileSync(bound!.hostPath, 'utf8');
  await subPaths.close('a-file');
  return {
    shares: [at('link/a'), at('a share too')].map((path) => findShareOnPath(path) === share),
    made: readdirSync(share),
    group: statSync(at('link/a/file')).gid,
    isMountPointAFile: statSync(at('own/config/inner')).isFile(),
    content,
    errors: [
      await volumes.openHostPath({ path: at('link/a'), type: 'File' }).catch(errorMessageOf),
      await openSubPath(share, 'a/out').catch(errorMessageOf),
    ],
    left: readdirSync(at('binds/pod')),
  };
}

console.log(JSON.stringify(await (story === 'hangs' ? hangs() : works())).replaceAll(folder, ''));
