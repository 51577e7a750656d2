/**
 * Transfers images over the links between nodes. An image is always requested by its digest or id, because a tag may
 * mean a different image on each node.
 * Owns: the stream `kubelet.image.save`, and the authorization of requests on it.
 */
import type { SubjectAccessReview } from '#src/api/objects/access.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { fullImageName, imageRepositoryOf } from '#src/base/image-reference.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import type { ImagePullCredentialSource, ListedImage, Runtime } from '#src/base/ports/runtime.ts';
import { findInvalidField, boundedStringCheck, objectShapeCheck, oneOfCheck, optionalCheck } from '#src/base/shape.ts';
import type { Client } from '#src/client/client.ts';
import { pinnedImageEngineName } from '#src/client/loaded-images.ts';

export type ImageRequester = 'all' | ImagePullCredentialSource;

export interface ImageTransferRequest {
  image: string;
  /** The digest of a loaded image, which every node may get. */
  digest?: string;
  /** The id that the image must have on the sending node; used for images that are not in the list of loaded images. */
  id?: string;
  /**
   * The Secret or ServiceAccount whose Pods will use the image, or 'all' for any Pod. If absent, the administrator has
   * requested the image by name, and no permission is checked.
   */
  for?: ImageRequester;
}

const HOLDER = {
  kind: oneOfCheck('Secret', 'ServiceAccount'),
  namespace: boundedStringCheck(63),
  name: boundedStringCheck(253),
  uid: boundedStringCheck(128),
};
const WANTED = {
  image: boundedStringCheck(1024),
  digest: optionalCheck(boundedStringCheck(256)),
  id: optionalCheck(boundedStringCheck(256)),
  for: optionalCheck((value) => value === 'all' || objectShapeCheck(HOLDER)(value)),
};

/**
 * Finds an image by its name, its id, or its digest in a registry. The returned `name` is the image's name in the
 * engine.
 */
export function findImage(images: readonly ListedImage[], image: string): (ListedImage & { name: string }) | undefined {
  const isPinned = image.includes('@');
  const name = isPinned ? pinnedImageEngineName(image) : image;
  const fullName = fullImageName(name);
  const named = images.find(({ id, names }) => id === image || names.some((one) => fullImageName(one) === fullName));
  if (named !== undefined || !isPinned) return named && { ...named, name };
  const isSame = (one: string): boolean =>
    one.split('@')[1] === image.split('@')[1] && imageRepositoryOf(one) === imageRepositoryOf(image);
  const pulled = images.find(({ digests = [] }) => digests.some(isSame));
  return pulled && { ...pulled, name: image };
}

/**
 * Opens the archive of an image on a node, which may be this one, and passes it to `take`.
 * @throws KUBELET_NO_IMAGE, WIRE_*.
 */
