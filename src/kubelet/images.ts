/**
 * Images between nodes, over the links of the peers: they are listed, pushed to nodes that lack them, and fetched when no registry
 * answers. An image is an archive as `docker save` writes it; it has the same id on every node.
 */
import type { SubjectAccessReview } from '#src/api/objects/access.ts';
import type { ByteStream, Peers, PeerState } from '#src/base/ports/peers.ts';
import type { Client } from '#src/client/client.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { CredentialHolder, RegistryCredentials, Runtime } from '#src/base/ports/runtime.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { fullImageName, registryFailureOf } from '#src/base/image-reference.ts';
import { isOneOf, isShaped, isText, misfit, optional } from '#src/base/shape.ts';

const LIST_MS = 10_000;
const HOLDER = {
  kind: isOneOf('Secret', 'ServiceAccount'),
  namespace: isText(63),
  name: isText(253),
  uid: isText(128),
};
/**
 * `for`: the holder whose Pods get the image; 'all': any Pod. Absent, as from `push`: the administrator has named the image,
 * and no right is checked.
 */
const WANTED = { image: isText(1024), for: optional((value) => value === 'all' || isShaped(HOLDER)(value)) };
const ANSWER_BYTES_MAX = 1024 * 1024;

export interface NodeImages {
  node: string;
  images: { id: string; names: string[]; bytes: number }[];
  /** The reason why there is no list. */
  error?: string;
}

/** The result of sending an image to another node. */
export interface Delivery {
  node: string;
  result: 'given' | 'there' | 'failed';
  why?: string;
}

type Asking = 'all' | CredentialHolder;

export interface ImageExchange {
  list(): Promise<NodeImages[]>;
  /** Load a file of images into this node and all others. */
  load(archive: AsyncIterable<Uint8Array>): Promise<{ images: string[]; deliveries: Delivery[] }>;
  /** Copy an image from a node that has it to every node that lacks it. Faults: KUBELET_NO_IMAGE. */
  push(image: string): Promise<Delivery[]>;
  /**
   * Fetches an image from another node, and returns that node's name; undefined: no node has it for a Pod with these logins.
   * Without `logins` the image is for all, at the wish of an administrator.
   */
  fetch(image: string, logins?: readonly RegistryCredentials[]): Promise<string | undefined>;
}

export { fullImageName as fullName } from '#src/base/image-reference.ts';

const holds = (images: NodeImages['images'], image: string): NodeImages['images'][number] | undefined =>
  images.find(({ id, names }) => id === image || names.some((name) => fullImageName(name) === fullImageName(image)));

export function createImageExchange(options: {
  peers: Peers;
  runtime: Runtime;
  log: Log;
  /** Asks the authorizer about agents. */ client: Pick<Client, 'create'>;
}): ImageExchange {
  const { peers, runtime, log } = options;
  const connected = (): PeerState[] => peers.states().filter((peer) => peer.connected && peer.name !== peers.self);
  const others = (): string[] => connected().map(({ name }) => name);
  /** An image that an agent gives could be another one under the same name. */
  const servers = (): string[] => connected().flatMap(({ name, isAgent }) => (isAgent ? [] : name));

  offerImages(peers, runtime, options.client);

  async function imagesOf(node: string): Promise<NodeImages['images']> {
    if (node === peers.self) return await runtime.listImages();
    return (await peers.request(node, 'kubelet.images', null, { timeoutMs: LIST_MS })) as NodeImages['images'];
  }

  async function deliver(image: string, node: string): Promise<Delivery> {
    try {
      const own = holds(await runtime.listImages(), image);
      if (holds(await imagesOf(node), image)?.id === own?.id) return { node, result: 'there' };
      const stream = await peers.openStream(node, 'kubelet.image.load', { image });
      await orCancel(stream, give(runtime, image, stream));
      let answer = '';
      for await (const chunk of chunksOf(stream)) answer += new TextDecoder().decode(chunk).slice(0, ANSWER_BYTES_MAX);
      log.info('gave an image to another node', { image, node, loaded: answer });
      return { node, result: 'given' };
    } catch (error) {
      return { node, result: 'failed', why: messageOf(error) };
    }
  }

  /** The nodes get the image one after another: it is large, and the links have other work. */
  async function deliverToAll(image: string): Promise<Delivery[]> {
    const deliveries: Delivery[] = [];
    for (const node of others()) deliveries.push(await deliver(image, node));
    return deliveries;
  }

  async function fetchFor(
    image: string,
    asking: Asking | undefined,
    granted?: { image: string; login: RegistryCredentials },
  ): Promise<string | undefined> {
    for (const node of servers()) {
      try {
        const stream = await peers.openStream(node, 'kubelet.image.save', { image, ...(asking && { for: asking }) });
        await orCancel(stream, runtime.loadImages(chunksOf(stream), granted));
        stream.end();
        log.info('got an image from another node', { image, node });
        return node;
      } catch (error) {
        if (!isFault(error, 'KUBELET_NO_IMAGE'))
          log.debug('a node does not give an image', { image, node, error: messageOf(error) });
      }
    }
    return undefined;
  }

  /** Tries one login after another, so that it is known which one was accepted. */
  async function fetch(image: string, logins?: readonly RegistryCredentials[]): Promise<string | undefined> {
    if (logins === undefined) return await fetchFor(image, undefined);
    const open = await fetchFor(image, 'all');
    if (open !== undefined) return open;
    for (const login of logins) {
      const node = login.holder && (await fetchFor(image, login.holder, { image, login }));
      if (node !== undefined) return node;
    }
    return undefined;
  }

  return {
    list: () =>
      Promise.all(
        [peers.self, ...others()].map(async (node) => {
          try {
            return { node, images: await imagesOf(node) };
          } catch (error) {
            return { node, images: [], error: messageOf(error) };
          }
        }),
      ),
    async load(archive) {
      const images = await runtime.loadImages(archive);
      const deliveries: Delivery[] = [];
      for (const image of images) deliveries.push(...(await deliverToAll(image)));
      return { images, deliveries };
    },
    async push(image) {
      if (!holds(await runtime.listImages(), image) && (await fetch(image)) === undefined)
        throw new Fault('KUBELET_NO_IMAGE', `no node has an image ${image}; see: kontiki image ls`, 'never');
      return await deliverToAll(image);
    },
    fetch,
  };
}

