/**
 * Applies image pull policies, in the same way for all engines: who may use a present image, which credentials are
 * tried, and what is recorded.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { classifyImagePullFailure, fullImageName } from '#src/base/image-reference.ts';
import type { Log } from '#src/base/ports/log.ts';
import type {
  ArchivedImageChooser,
  EnsuredImage,
  InstalledImageRecords,
  RegistryCredentials,
  Runtime,
} from '#src/base/ports/runtime.ts';
import type { PulledImages } from './engines/pulled-images.ts';
import type { ImageAccessControl } from './image-access.ts';

/** `unknown`: the engine gives a digest to the images that it builds too. */
export type ImageOrigin = 'built' | 'registry' | 'unknown';

export interface ImageSource<Found extends EnsuredImage> {
  /** Finds a locally present image; undefined if it is missing. */
  findLocal(image: string): Promise<Found | undefined>;
  /**
   * Only in a local cluster: tells where a present image has come from. One that was built on this engine is in no
   * registry, or is newer than the registry's, so it runs whatever the pull policy. That includes the policy Always, which
   * the API gives to every untagged image.
   */
  originOf?: ((image: string) => ImageOrigin) | undefined;
  /** Pulls an image with the given credentials, or anonymously if they are undefined. @throws RUNTIME_IMAGE_PULL. */
  pull(image: string, login: RegistryCredentials | undefined): Promise<void>;
  list: Runtime['listImages'];
  /** Loads an archive and returns the names of its images. @throws RUNTIME_IMAGE_LOAD. */
  load(archive: AsyncIterable<Uint8Array>): Promise<string[]>;
}

export type EnsureImage<Found extends EnsuredImage> = (...args: Parameters<Runtime['ensureImage']>) => Promise<Found>;

export interface ImagePuller<Found extends EnsuredImage> {
  ensure: EnsureImage<Found>;
  load: Runtime['loadImages'];
}

