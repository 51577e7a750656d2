/**
 * Manages containerd's images. Images are pulled according to their pull policy; kontiki/pause and kontiki/demo are
 * built here if they are missing.
 */
import { join } from 'node:path';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { fullImageName } from '#src/base/image-reference.ts';
import type { Log } from '#src/base/ports/log.ts';
import type {
  EnsuredImage,
  ImageVerification,
  InstalledImageRecords,
  RegistryCredentials,
  Runtime,
} from '#src/base/ports/runtime.ts';
import { exportImage, importImages, runCtr } from '../engines/ctr.ts';
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { createInstalledImageRecords, isImageInstalledFromCluster } from '../engines/image-receipts.ts';
import { createPulledImages, IMAGE_UNUSED_MS_MIN, type PulledImages } from '../engines/pulled-images.ts';
import { createImageAccessControl } from '../image-access.ts';
import { createImagePuller, type EnsureImage } from '../image-puller.ts';
import { findProgram } from '../system/commands.ts';
import type { CriEngine } from './client.ts';
import { parseMountedImageLayers } from './image-volumes.ts';
import { buildCriDemoImage, loadCriPauseImage } from './own-images.ts';

const PULL_MS = 30 * 60_000;

interface CriImage {
  id: string;
  repoTags: string[];
  repoDigests: string[];
  size: number;
  uid: { value: number } | null;
  username: string;
}

/** A locally present image, with the settings that the CRI does not pass on to its containers. */
export interface LocalCriImage extends EnsuredImage {
  /** The image's name in the engine, such as `docker.io/library/app:1`. */
  name: string;
  nameCount: number;
  /** The chain ID of the image's layers, which is the parent of a container's own layer. */
  layers?: string;
  stopSignal?: string;
  /** The group in the image's `USER user:group`. */
  group?: string;
}

export interface CriImages {
  /**
   * Returns an image that is present. The caller has already checked that the Pod may use it.
   * @throws RUNTIME_IMAGE_NEVER_PULL.
   */
  present(image: string): Promise<LocalCriImage>;
  ensure: EnsureImage<LocalCriImage>;
  removeUnused: Runtime['removeUnusedImage'];
  remove: (name: string) => Promise<void>;
  receipts: InstalledImageRecords;
  /** The directory of the images and containers. */
  directory: () => Promise<string | undefined>;
  list: Runtime['listImages'];
  save: Runtime['saveImage'];
  load: Runtime['loadImages'];
  /** Ensures that the engine's sandbox (pause) image is present, without using a registry. */
  ensurePause(name: string): Promise<void>;
}

/**
 * Creates the manager of containerd's images. `directory` holds the records of which images this node pulled, and with
 * which credentials.
 */
export function createCriImages(
  engine: CriEngine,
  log: Log,
  directory?: string,
  verification?: ImageVerification,
): CriImages {
  const { socketPath } = engine;
  const pulled = createPulledImages(directory === undefined ? undefined : join(directory, 'pulled-images.json'));
  const receipts = createInstalledImageRecords(directory);
  let making: Promise<void> | undefined;

  const findImage = (image: string): Promise<LocalCriImage | undefined> => lookUp(engine, image);

  async function pull(image: string, login: RegistryCredentials | undefined): Promise<void> {
    // The server address is omitted: the engine would drop the credentials if its format were unexpected, and they
    // apply only to this pull anyway.
    const auth = login && { username: login.username, password: login.password };
    try {
      await engine.call('PullImage', { image: { image }, ...(auth ? { auth } : {}) }, PULL_MS);
    } catch (error) {
      if (isKontikiError(error, 'RUNTIME_UNAVAILABLE')) throw error;
      throw new KontikiError('RUNTIME_IMAGE_PULL', errorMessageOf(error), 'later', error);
    }
  }

  async function list(): ReturnType<Runtime['listImages']> {
    const { images } = await engine.call<{ images: CriImage[] }>('ListImages', {});
    return images.map(({ id, repoTags, repoDigests, size }) => ({
      id,
      names: repoTags,
      digests: repoDigests,
      bytes: size,
    }));
  }

  const access = createImageAccessControl(directory, verification);
  const source = { findLocal: findImage, pull, list, load: importImages.bind(undefined, socketPath) };
  const { ensure, load } = createImagePuller<LocalCriImage>(source, { access, pulled, receipts, log });

  const ensureAny: EnsureImage<LocalCriImage> = async (image, policy, credentials) => {
    if (!isDemoImage(image)) return await ensure(image, policy, credentials);
    const there = await findImage(image);
    if (there) return there;
    making ??= buildCriDemoImage(socketPath, log).finally(() => (making = undefined));
    await making;
    const made = await findImage(image);
    if (!made) throw new KontikiError('RUNTIME_IMAGE_PULL', `image '${image}' was made and is not there`, 'later');
    return made;
  };

  return {
    present: async (image) => (await findImage(image)) ?? (await ensureAny(image, 'Never')),
    ensure: ensureAny,
    removeUnused: () => removeUnused(engine, pulled, receipts),
    async remove(name) {
      const found = await findImage(name);
      if (found === undefined) return;
      // Use `ctr` to remove a single name, because the CRI removes an image with all its names, even while it is in
      // use.
      if (found.nameCount > 1) await runCtr(socketPath, ['images', 'rm', found.name]);
      else if ((await usesOf(engine))(found))
        throw new KontikiError('RUNTIME_REFUSED', `a container or volume uses the image ${name}`, 'later');
      else await engine.call('RemoveImage', { image: { image: found.imageId } });
      pulled.forget(name);
    },
    receipts,
    async directory() {
      const { imageFilesystems } = await engine.call<{
        imageFilesystems: { fsId: { mountpoint: string } | null }[];
      }>('ImageFsInfo', {});
      // Although the field is called `mountpoint`, it holds the snapshot directory.
      return imageFilesystems[0]?.fsId?.mountpoint || undefined;
    },
    list,
    async save(image) {
      const found = await findImage(image);
      if (!found) throw new KontikiError('RUNTIME_NOT_FOUND', `no image ${image}`, 'never');
      const archive = exportImage(socketPath, found.name);
      return {
        async pump(handle) {
          for await (const chunk of archive.output) await handle(chunk as Buffer, 'stdout');
          await archive.ended;
        },
        cancel: () => archive.stop(),
      };
    },
    load,
    async ensurePause(name) {
      if (!(await findImage(name))) await loadCriPauseImage(socketPath, name);
    },
  };
}

