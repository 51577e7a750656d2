/**
 * Shares images between nodes: implements `kontiki image` across all of them, and fetches a Pod's image from another
 * node when no registry responds.
 * Read next: loaded-images.ts (the cluster's list), image-installer.ts (how a node follows it), image-transfer.ts (the
 * streams).
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { classifyImagePullFailure, fullImageName } from '#src/base/image-reference.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type {
  ArchivedImage,
  ArchivedImageChooser,
  ListedImage,
  RegistryCredentials,
  Runtime,
} from '#src/base/ports/runtime.ts';
import { boundedStringCheck } from '#src/base/shape.ts';
import type { Client } from '#src/client/client.ts';
import { createImageInstaller, type ImageInstaller } from './image-installer.ts';
import { invalidImageNameMessage } from './image-name.ts';
import { findImage, type ImageRequester, serveImageTransfers, withImageArchive } from './image-transfer.ts';
import {
  changeLoadedImages,
  isNodeAssignedImageName,
  type LoadedImage,
  loadedImageEngineName,
  pinnedImageEngineName,
} from '#src/client/loaded-images.ts';
import { coalesceCalls } from './shared-call.ts';

const LIST_MS = 10_000;
const REMOVE_MS = 60_000;
/** The timeout for installing an image, enough for several gigabytes over a slow link. */
const INSTALL_MS = 30 * 60_000;

export interface NodeImages {
  node: string;
  images: ListedImage[];
  /** The reason why the node's images could not be listed. */
  error?: string;
}

/**
 * The outcome of an image operation on one node. `later` means that the node is disconnected, and catches up when it
 * reconnects.
 */
export interface NodeImageDeliveryResult {
  node: string;
  result: 'given' | 'there' | 'removed' | 'absent' | 'later' | 'failed';
  why?: string;
}

export interface ImageLoadOptions {
  /** The only namespace whose Pods may use the images; absent means all namespaces. */
  namespace?: string | undefined;
  /** A name that replaces the names in an archive with a single image. */
  name?: string | undefined;
}

export interface ClusterImageDistributor {
  /** The installer of loaded images; absent if this node's runtime has no images. */
  readonly installer: ImageInstaller | undefined;
  list(): Promise<NodeImages[]>;
  /** Loads an archive into this node and all others. @throws KUBELET_IMAGE, RUNTIME_IMAGE_LOAD, ApiError. */
  load(
    archive: AsyncIterable<Uint8Array>,
    options?: ImageLoadOptions,
  ): Promise<{ images: string[]; architectures: string[]; deliveries: NodeImageDeliveryResult[] }>;
  /** Distributes an image that some node has, preferring this node's. @throws KUBELET_NO_IMAGE, and those of `load`. */
  push(image: string): Promise<NodeImageDeliveryResult[]>;
  /** Removes a name from the list of loaded images and from all nodes. @throws KUBELET_NO_IMAGE. */
  remove(image: string, namespace?: string): Promise<NodeImageDeliveryResult[]>;
  /**
   * Fetches an image from another node for a Pod with these credentials, provided that all nodes with this name have
   * the same image. Returns the source node and the image's name in the engine, or undefined if no node has it.
   */
  fetch(image: string, logins: readonly RegistryCredentials[]): Promise<{ node: string; name: string } | undefined>;
}

export { fullImageName as fullName } from '#src/base/image-reference.ts';

/** The image that a name refers to on all nodes that have it, and the servers among those nodes. */
interface Agreed {
  id: string;
  servers: string[];
}