/** Answers the other nodes: which images are here, an image that they want, and one that they give. */
function offerImages(peers: Peers, runtime: Runtime, client: Pick<Client, 'create'>): void {
  /** Faults: KUBELET_IMAGE. */
  function wantedIn(header: unknown): { image: string; for?: Asking } {
    if (misfit(header, WANTED) !== undefined) throw new Fault('KUBELET_IMAGE', 'an image has a name', 'never');
    return header as { image: string; for?: Asking };
  }

  async function save({ image, for: asking }: { image: string; for?: Asking }, stream: ByteStream): Promise<void> {
    if (!holds(await runtime.listImages(), image) || !(await mayHave(runtime, image, asking)))
      throw new Fault('KUBELET_NO_IMAGE', `${peers.self} has no image ${image}`, 'never');
    void give(runtime, image, stream).catch((error: unknown) => stream.cancel(messageOf(error)));
  }

  peers.onRequest('kubelet.images', async () => await runtime.listImages());
  peers.onStream('kubelet.image.save', async (_from, header, stream) => await save(wantedIn(header), stream));
  // An agent speaks for no administrator, and only for logins that its own Pods have.
  peers.onStream('kubelet.image.save.for-agent', async (from, header, stream) => {
    const { image, for: asking = 'all' } = wantedIn(header);
    // A node that has joined again is called NAME.2 on the links.
    const [node = ''] = from.split('.');
    if (asking !== 'all' && !(await mayRead(client, node, asking)))
      throw new Fault(
        'KUBELET_RIGHTS',
        `no Pod of ${from} uses the ${asking.kind} ${asking.namespace}/${asking.name}`,
        'never',
      );
    await save({ image, for: asking }, stream);
  });
  peers.onStream('kubelet.image.load', async (_from, _header, stream) => {
    void (async () => {
      try {
        const images = await runtime.loadImages(chunksOf(stream));
        await stream.write(new TextEncoder().encode(JSON.stringify(images)));
        stream.end();
      } catch (error) {
        stream.cancel(messageOf(error));
      }
    })();
    return await Promise.resolve();
  });
}

const REVIEWS = { group: 'authorization.k8s.io', version: 'v1', resource: 'subjectaccessreviews' };

async function mayRead(
  client: Pick<Client, 'create'>,
  node: string,
  { kind, namespace, name }: CredentialHolder,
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

/** Returns true if the asking node's Pod may have the image. Only the holder of a login is sent, never the login itself. */
async function mayHave(runtime: Runtime, image: string, asking: Asking | undefined): Promise<boolean> {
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

/** Otherwise the other side, and its engine, would wait forever. */
async function orCancel(stream: ByteStream, work: Promise<unknown>): Promise<void> {
  try {
    await work;
  } catch (error) {
    stream.cancel(messageOf(error));
    throw error;
  }
}

async function* chunksOf(stream: ByteStream): AsyncGenerator<Uint8Array, void, void> {
  for (let chunk = await stream.read(); chunk; chunk = await stream.read()) yield chunk;
}

/** No registry has answered: the network, DNS or the registry itself is unavailable. */
export const isRegistryAway = (message: string): boolean =>
  ['name', 'network'].includes(registryFailureOf(message) ?? '');
