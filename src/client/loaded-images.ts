/**
 * The cluster's list of the images that were added with `kontiki image load`. It binds each name to a digest, and is
 * stored in a ConfigMap that nodes may read.
 * Read next: image-installer.ts, which makes a node follow it.
 */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import { fullImageName, parseImageReference } from '#src/base/image-reference.ts';
import type { InstalledImageRecord } from '#src/base/ports/runtime.ts';
import { boundedStringCheck, objectShapeCheck, optionalCheck } from '#src/base/shape.ts';
import { type Client, found } from './client.ts';
import { retryOnConflict } from './conflicts.ts';

const KEY = 'images.json';
/** The limits on the list's length, chosen so that it fits into one ConfigMap and no single namespace can fill it. */
const IMAGES_MAX = 1000;
const NAMESPACE_IMAGES_MAX = 200;
const WRITE_ATTEMPTS_MAX = 10;
/** The domain of image names that only nodes assign. It never resolves (RFC 2606). */
const OWN_DOMAIN = '.kontiki.invalid';

/** An entry in the list of loaded images. `imageId` is the id on the node that received the archive. */
export interface LoadedImage extends InstalledImageRecord {
  /** The full image name, such as `docker.io/library/app:2`. */
  name: string;
  /** The only namespace whose Pods get this image for the name; absent means all namespaces. */
  namespace?: string;
}

const isLoadedImage = objectShapeCheck({
  name: boundedStringCheck(1024),
  namespace: optionalCheck(boundedStringCheck(63)),
  digest: boundedStringCheck(256),
  imageId: boundedStringCheck(256),
  loadedAt: boundedStringCheck(64),
});

export const describeLoadedImage = ({ name, namespace }: Pick<LoadedImage, 'name' | 'namespace'>): string =>
  namespace === undefined ? name : `${name} (namespace ${namespace})`;

/**
 * The name under which engines store a loaded image. An engine has one set of names for all Pods, so an image that was
 * loaded for a namespace gets a name specific to that namespace. It can then neither replace nor pre-empt an image that
 * other namespaces run.
 */
export function loadedImageEngineName({ name, namespace }: Pick<LoadedImage, 'name' | 'namespace'>): string {
  return namespace === undefined ? name : ownName(`${namespace}.namespace`, name, parseImageReference(name).version);
}

/**
 * The engine's name for an image that Pods refer to by its registry digest. An engine loses that digest when the image
 * passes through an archive.
 */
export function pinnedImageEngineName(image: string): string {
  return ownName('pinned', image, `:${image.slice(image.lastIndexOf(':') + 1)}`);
}

function ownName(host: string, image: string, tag: string): string {
  const { registry, path } = parseImageReference(image);
  const from = registry.toLowerCase().replaceAll(/[[\]]/g, '0').replaceAll(/:+/g, '_');
  return `${host}${OWN_DOMAIN}/${from}/${path}${tag}`;
}

export const isNodeAssignedImageName = (image: string): boolean =>
  parseImageReference(image).registry.toLowerCase().endsWith(OWN_DOMAIN);

/**
 * The loaded image that a Pod of this namespace gets for a name. The namespace's own image takes precedence over the
 * cluster-wide one.
 */
export function findLoadedImageForPod(
  all: readonly LoadedImage[],
  { image, namespace }: { image: string; namespace: string },
): LoadedImage | undefined {
  const name = fullImageName(image);
  const named = all.filter((one) => one.name === name);
  return named.find((one) => one.namespace === namespace) ?? named.find((one) => one.namespace === undefined);
}

/**
 * Adds images to the list, replacing those with the same names.
 * @throws KUBELET_IMAGE if the list would be too long.
 */
export function withLoadedImages(all: readonly LoadedImage[], added: readonly LoadedImage[]): LoadedImage[] {
  const next = [...new Map([...all, ...added].map((one) => [loadedImageEngineName(one), one])).values()];
  const namespace = added[0]?.namespace;
  const tooMany = (whose: string, most: number): KontikiError =>
    new KontikiError(
      'KUBELET_IMAGE',
      `${whose} may have ${most} loaded images; remove old ones with 'kontiki image rm'`,
      'never',
    );
  if (next.length > IMAGES_MAX) throw tooMany('a cluster', IMAGES_MAX);
  if (namespace !== undefined && next.filter((one) => one.namespace === namespace).length > NAMESPACE_IMAGES_MAX)
    throw tooMany('a namespace', NAMESPACE_IMAGES_MAX);
  return next;
}

const readMap = (client: Pick<Client, 'get'>): Promise<ConfigMap | undefined> =>
  found(
    client.get<ConfigMap>(CONFIG_MAPS, LOADED_IMAGES_CONFIG_MAP.name, {
      namespace: LOADED_IMAGES_CONFIG_MAP.namespace,
    }),
  );

/** @throws KUBELET_IMAGE if the list is corrupt. */
export function parseLoadedImages(map: ConfigMap | undefined): LoadedImage[] {
  try {
    const all: unknown = JSON.parse(map?.data?.[KEY] ?? '[]');
    if (Array.isArray(all) && all.every(isLoadedImage)) return all as LoadedImage[];
  } catch {
    // The parse error is reported below.
  }
  const place = `${KEY} of the ConfigMap ${LOADED_IMAGES_CONFIG_MAP.namespace}/${LOADED_IMAGES_CONFIG_MAP.name}`;
  throw new KontikiError(
    'KUBELET_IMAGE',
    `${place} is no list of images; restore it, or delete it and load the images again`,
    'never',
  );
}

/** Reads the list of loaded images. @throws ApiError, KUBELET_IMAGE. */
export const readLoadedImages = async (client: Pick<Client, 'get'>): Promise<LoadedImage[]> =>
  parseLoadedImages(await readMap(client));

/** Applies `change` to the list, and stores and returns the result. @throws ApiError, KUBELET_IMAGE. */
export async function changeLoadedImages(
  client: Pick<Client, 'get' | 'create' | 'update'>,
  change: (all: LoadedImage[]) => LoadedImage[],
): Promise<LoadedImage[]> {
  const attempt = async (): Promise<LoadedImage[]> => {
    const stored = await readMap(client);
    const next = change(parseLoadedImages(stored));
    const metadata = stored?.metadata ?? { ...LOADED_IMAGES_CONFIG_MAP };
    const map: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { [KEY]: JSON.stringify(next) } };
    await (stored === undefined ? client.create(CONFIG_MAPS, map) : client.update(CONFIG_MAPS, map));
    return next;
  };
  return await retryOnConflict(attempt, WRITE_ATTEMPTS_MAX, { mayCreate: true });
}

/**
 * Returns the ConfigMap without the images of this namespace, or undefined if it lists none. A corrupt list gives no Pod an image, so
 * it counts as empty here.
 * @throws ApiError.
 */
export async function imageListWithoutNamespace(
  client: Pick<Client, 'get'>,
  namespace: string,
): Promise<ConfigMap | undefined> {
  const stored = await readMap(client);
  if (stored === undefined) return undefined;
  let all: LoadedImage[];
  try {
    all = parseLoadedImages(stored);
  } catch {
    return undefined; // The nodes report it as the problem `loaded-images`.
  }
  const kept = all.filter((image) => image.namespace !== namespace);
  return kept.length === all.length ? undefined : { ...stored, data: { [KEY]: JSON.stringify(kept) } };
}