export function createClusterImageDistributor(options: {
  peers: Peers;
  runtime: Runtime;
  clock: Clock;
  log: Log;
  client: Pick<Client, 'get' | 'create' | 'update'>;
  /** Called when this node has got a loaded image. */
  onInstalled?: (image: LoadedImage) => void;
}): ClusterImageDistributor {
  const { peers, runtime, log, client } = options;
  const receipts = runtime.imageReceipts;
  const installer = receipts && createImageInstaller({ ...options, receipts });
  const others = () => peers.states().filter(({ name }) => name !== peers.self);
  const connected = (): string[] => others().flatMap(({ name, connected: is }) => (is ? name : []));
  /** Only servers are trusted as sources, because an agent could send a different image under the same id. */
  const isServer = (node: string): boolean => !others().some(({ name, isAgent }) => name === node && isAgent);

  function requireInstaller(): ImageInstaller {
    if (installer !== undefined) return installer;
    const why = `the runtime of ${peers.self} has no images; run the node with docker or containerd ('kontiki doctor' says how)`;
    throw new KontikiError('RUNTIME_UNSUPPORTED', why, 'never');
  }

  const list = coalesceCalls(async (): Promise<NodeImages[]> => {
    const { answers, away } = await fanOut([peers.self, ...connected()], async (node) =>
      node === peers.self
        ? await runtime.listImages()
        : ((await peers.request(node, 'kubelet.images', null, { timeoutMs: LIST_MS })) as ListedImage[]),
    );
    return [
      ...answers.map(({ node, answer }) => ({ node, images: answer })),
      ...away.map(({ node, error }) => ({ node, images: [], error: errorMessageOf(error) })),
    ];
  });

  const holdersOf = async (image: string): Promise<{ node: string; id: string }[]> =>
    (await list()).flatMap(({ node, images }) => {
      const id = findImage(images, image)?.id;
      return id === undefined ? [] : { node, id };
    });

  async function agreeOn(image: string): Promise<Agreed | null> {
    const holders = await holdersOf(image);
    const id = holders[0]?.id;
    if (id === undefined || holders.some((one) => one.id !== id)) return null;
    return { id, servers: holders.map(({ node }) => node).filter(isServer) };
  }

  /** Asks a server which image a name refers to, because only a server may list the images of other nodes. */
  async function requestAgreedImage(image: string): Promise<Agreed | null> {
    for (const node of [...connected().filter(isServer), peers.self]) {
      try {
        if (node === peers.self) return await agreeOn(image);
        return (await peers.request(node, 'kubelet.image.resolve', image, { timeoutMs: 2 * LIST_MS })) as Agreed | null;
      } catch (error) {
        log.debug('failed to look up an image on another node', { image, node, error: errorMessageOf(error) });
      }
    }
    return null;
  }

  async function removeHere(name: string): Promise<NodeImageDeliveryResult['result']> {
    await installer?.refresh();
    receipts?.set(name, undefined);
    if (runtime.removeImage === undefined || !findImage(await runtime.listImages(), name)) return 'absent';
    await runtime.removeImage(name);
    return 'removed';
  }

  serveImageTransfers(peers, runtime, client);
  peers.onRequest('kubelet.images', async () => await runtime.listImages());
  peers.onRequest('kubelet.image.resolve', async (_from, image) => await agreeOn(nameIn(image)));
  peers.onRequest('kubelet.image.remove', async (_from, name) => await removeHere(nameIn(name)));
  peers.onRequest('kubelet.image.install', async (_from, name): Promise<NodeImageDeliveryResult['result']> => {
    const image = (await requireInstaller().refresh()).find((one) => loadedImageEngineName(one) === name);
    if (image === undefined)
      throw new KontikiError('KUBELET_NO_IMAGE', `${nameIn(name)} was removed meanwhile`, 'never');
    return (await requireInstaller().install(image)) ? 'given' : 'there';
  });

  async function askOthers(method: string, name: string, timeoutMs: number): Promise<NodeImageDeliveryResult[]> {
    const nodes = connected();
    const { answers, away } = await fanOut(nodes, (node) => peers.request(node, method, name, { timeoutMs }));
    const whyOf = (error: unknown): string =>
      isKontikiError(error, 'WIRE_NO_METHOD') ? 'it runs an earlier release; upgrade it' : errorMessageOf(error);
    return [
      ...answers.map(({ node, answer }): NodeImageDeliveryResult => ({
        node,
        result: answer as NodeImageDeliveryResult['result'],
      })),
      ...away.map(({ node, error }): NodeImageDeliveryResult => ({ node, result: 'failed', why: whyOf(error) })),
      ...others().flatMap(({ name: node }): NodeImageDeliveryResult[] =>
        nodes.includes(node) ? [] : [{ node, result: 'later' }],
      ),
    ];
  }

  /**
   * Installs images on all nodes, and returns one result per node. With several images, that is the first of these that
   * applies to any image: failed, postponed, transferred, already there.
   */
  async function deliver(images: readonly LoadedImage[]): Promise<NodeImageDeliveryResult[]> {
    const rank = ({ result }: NodeImageDeliveryResult): number => ['there', 'given', 'later', 'failed'].indexOf(result);
    const all: NodeImageDeliveryResult[] = [];
    for (const image of images)
      all.push(...(await askOthers('kubelet.image.install', loadedImageEngineName(image), INSTALL_MS)));
    return [...new Map(all.toSorted((a, b) => rank(a) - rank(b)).map((one) => [one.node, one])).values()];
  }

  async function load(archive: AsyncIterable<Uint8Array>, { namespace, name }: ImageLoadOptions = {}) {
    let images: string[] = [];
    let architectures: string[] = [];
    const choose: ArchivedImageChooser = async (found) => {
      const named = namedImages(found, name);
      images = named.flatMap(({ names }) => names);
      architectures = [...new Set(found.flatMap(({ architecture }) => architecture ?? []))];
      return await Promise.resolve(named.map(({ digest, names }) => ({ digest, names: names.map(fullImageName) })));
    };
    const added = await requireInstaller().add(archive, { namespace, choose });
    log.info('imported container images from an archive', { images: images.join(), namespace });
    return { images, architectures, deliveries: await deliver(added) };
  }

  return {
    installer,
    list,
    load,
    async push(image) {
      requireInstaller();
      const holders = await holdersOf(image);
      const source = holders.find(({ node }) => node === peers.self) ?? holders.find(({ node }) => isServer(node));
      if (source === undefined)
        throw new KontikiError('KUBELET_NO_IMAGE', `no server has an image ${image}; see: kontiki image ls`, 'never');
      if (source.node !== peers.self && holders.some(({ id }) => id !== source.id)) {
        const why = `the nodes have different images named ${image}; on the machine with the right one run: docker save ${image} | kontiki image load -`;
        throw new KontikiError('KUBELET_NO_IMAGE', why, 'never');
      }
      const from = { node: source.node, wanted: { image, id: source.id } };
      return (await withImageArchive(options, from, (archive) => load(archive, { name: image }))).deliveries;
    },
    async remove(image, namespace) {
      const name = loadedImageEngineName({ name: fullImageName(image), ...(namespace !== undefined && { namespace }) });
      let isListed = false;
      await changeLoadedImages(client, (all) => {
        const kept = all.filter((one) => loadedImageEngineName(one) !== name);
        isListed = kept.length < all.length;
        return kept;
      });
      const own = await removeHere(name).then(
        (result): NodeImageDeliveryResult => ({ node: peers.self, result }),
        (error: unknown): NodeImageDeliveryResult => ({
          node: peers.self,
          result: 'failed',
          why: errorMessageOf(error),
        }),
      );
      const deliveries = [own, ...(await askOthers('kubelet.image.remove', name, REMOVE_MS))];
      if (isListed || deliveries.some(({ result }) => result === 'removed' || result === 'failed')) return deliveries;
      const where = namespace === undefined ? 'the cluster' : `the namespace ${namespace}`;
      throw new KontikiError('KUBELET_NO_IMAGE', `${where} has no image ${image}; see: kontiki image ls`, 'never');
    },
    async fetch(image, logins) {
      if (installer === undefined) return undefined;
      const { id, servers = [] } = (await requestAgreedImage(image)) ?? {};
      if (id === undefined) return undefined;
      const name = image.includes('@') ? pinnedImageEngineName(image) : image;
      const choose: ArchivedImageChooser = (found) =>
        Promise.resolve(namedImages(found, fullImageName(name), { isOwn: true }));
      // The credentials are tried one at a time, so that it is known which were accepted.
      for (const login of [undefined, ...logins.filter(({ holder }) => holder !== undefined)]) {
        const asking: ImageRequester = login?.holder ?? 'all';
        for (const node of servers.filter((one) => one !== peers.self)) {
          try {
            await withImageArchive(options, { node, wanted: { image, id, for: asking } }, (archive) =>
              runtime.loadImages(archive, login && { image: name, login }, choose),
            );
            log.info('got an image from another node', { image, id, node });
            return { node, name };
          } catch (error) {
            if (!isKontikiError(error, 'KUBELET_NO_IMAGE'))
              log.debug('failed to fetch an image from another node', { image, node, error: errorMessageOf(error) });
          }
        }
      }
      return undefined;
    },
  };
}

