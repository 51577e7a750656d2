/**
 * Keeps the cluster's loaded images (loaded-images.ts) installed on this node. It fetches missing ones by digest,
 * including after the node has joined or returned. A receipt marks each load as done, so that a tag that is later
 * rebuilt or pulled on this node is not reverted.
 * Owns: this node's copy of the list, its receipts, and every change of a loaded image's name in the engine.
 */
import { isApiError } from '#src/api/api-error.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ArchivedImageChooser, InstalledImageRecords, ListedImage, Runtime } from '#src/base/ports/runtime.ts';
import type { Client } from '#src/client/client.ts';
import { findImage, withImageArchive } from './image-transfer.ts';
import {
  changeLoadedImages,
  loadedImageEngineName,
  type LoadedImage,
  findLoadedImageForPod,
  readLoadedImages,
  withLoadedImages,
} from '#src/client/loaded-images.ts';
import { coalesceCalls } from './shared-call.ts';

/**
 * The interval between checks of the loaded images. `kontiki image load` notifies connected nodes at once, so polling
 * only matters for nodes that missed the notification.
 */
const CHECK_MS = 30_000;
const RETRY_MS = 2_000;
/**
 * How long a container's start waits for the list of loaded images. There may be no quorum, so after this time the last
 * list that was read is used.
 */
const READ_WAIT_MS = 2_000;

export interface ImageInstaller {
  start(): void;
  stop(): void;
  /**
   * The loaded image that a Pod gets for a name. With `isFresh`, the list is reread even if the cached one lacks the
   * name.
   */
  find(wanted: { image: string; namespace: string }, isFresh?: boolean): Promise<LoadedImage | undefined>;
  /** Rereads the cluster's list of loaded images. @throws ApiError. */
  refresh(): Promise<readonly LoadedImage[]>;
  /** Installs an image, and returns true if it had to be fetched. @throws RUNTIME_IMAGE_PULL. */
  install(image: LoadedImage): Promise<boolean>;
  /** Installs an image of the list from an archive, as from a backup, unless it is there. @throws RUNTIME_IMAGE_LOAD. */
  installFrom(image: LoadedImage, archive: AsyncIterable<Uint8Array>): Promise<void>;
  /** Loads an archive into this node, and adds its images to the list under the names that `choose` gives them. */
  add(
    archive: AsyncIterable<Uint8Array>,
    how: { namespace: string | undefined; choose: ArchivedImageChooser },
  ): Promise<LoadedImage[]>;
}

interface InstallerOptions {
  peers: Peers;
  runtime: Runtime;
  receipts: InstalledImageRecords;
  client: Pick<Client, 'get' | 'create' | 'update'>;
  clock: Clock;
  log: Log;
  /** Called when this node has got a loaded image. */
  onInstalled?: ((image: LoadedImage) => void) | undefined;
}

