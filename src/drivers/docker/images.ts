/**
 * Manages the engine's images. Images are pulled according to their pull policy; kontiki/pause and kontiki/demo are
 * built here if they are missing.
 */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { KontikiError } from '#src/base/errors.ts';
import { fullImageName, imageRepositoryOf } from '#src/base/image-reference.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { EnsuredImage, ImageVerification, InstalledImageRecords, Runtime } from '#src/base/ports/runtime.ts';
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { createInstalledImageRecords, isImageInstalledFromCluster } from '../engines/image-receipts.ts';
import { createPulledImages, IMAGE_UNUSED_MS_MIN, type PulledImages } from '../engines/pulled-images.ts';
import { createImageAccessControl } from '../image-access.ts';
import { createImagePuller, type ImageOrigin } from '../image-puller.ts';
import {
  awaitDockerStream,
  callDockerEngine,
  callDockerOrDefault,
  type DockerEngine,
  dockerEngineError,
  dockerErrorMessage,
  dockerErrorStatus,
} from './engine.ts';
import { type BuiltInImages, createBuiltInImages } from './own-images.ts';
import { imagePullProgressError, pullImage } from './pull.ts';
import { dockerOutputStream, parseJsonLines } from './streams.ts';

/**
 * The engine copies a whole image to a temporary folder before it sends the first byte, which takes minutes for a large one
 * on a busy disk. An engine that dies meanwhile closes the connection, so this only ends the wait for one that hangs.
 */
const SAVE_OPEN_MS = 2 * 3_600_000;

/** The command that an image runs by default. */
export interface ImageCommand {
  entrypoint: string[];
  cmd: string[];
}

export interface DockerImages {
  pause: BuiltInImages['pause'];
  ensure: Runtime['ensureImage'];
  /** The command that an image runs by default. */
  commandOf(image: string): Promise<ImageCommand>;
  list: Runtime['listImages'];
  removeUnused: Runtime['removeUnusedImage'];
  remove(name: string): Promise<void>;
  receipts: InstalledImageRecords;
  save: Runtime['saveImage'];
  load: Runtime['loadImages'];
}

/**
 * An image has a digest in each repository from which it was pulled or to which it was pushed. Under any other name, no
 * registry has it. In the containerd image store, whose images have a descriptor, every name has a digest.
 */
export function originOfDockerImage(
  name: string,
  image: { RepoDigests?: string[] | null; Descriptor?: unknown },
): ImageOrigin {
  if (!image.RepoDigests?.some((digest) => imageRepositoryOf(digest) === imageRepositoryOf(name))) return 'built';
  return image.Descriptor === undefined ? 'registry' : 'unknown';
}

/**
 * Creates the manager of the Docker engine's images. `directory` holds the records of which images this node pulled,
 * and with which credentials; all other images belong to the engine's owner. Without `directory`, the records are kept
 * only in memory. With `runsBuiltImages`, an image that was built on this engine is never pulled.
 */
export function createDockerImages(
  engine: DockerEngine,
  log: Log,
  directory?: string,
  {
    verification,
    runsBuiltImages,
  }: { verification?: ImageVerification | undefined; runsBuiltImages?: boolean | undefined } = {},
): DockerImages {
  const { calls, streams } = engine;
  const pulled = createPulledImages(directory === undefined ? undefined : join(directory, 'pulled-images.json'));
  const commands = new BoundedCache<string, ImageCommand>({ bytesMax: 4 * MIB });
  const origins = new BoundedCache<string, ImageOrigin>({ bytesMax: MIB });
  const receipts = createInstalledImageRecords(directory);

  async function findImage(image: string): Promise<EnsuredImage | undefined> {
    const reference = imageNameInContainerEngine(image);
    const found = await callDockerOrDefault(
      engine,
      `image ${reference}`,
      calls.getImage(reference).inspect(),
      undefined,
    );
    if (!found) return undefined;
    // From API 1.50 on empty fields are left out.
    const { Config } = found as { Config?: { User?: string; Entrypoint?: string[] | null; Cmd?: string[] | null } };
    commands.set(reference, { entrypoint: Config?.Entrypoint ?? [], cmd: Config?.Cmd ?? [] });
    origins.set(reference, originOfDockerImage(image, found));
    return { imageId: found.Id, pulled: false, bytes: found.Size, user: Config?.User ?? '' };
  }

  async function list(): ReturnType<Runtime['listImages']> {
    const images = await callDockerEngine(engine, 'images', calls.listImages());
    return images.map((image) => ({
      id: image.Id,
      names: image.RepoTags ?? [],
      digests: image.RepoDigests ?? [],
      bytes: image.Size,
    }));
  }

  const own = createBuiltInImages(engine, log, findImage);
  const { ensure, load } = createImagePuller<EnsuredImage>(
    {
      findLocal: findImage,
      originOf:
        runsBuiltImages === true ? (image) => origins.get(imageNameInContainerEngine(image)) ?? 'unknown' : undefined,
      list,
      load: (archive) => loadArchive(engine, archive),
      pull: async (image, login) => await pullImage(engine, image, login),
    },
    { access: createImageAccessControl(directory, verification), pulled, receipts, log },
  );

  return {
    pause: () => own.pause(),
    async ensure(image, policy, credentials) {
      if (isDemoImage(image)) return await own.demo();
      return await ensure(image, policy, credentials);
    },
    async commandOf(image) {
      // The command is normally cached, because the image was just inspected for the same container.
      const known = commands.get(imageNameInContainerEngine(image));
      if (known) return known;
      await findImage(image);
      return commands.get(imageNameInContainerEngine(image)) ?? { entrypoint: [], cmd: [] };
    },
    async save(image) {
      const archive = awaitDockerStream(
        engine,
        `image ${image}`,
        streams.getImage(imageNameInContainerEngine(image)).get(),
        SAVE_OPEN_MS,
      );
      return dockerOutputStream(await archive, { raw: true });
    },
    load,
    removeUnused: () => removeUnused(engine, pulled, receipts),
    async remove(name) {
      // The image is removed without force, so the engine refuses if a container uses it.
      await callDockerOrDefault(engine, `remove image ${name}`, calls.getImage(name).remove(), undefined);
      pulled.forget(name);
    },
    receipts,
    list,
  };
}