function nameIn(payload: unknown): string {
  if (!boundedStringCheck(1024)(payload)) throw new KontikiError('KUBELET_IMAGE', 'an image has a name', 'never');
  return payload as string;
}

/**
 * The images of an archive with the names that they will get. `isOwn` is true if the node chose the name.
 * @throws KUBELET_IMAGE.
 */
function namedImages(found: ArchivedImage[], name: string | undefined, { isOwn = false } = {}): ArchivedImage[] {
  const refusal = (why: string): KontikiError => new KontikiError('KUBELET_IMAGE', why, 'never');
  if (name !== undefined && found.length > 1)
    throw refusal(`the archive has ${found.length} images, and --name can name only one`);
  const named = found.map(({ digest, names }) => ({ digest, names: name === undefined ? names : [name] }));
  const seen = new Map<string, string>();
  for (const { digest, names } of isOwn ? [] : named) {
    if (names.length === 0)
      throw refusal(`the image ${digest} has no name in the archive; give it one with --name app:1`);
    for (const one of names) {
      if (invalidImageNameMessage(one) !== undefined || one.includes('@') || isNodeAssignedImageName(one))
        throw refusal(
          `${JSON.stringify(one.slice(0, 300))} cannot be the name of a loaded image; give one such as app:1 with --name`,
        );
      if (seen.getOrInsert(fullImageName(one), digest) !== digest)
        throw refusal(`the archive has several images named ${one}`);
    }
  }
  return named;
}

/**
 * Whether a pull failed without an answer about the image, because the network, DNS or the registry itself is
 * unavailable.
 */
export const isRegistryUnavailable = (message: string): boolean =>
  ['name', 'network', 'server'].includes(classifyImagePullFailure(message) ?? '');
