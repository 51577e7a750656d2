/** The images that the node builds for containerd without a registry: kontiki/demo and the sandbox (pause) image. */
import { createHash } from 'node:crypto';
import { createWriteStream, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Log } from '#src/base/ports/log.ts';
import { importImages } from '../engines/ctr.ts';
import { demoImageTarEntries, demoImageVersion, imageNameInContainerEngine } from '../engines/demo-image.ts';
import { ownArchitecture } from '../engines/elf.ts';
import { buildPauseImage } from '../engines/pause-image.ts';
import { streamTarArchive } from '../engines/tar.ts';

/** Builds the image kontiki/demo from this program's own files. */
export async function buildCriDemoImage(socketPath: string, log: Log): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-demo-'));
  const layer = join(directory, 'layer.tar');
  try {
    const hash = createHash('sha256');
    const hashed = async function* (source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
      for await (const chunk of source) {
        hash.update(chunk);
        yield chunk;
      }
    };
    await pipeline(hashed(streamTarArchive(demoImageTarEntries())), createWriteStream(layer));
    await importImages(socketPath, demoArchive(layer, hash.digest('hex')));
    log.info('built the image kontiki/demo', { bytes: statSync(layer).size });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Loads the sandbox (pause) image under the name that the engine expects. */
export async function loadCriPauseImage(socketPath: string, name: string): Promise<void> {
  const { archive } = await buildPauseImage(name);
  await importImages(
    socketPath,
    (async function* () {
      yield await Promise.resolve(archive);
    })(),
  );
}

async function* demoArchive(layer: string, diffId: string): AsyncGenerator<Buffer> {
  const config = Buffer.from(
    JSON.stringify({
      architecture: ownArchitecture(),
      os: 'linux',
      config: {
        Env: ['PATH=/usr/local/bin:/usr/bin:/bin'],
        WorkingDir: '/',
        Entrypoint: ['node', '/kontiki/demo-server.js'],
        Labels: { 'kontiki.demo': demoImageVersion() },
      },
      rootfs: { type: 'layers', diff_ids: [`sha256:${diffId}`] },
    }),
  );
  const manifest = [
    {
      Config: 'config.json',
      RepoTags: [`docker.io/${imageNameInContainerEngine('kontiki/demo')}`],
      Layers: ['layer.tar'],
    },
  ];
  yield* streamTarArchive([
    { path: 'config.json', type: 'file', content: config, mode: 0o644 },
    { path: 'manifest.json', type: 'file', content: Buffer.from(JSON.stringify(manifest)), mode: 0o644 },
    { path: 'layer.tar', type: 'copy', source: layer, mode: 0o644 },
  ]);
}