/** Returns the names of the images that the engine found in the archive. */
async function loadArchive({ calls, streams }: DockerEngine, archive: AsyncIterable<Uint8Array>): Promise<string[]> {
  const names: string[] = [];
  const broken = new Map<string, string>();
  try {
    const progress = await streams.loadImage(Readable.from(archive, { objectMode: false }));
    for await (const line of parseJsonLines(progress as unknown as AsyncIterable<Buffer>)) {
      const why = imagePullProgressError(line);
      if (why !== undefined) throw new KontikiError('RUNTIME_IMAGE_LOAD', why, 'never');
      const { stream = '' } = line as { stream?: string };
      // With the containerd image store this is an ordinary line, after "Loaded image" (moby#48293).
      if (stream.startsWith('Error unpacking image')) broken.set(names.at(-1) ?? '', stream.trim());
      const name = /^Loaded image(?: ID)?: (\S+)/.exec(stream)?.[1];
      if (name !== undefined) names.push(name);
    }
  } catch (error) {
    if (error instanceof KontikiError) throw error;
    throw new KontikiError(
      'RUNTIME_IMAGE_LOAD',
      `the engine does not take it: ${dockerErrorMessage(error)}`,
      'never',
      error,
    );
  }
  // The engine keeps such an image, and Pods would find it and fail. A failed removal must not hide the cause.
  for (const name of broken.keys())
    await calls
      .getImage(name)
      .remove()
      .catch(() => undefined);
  if (broken.size > 0) throw new KontikiError('RUNTIME_IMAGE_LOAD', [...broken.values()].join('; '), 'never');
  if (names.length === 0)
    throw new KontikiError('RUNTIME_IMAGE_LOAD', 'no image was in it; `docker save` writes what is needed', 'never');
  return names;
}

/** Removes an image that this node has pulled and no container has used for a while. Returns its name. */
async function removeUnused(
  engine: DockerEngine,
  pulled: PulledImages,
  receipts: InstalledImageRecords,
): Promise<string | undefined> {
  const unused = pulled.unusedFor(IMAGE_UNUSED_MS_MIN);
  const isId = (image: string): boolean => image.startsWith('sha256:');
  const needsList = unused.length > 0 && (receipts.all.size > 0 || unused.some(isId));
  const images = needsList ? await callDockerEngine(engine, 'images', engine.calls.listImages()) : [];
  for (const image of unused) {
    if (receipts.all.has(fullImageName(image))) continue;
    const isNamed = (name: string): boolean => fullImageName(name) === fullImageName(image);
    const found = images.find(({ Id, RepoTags }) => Id === image || RepoTags?.some(isNamed));
    if (found !== undefined && isImageInstalledFromCluster(receipts, found.Id)) continue;
    pulled.forget(image);
    // Skip an image that is recorded by id but also has a name; it is removed when the pull record of that name is
    // processed.
    if (isId(image) && found?.RepoTags?.some((name) => !name.startsWith('<none>'))) continue;
    try {
      // The image is removed without force: the engine refuses if a container uses it.
      await engine.calls.getImage(image).remove();
      return image;
    } catch (error) {
      if (dockerErrorStatus(error) === 404) continue;
      // The image could not be removed, so it moves to the end of the removal queue.
      pulled.add(image);
      if (dockerErrorStatus(error) !== 409) throw dockerEngineError(engine, error, `remove image ${image}`);
    }
  }
  return undefined;
}