async function lookUp(engine: CriEngine, image: string): Promise<LocalCriImage | undefined> {
  const asked = { image: { image: imageNameInContainerEngine(image) }, verbose: true };
  const { image: found, info } = await engine.call<{ image: CriImage | null; info: Record<string, string> }>(
    'ImageStatus',
    asked,
  );
  if (!found) return undefined;
  const named = fullImageName(imageNameInContainerEngine(image));
  const user = found.uid ? String(found.uid.value) : found.username;
  const { imageSpec, chainID } = JSON.parse(info['info'] ?? '{}') as {
    imageSpec?: { config?: { StopSignal?: string; User?: string } };
    chainID?: string;
  };
  const stopSignal = imageSpec?.config?.StopSignal;
  const group = imageSpec?.config?.User?.split(':')[1];
  return {
    imageId: found.id,
    // An image may have many names; the requested name is preferred.
    name:
      found.repoTags.find((tag) => fullImageName(tag) === named) ??
      found.repoTags[0] ??
      found.repoDigests[0] ??
      found.id,
    nameCount: found.repoTags.length,
    pulled: false,
    bytes: found.size,
    user: user === '0' ? '' : user,
    ...(chainID ? { layers: chainID } : {}),
    ...(stopSignal ? { stopSignal } : {}),
    ...(group ? { group } : {}),
  };
}

/** Returns the function that tells whether a container or a volume uses an image now. */
async function usesOf(engine: CriEngine): Promise<(image: LocalCriImage) => boolean> {
  const { containers } = await engine.call<{ containers: { imageRef: string }[] }>('ListContainers', {});
  const inUse = new Set(containers.map(({ imageRef }) => imageRef));
  // Without `ctr` there cannot be any image volumes.
  const mounted = parseMountedImageLayers(
    findProgram('ctr') ? await runCtr(engine.socketPath, ['snapshots', 'ls']) : '',
  );
  return ({ imageId, layers = '' }) => inUse.has(imageId) || mounted.has(layers);
}

/** Removes an image that this node has pulled and no container has used for a while. Returns its name. */
async function removeUnused(
  engine: CriEngine,
  pulled: PulledImages,
  receipts: InstalledImageRecords,
): Promise<string | undefined> {
  const unused = pulled.unusedFor(IMAGE_UNUSED_MS_MIN).filter((image) => !receipts.all.has(fullImageName(image)));
  if (unused.length === 0) return undefined;
  // The engine would remove an image's name even while the image is in use.
  const isUsed = await usesOf(engine);
  for (const image of unused) {
    const found = await lookUp(engine, image);
    if (found && (isUsed(found) || isImageInstalledFromCluster(receipts, found.imageId))) continue;
    pulled.forget(image);
    // Skip an image that is recorded by id but also has a name; it is removed when the pull record of that name is
    // processed.
    if (!found || (image === found.imageId && found.nameCount > 0)) continue;
    try {
      await engine.call('RemoveImage', { image: { image: found.imageId } });
    } catch (error) {
      // The image could not be removed, so it moves to the end of the removal queue.
      pulled.add(image);
      throw error;
    }
    return image;
  }
  return undefined;
}