export function createImageInstaller(options: InstallerOptions): ImageInstaller {
  const { peers, runtime, receipts, client, clock, log } = options;
  let list: readonly LoadedImage[] = [];
  let isCurrent = false;
  const fetching = new Map<string, Promise<void>>();
  /**
   * A mutex that serializes changes to image names and installation records, so that a slow fetch cannot undo a later
   * load.
   */
  let lastTurn: Promise<void> = Promise.resolve();

  /** Acquires the mutex, and resolves with the function that releases it. */
  async function takeTurn(): Promise<() => void> {
    const before = lastTurn;
    const { promise, resolve } = Promise.withResolvers<void>();
    lastTurn = promise;
    await before;
    return resolve;
  }

  /** Counts this node's writes to the list of loaded images. A read that began before a write is outdated. */
  let writes = 0;
  const refresh = coalesceCalls(async () => {
    const writesBefore = writes;
    try {
      const read = await readLoadedImages(client).catch((error: unknown) => {
        // A server of an earlier release has no list of loaded images, and forbids an agent to read it.
        if (isApiError(error, 'Forbidden')) return list;
        throw error;
      });
      if (writes === writesBefore) list = read;
      isCurrent = true;
      return list;
    } catch (error) {
      isCurrent = false;
      throw error;
    }
  });

  /**
   * Loads an archive into the engine and then calls `finish`. The mutex is acquired only near the end of the load,
   * because the engine changes no image name until the archive's manifest arrives.
   */
  async function loadInTurn<T>(
    archive: AsyncIterable<Uint8Array>,
    choose: ArchivedImageChooser,
    finish: () => Promise<T>,
  ): Promise<T> {
    let turn: Promise<() => void> | undefined;
    try {
      await runtime.loadImages(archive, undefined, async (found) => {
        await (turn = takeTurn());
        return await choose(found);
      });
      return await finish();
    } finally {
      void turn?.then((end) => end());
    }
  }

  /** The engine's id of an image that was just loaded. @throws RUNTIME_IMAGE_LOAD. */
  async function idOf(name: string): Promise<string> {
    const held = findImage(await runtime.listImages(), name);
    if (held === undefined)
      throw new KontikiError('RUNTIME_IMAGE_LOAD', `the engine took ${name} and does not have it`, 'never');
    return held.id;
  }

  function note(image: LoadedImage, imageId: string): void {
    receipts.set(loadedImageEngineName(image), { loadedAt: image.loadedAt, digest: image.digest, imageId });
    options.onInstalled?.(image);
  }
  const isSameLoad = (a: Pick<LoadedImage, 'digest' | 'loadedAt'> | undefined, b: LoadedImage): boolean =>
    a?.digest === b.digest && a.loadedAt === b.loadedAt;
  const listed = (name: string): LoadedImage | undefined => list.find((one) => loadedImageEngineName(one) === name);

  /** Loads the archive of a listed image. `source` names where it comes from. */
  async function loadListed(image: LoadedImage, archive: AsyncIterable<Uint8Array>, source: string): Promise<void> {
    const name = loadedImageEngineName(image);
    const { digest } = image;
    const choose: ArchivedImageChooser = async (found) => {
      if (!found.some((one) => one.digest === digest))
        throw new KontikiError('KUBELET_NO_IMAGE', `${source} gave another image`, 'never');
      if (!isSameLoad(listed(name), image))
        throw new KontikiError('RUNTIME_IMAGE_PULL', `${image.name} was loaded again or removed meanwhile`, 'later');
      return await Promise.resolve([{ digest, names: [name] }]);
    };
    await loadInTurn(archive, choose, async () => note(image, await idOf(name)));
    log.info("installed an image that was added with 'kontiki image load'", { image: name, digest, from: source });
  }

  /** Fetches an image from any node that has it, which is safe because the digest is verified. */
  async function fetch(image: LoadedImage): Promise<void> {
    const others = peers.states().filter(({ name, connected }) => connected && name !== peers.self);
    let why = 'no connected node has it';
    for (const node of [peers.self, ...others.map(({ name }) => name)]) {
      try {
        const wanted = { image: loadedImageEngineName(image), digest: image.digest };
        return await withImageArchive(options, { node, wanted }, (archive) => loadListed(image, archive, node));
      } catch (error) {
        if (isKontikiError(error, 'RUNTIME_IMAGE_PULL')) throw error;
        if (!isKontikiError(error, 'KUBELET_NO_IMAGE')) why = `from ${node}: ${errorMessageOf(error)}`;
      }
    }
    throw new KontikiError(
      'RUNTIME_IMAGE_PULL',
      `${FIXED_TEXTS.loadedImageMissing} ${image.name} (${image.digest}): ${why}`,
      'later',
    );
  }

  async function install(image: LoadedImage, images?: readonly ListedImage[]): Promise<boolean> {
    const name = loadedImageEngineName(image);
    const held = findImage(images ?? (await runtime.listImages()), name);
    if (held !== undefined && isSameLoad(receipts.all.get(name), image)) return false;
    if (held !== undefined && [image.digest, image.imageId].includes(held.id)) {
      if (isSameLoad(listed(name), image)) note(image, held.id);
      return false;
    }
    const key = `${name} ${image.loadedAt}`;
    await fetching.getOrInsertComputed(key, () => fetch(image).finally(() => fetching.delete(key)));
    return true;
  }

  async function installAll(): Promise<void> {
    await refresh();
    // The installation records of images that left the list are dropped, so these images are garbage-collected like
    // pulled images when the disk fills.
    const names = new Set(list.map(loadedImageEngineName));
    for (const name of [...receipts.all.keys()]) if (!names.has(name)) receipts.set(name, undefined);
    if (list.length === 0) return;
    const images = await runtime.listImages();
    const failures: unknown[] = [];
    for (const image of list) await install(image, images).catch((error: unknown) => failures.push(error));
    if (failures.length > 0) throw failures[0];
  }

  const loop = createLoop({
    clock,
    log,
    run: installAll,
    pauseMs: CHECK_MS,
    retryMs: RETRY_MS,
    retryMsMax: CHECK_MS,
    problem: {
      part: 'loaded-images',
      effect: 'Pods that need a loaded image may not start on this node.',
      remedy: "Start a node that has the image, load it again, or remove it with 'kontiki image rm'.",
      afterMs: 2 * CHECK_MS,
      needsLeader: true,
    },
  });

  return {
    start: () => loop.start(0),
    stop: () => loop.stop(),
    refresh,
    install,
    async installFrom(image, archive) {
      await refresh();
      await install(image).catch(async (error: unknown) => {
        if (!isKontikiError(error, 'RUNTIME_IMAGE_PULL')) throw error;
        await loadListed(image, archive, 'the archive');
      });
    },
    async find(wanted, isFresh = false) {
      if (isCurrent && !isFresh && findLoadedImageForPod(list, wanted) === undefined) return undefined;
      const { promise, resolve } = Promise.withResolvers<unknown>();
      const timer = clock.after(READ_WAIT_MS, () => resolve(undefined));
      refresh().then(resolve, resolve);
      await promise;
      timer.cancel();
      return findLoadedImageForPod(list, wanted);
    },
    async add(archive, { namespace, choose }) {
      let added: LoadedImage[] = [];
      const rename: ArchivedImageChooser = async (found) => {
        const loadedAt = new Date(clock.wallMs()).toISOString();
        const chosen = (await choose(found)).map(({ digest, names }) =>
          names.map((name): LoadedImage => ({
            name,
            ...(namespace !== undefined && { namespace }),
            digest,
            imageId: digest,
            loadedAt,
          })),
        );
        added = chosen.flat();
        // The list update is validated first, so that no image name changes if there is no quorum or the list is full.
        withLoadedImages(await refresh(), added);
        // The installation records are invalidated, so that the next check restores the earlier image if writing the
        // list fails.
        for (const name of added.map(loadedImageEngineName)) {
          const receipt = receipts.all.get(name);
          if (receipt !== undefined) receipts.set(name, { ...receipt, loadedAt: '' });
        }
        return chosen.flatMap((same) =>
          same[0] ? { digest: same[0].digest, names: same.map(loadedImageEngineName) } : [],
        );
      };
      return await loadInTurn(archive, rename, async () => {
        for (const image of added) image.imageId = await idOf(loadedImageEngineName(image));
        list = await changeLoadedImages(client, (all) => withLoadedImages(all, added));
        writes += 1;
        for (const image of added) note(image, image.imageId);
        return added;
      });
    },
  };
}
