/** The contents of an image as a volume (KEP-4639): a copy for each Pod, since the engine mounts images only from API 1.48 on. */
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { keepOutputTail } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { findProgram } from '../system/commands.ts';
import { awaitDockerStream, callDockerEngine, type DockerEngine } from './engine.ts';

const SAID_CHARACTERS_MAX = 1000;

/**
 * Copies an image's files to `target`. `image` is the engine's name for an image that is present.
 * @throws RUNTIME_VOLUME.
 */
export async function copyImageFilesToHost(engine: DockerEngine, image: string, target: string): Promise<void> {
  if (existsSync(target)) return;
  const part = `${target}.part`;
  rmSync(part, { recursive: true, force: true });
  mkdirSync(part, { recursive: true });
  // The container is never started. It is needed because the engine exports files only from containers, not from
  // images.
  const made = await callDockerEngine(
    engine,
    `volume of ${image}`,
    engine.calls.createContainer({ Image: image, Cmd: ['none'] }),
  );
  try {
    await unpack(
      await awaitDockerStream(engine, `volume of ${image}`, engine.streams.getContainer(made.id).export()),
      part,
    );
    mkdirSync(dirname(target), { recursive: true });
    renameSync(part, target);
  } finally {
    rmSync(part, { recursive: true, force: true });
    await made.remove({ force: true });
  }
}

/** Unpacks an archive. GNU tar prevents links and `..` in the archive from escaping the directory. */
async function unpack(archive: NodeJS.ReadableStream, directory: string): Promise<void> {
  const child = spawn(findProgram('tar') ?? 'tar', ['-x', '-C', directory, '--exclude=dev/*'], {
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  const errorOutput = keepOutputTail(child.stderr, SAID_CHARACTERS_MAX);
  const ended = new Promise<number | null>(
    (resolve, reject) => void child.once('close', resolve).once('error', reject),
  );
  ended.catch(() => undefined); // The promise is awaited below.
  // If tar stops reading, it reports the reason when it exits.
  await pipeline(archive, child.stdin).catch(() => undefined);
  if ((await ended) !== 0)
    throw new KontikiError('RUNTIME_VOLUME', `the image cannot be unpacked: ${errorOutput()}`, 'later');
}
