/**
 * The image and the program of the self-test container: this machine's bash, which can resolve a name and connect by
 * itself. The image is 4 MB. kontiki/demo is 160 MB, which would add seconds to the first start of every node and of
 * every release.
 */
import { hash } from 'node:crypto';
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { findProgram } from '../system/commands.ts';
import { libraryPathInImage, sharedLibrariesOf } from './demo-image.ts';
import { withParentFolders } from './parent-folders.ts';
import type { TarEntry } from './tar.ts';

/** The self-test image's name. Any version of bash works, so the tag changes only when the image's layout does. */
const IMAGE = 'kontiki/self-test:2';
const BASH = '/bin/bash';
/** Before version 2.34, glibc loads its resolver from these files. */
const RESOLVER_LIBRARIES = ['libnss_dns.so.2', 'libresolv.so.2'];

/**
 * A script that connects to HOST PORT, or prints why it cannot. It tries several times, because a new Service may have
 * no endpoint yet, and one of several endpoints may be down.
 */
const SCRIPT = `
export RES_OPTIONS='timeout:1 attempts:1'
for attempt in 1 2 3 4; do
  exec 3< <(exec 2>&1; : <>"/dev/tcp/$1/$2" && echo connected)
  read -r -t 1.5 -u 3 said || { said='no answer within 1.5 s'; kill $! 2>/dev/null; }
  [[ $said == connected ]] && exit 0
  read -r -t 0.2 <> <(:)
done
echo "\${said##*: }"
exit 1
`;

/**
 * Builds the self-test image if the engine lacks it. The returned command takes a host and a port, and exits with 0 if
 * it could connect.
 * @throws RUNTIME_UNSUPPORTED without bash, and those of the runtime.
 */
export async function ensureSelfTestImage(
  runtime: Pick<Runtime, 'ensureImage' | 'loadImages'>,
): Promise<{ image: string; command: string[] }> {
  const bash = findProgram('bash');
  if (bash === undefined) throw new KontikiError('RUNTIME_UNSUPPORTED', 'the program bash is missing', 'never');
  try {
    await runtime.ensureImage(IMAGE, 'Never');
  } catch (error) {
    if (isKontikiError(error, 'RUNTIME_UNAVAILABLE')) throw error;
    await runtime.loadImages(await archiveOf(bash));
  }
  return { image: IMAGE, command: [BASH, '-c', SCRIPT, 'self-test'] };
}

async function archiveOf(bash: string): Promise<AsyncIterable<Buffer>> {
  // tar.ts is loaded lazily, because the image is already present at most starts.
  const { buildTarArchive, streamTarArchive } = await import('./tar.ts');
  const linked = sharedLibrariesOf(bash);
  const loaded = linked.flatMap((path) => RESOLVER_LIBRARIES.map((name) => join(dirname(path), name)));
  const files = [...new Set([...linked, ...loaded])]
    .filter((path) => existsSync(path))
    .map((path): TarEntry => ({ path: libraryPathInImage(path), type: 'copy', source: realpathSync(path) }));
  files.push({ path: BASH.slice(1), type: 'copy', source: realpathSync(bash) });
  const layer = await buildTarArchive(withParentFolders([{ path: 'etc', type: 'directory' }, ...files]));
  const config = {
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    os: 'linux',
    config: { Labels: { 'kontiki.image': 'self-test' } },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  };
  const manifest = [{ Config: 'config.json', RepoTags: [`docker.io/${IMAGE}`], Layers: ['layer.tar'] }];
  return streamTarArchive([
    { path: 'config.json', type: 'file', content: Buffer.from(JSON.stringify(config)), mode: 0o644 },
    { path: 'manifest.json', type: 'file', content: Buffer.from(JSON.stringify(manifest)), mode: 0o644 },
    { path: 'layer.tar', type: 'file', content: layer, mode: 0o644 },
  ]);
}