export function createImagePuller<Found extends EnsuredImage>(
  source: ImageSource<Found>,
  {
    access,
    pulled,
    receipts,
    log,
  }: { access: ImageAccessControl; pulled: PulledImages; receipts: InstalledImageRecords; log: Log },
): ImagePuller<Found> {
  /** The pulls in progress. Each resolves with the index of the credentials that worked, or -1 if none were needed. */
  const pulling = new Map<string, Promise<number>>();

  /**
   * Tries each matching credential, and then an anonymous pull. On failure it throws the error of the first attempt
   * that passed authentication, such as a missing tag, or else that of the first attempt.
   */
  async function pull(image: string, credentials: readonly RegistryCredentials[]): Promise<number> {
    const failures: unknown[] = [];
    for (const [at, login] of [...credentials, undefined].entries()) {
      try {
        await source.pull(image, login);
        return login === undefined ? -1 : at;
      } catch (error) {
        if (!isKontikiError(error, 'RUNTIME_IMAGE_PULL')) throw error;
        failures.push(error);
        if (login !== undefined)
          log.debug('failed to pull an image with one of the registry credentials', {
            image,
            registry: login.registry,
            error: errorMessageOf(error),
          });
      }
    }
    throw failures.find((error) => classifyImagePullFailure(errorMessageOf(error), image) !== 'login') ?? failures[0];
  }

  /**
   * Pods that start together share one pull, but only if they have the same credentials, because the registry decides
   * who may have an image.
   */
  function pullOnce(image: string, credentials: readonly RegistryCredentials[]): Promise<number> {
    const key = JSON.stringify([image, credentials.map(({ username, password }) => [username, password])]);
    const running = pulling.get(key);
    if (running) return running;
    const started = pull(image, credentials).finally(() => pulling.delete(key));
    pulling.set(key, started);
    return started;
  }

  /**
   * Records an image that this node fetched, so that it may remove it later. An image whose name moved to a newer image
   * is then recorded by its id.
   */
  function noteArrival(image: string, before: string | undefined, now: string | undefined): void {
    if (before === undefined) pulled.add(image);
    else if (before !== now && pulled.has(image)) pulled.add(before);
  }

  async function loadArchive(
    archive: AsyncIterable<Uint8Array>,
    choose: ArchivedImageChooser | undefined,
  ): Promise<string[]> {
    if (choose === undefined) return await source.load(archive);
    // The module is loaded lazily, because most nodes never receive an archive.
    const { loadSelectedImages } = await import('./engines/image-archive.ts');
    const before = new Map<string, string | undefined>();
    await loadSelectedImages(archive, {
      load: (renamed) => source.load(renamed),
      async choose(found) {
        const chosen = await choose(found);
        for (const name of chosen.flatMap(({ names }) => names))
          before.set(name, (await source.findLocal(name))?.imageId);
        return chosen;
      },
    });
    for (const [name, imageId] of before) noteArrival(name, imageId, (await source.findLocal(name))?.imageId);
    return [...before.keys()];
  }

  async function pullAndRecord(
    image: string,
    credentials: readonly RegistryCredentials[],
    before: string | undefined,
  ): Promise<Found> {
    const { found } = await access.whilePulling(image, before, async () => {
      const login = credentials[await pullOnce(image, credentials)];
      const got = await source.findLocal(image);
      if (!got) throw new KontikiError('RUNTIME_IMAGE_PULL', `image '${image}' was pulled and is not there`, 'later');
      return { found: got, imageId: got.imageId, login };
    });
    noteArrival(image, before, found.imageId);
    if (access.isFull()) access.keepOnly(new Set((await source.list()).map(({ id }) => id)));
    return { ...found, pulled: true };
  }

  const ensure: EnsureImage<Found> = async (image, policy, credentials = []) => {
    const present = await source.findLocal(image);
    pulled.use(image);
    const isLoaded = receipts.all.get(fullImageName(image))?.imageId === present?.imageId;
    const origin = (present && source.originOf?.(image)) ?? 'registry';
    const mayUse = ({ imageId }: Found): boolean => access.mayUse({ imageId, image, isLoaded }, credentials);
    if (present && (policy !== 'Always' || origin === 'built') && mayUse(present)) return { ...present, pulled: false };
    if (policy === 'Never' && present)
      throw new KontikiError(
        'RUNTIME_IMAGE_PRIVATE',
        `image '${image}' is here for Pods with a login that its registry has taken, and this one has none`,
        'never',
      );
    if (policy === 'Never')
      throw new KontikiError(
        'RUNTIME_IMAGE_NEVER_PULL',
        `image '${image}' is not on this machine and its pull policy is Never`,
        'never',
      );
    try {
      return await pullAndRecord(image, credentials, present?.imageId);
    } catch (error) {
      // No registry gives the image, and this node has not pulled it, so the user has built it.
      const isBuilt = origin === 'unknown' && isKontikiError(error, 'RUNTIME_IMAGE_PULL') && !pulled.has(image);
      if (present && isBuilt && mayUse(present)) return { ...present, pulled: false };
      throw error;
    }
  };

  return {
    ensure,
    async load(archive, granted, choose) {
      if (granted === undefined) {
        const names = await loadArchive(archive, choose);
        for (const image of names) {
          const found = await source.findLocal(image);
          if (found) access.open({ imageId: found.imageId, image });
        }
        return names;
      }
      const { image, login } = granted;
      const before = await source.findLocal(image);
      const { names } = await access.whilePulling(image, before?.imageId, async () => {
        const loaded = await loadArchive(archive, choose);
        const found = await source.findLocal(image);
        if (!found)
          throw new KontikiError('RUNTIME_IMAGE_LOAD', `'${image}' was not in it, but ${loaded.join(', ')}`, 'never');
        return { names: loaded, imageId: found.imageId, login };
      });
      return names;
    },
  };
}