export async function withImageArchive<T>(
  { peers, runtime }: { peers: Peers; runtime: Runtime },
  { node, wanted }: { node: string; wanted: ImageTransferRequest },
  take: (archive: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  if (node === peers.self) {
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const writer = writable.getWriter();
    const archive = await runtime.saveImage(await idToGive(runtime, node, wanted));
    archive
      .pump((chunk) => writer.write(chunk))
      .then(
        () => writer.close(),
        (error: unknown) => writer.abort(error),
      )
      .catch(() => undefined); // The reader has stopped reading.
    return await take(readable).finally(() => archive.cancel());
  }
  const stream = await peers.openStream(node, 'kubelet.image.save', wanted);
  try {
    const taken = await take(chunksOf(stream));
    stream.end();
    return taken;
  } catch (error) {
    // The stream is cancelled, because the other node and its engine would otherwise wait forever.
    stream.cancel(errorMessageOf(error));
    throw error;
  }
}

/** The id of the image to send for a request, if the requester may have it. @throws KUBELET_NO_IMAGE. */
async function idToGive(
  runtime: Runtime,
  node: string,
  { image, digest, id, for: asking }: ImageTransferRequest,
): Promise<string> {
  const images = await runtime.listImages();
  const missing = new KontikiError('KUBELET_NO_IMAGE', `${node} has no image ${image}`, 'never');
  if (digest !== undefined) {
    const receipts = [...(runtime.imageReceipts?.all.values() ?? [])];
    const receipt = receipts.find((one) => one.digest === digest && findImage(images, one.imageId) !== undefined);
    if (receipt === undefined) throw missing;
    return receipt.imageId;
  }
  const held = findImage(images, image);
  if (held === undefined) throw missing;
  // An earlier release requests images by tag alone, which is served only for `image push`.
  if (id === undefined && asking === undefined) return image;
  if (held.id !== id || !(await mayHave(runtime, held.name, asking))) throw missing;
  return held.id;
}

/**
 * Serves the other nodes' image streams: requests for an image, and images pushed by a server of an earlier release.
 */
export function serveImageTransfers(peers: Peers, runtime: Runtime, client: Pick<Client, 'create'>): void {
  /** Validates a request header. @throws KUBELET_IMAGE. */
  function wantedIn(header: unknown): ImageTransferRequest {
    if (findInvalidField(header, WANTED) !== undefined)
      throw new KontikiError('KUBELET_IMAGE', 'an image has a name', 'never');
    return header as ImageTransferRequest;
  }

  async function save(wanted: ImageTransferRequest, stream: ByteStream): Promise<void> {
    const id = await idToGive(runtime, peers.self, wanted);
    void give(runtime, id, stream).catch((error: unknown) => stream.cancel(errorMessageOf(error)));
  }

  peers.onStream('kubelet.image.save', async (_from, header, stream) => await save(wantedIn(header), stream));
  // An agent can never act as an administrator, and may use only the credentials that its own Pods have.
  peers.onStream('kubelet.image.save.for-agent', async (from, header, stream) => {
    const { for: asking = 'all', ...wanted } = wantedIn(header);
    // A node that has rejoined is named NAME.2 on the links.
    const [node = ''] = from.split('.');
    if (asking !== 'all' && !(await mayRead(client, node, asking)))
      throw new KontikiError(
        'KUBELET_RIGHTS',
        `no Pod of ${from} uses the ${asking.kind} ${asking.namespace}/${asking.name}`,
        'never',
      );
    await save({ ...wanted, for: asking }, stream);
  });
  peers.onStream('kubelet.image.load', async (_from, _header, stream) => {
    void (async () => {
      try {
        const images = await runtime.loadImages(chunksOf(stream));
        await stream.write(new TextEncoder().encode(JSON.stringify(images)));
        stream.end();
      } catch (error) {
        stream.cancel(errorMessageOf(error));
      }
    })();
    return await Promise.resolve();
  });
}

const REVIEWS = { group: 'authorization.k8s.io', version: 'v1', resource: 'subjectaccessreviews' };

async function mayRead(
  client: Pick<Client, 'create'>,
  node: string,
  { kind, namespace, name }: ImagePullCredentialSource,
): Promise<boolean> {
  const resourceAttributes = {
    verb: 'get',
    resource: kind === 'Secret' ? 'secrets' : 'serviceaccounts',
    namespace,
    name,
  };
  const spec = { user: `system:node:${node}`, groups: ['system:nodes', 'system:authenticated'], resourceAttributes };
  const { status } = await client.create<SubjectAccessReview>(REVIEWS, { metadata: {}, spec });
  return status?.allowed === true;
}

/**
 * Returns true if the requesting node's Pod may use the image. The request names only the Secret or ServiceAccount that
 * holds the pull credentials, and never contains the credentials themselves.
 */
async function mayHave(runtime: Runtime, image: string, asking: ImageRequester | undefined): Promise<boolean> {
  if (asking === undefined) return true;
  const logins = asking === 'all' ? [] : [{ registry: '', username: '', password: '', holder: asking }];
  return await runtime.ensureImage(image, 'Never', logins).then(
    () => true,
    () => false,
  );
}

async function give(runtime: Runtime, image: string, stream: ByteStream): Promise<void> {
  const archive = await runtime.saveImage(image);
  stream.onClose(() => archive.cancel());
  await archive.pump((chunk) => stream.write(chunk));
  stream.end();
}

async function* chunksOf(stream: ByteStream): AsyncGenerator<Uint8Array, void, void> {
  for (let chunk = await stream.read(); chunk; chunk = await stream.read()) yield chunk;
}
