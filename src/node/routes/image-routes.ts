/**
 * The routes at /cluster/v1/images, for `kontiki image`. RBAC roles grant them as the resource `images` in the group
 * `kontiki.io`, in one namespace or in all.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { NAMESPACES, NODES, PODS } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { fullImageName } from '#src/base/image-reference.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import type { ClusterImageDistributor, NodeImages } from '#src/kubelet/images.ts';
import {
  loadedImageEngineName,
  type LoadedImage,
  findLoadedImageForPod,
  readLoadedImages,
} from '#src/client/loaded-images.ts';
import type {
  HttpRouteCall,
  NodeHttpRoute,
  RouteAccessRequirement,
  RouteRequestLine,
} from '#src/server/apiserver/route.ts';
import { defineClusterRoute, readJsonRequestBody } from './cluster-route.ts';

const IMAGES = { group: 'kontiki.io', version: 'v1', resource: 'images' };
const LOADS_AT_ONCE_MAX = 8;
/** An upload is aborted when its client sends nothing for this long. */
const UPLOAD_IDLE_MS = 300_000;
const PODS_A_PAGE = 500;

export interface ImageList {
  nodes: NodeImages[];
  /** The loaded images. Absent in a response from an earlier release. */
  loaded?: LoadedImage[];
}

const namespaceOf = ({ query }: RouteRequestLine): string | undefined => query.get('namespace') || undefined;
const inNamespace = (verb: string): RouteAccessRequirement => [
  'signed-in',
  (asked) => [{ verb, resource: IMAGES, namespace: namespaceOf(asked) }],
];

/** Returns the image routes. `client` must be allowed to read all Pods and Namespaces. */
export function imageRoutes({
  images,
  client,
  clock,
}: {
  images: ClusterImageDistributor;
  client: Client;
  clock: Clock;
}): NodeHttpRoute[] {
  let loads = 0;

  async function list(call: HttpRouteCall): Promise<ImageList> {
    const namespace = namespaceOf(call);
    const nodes = await images.list();
    if (namespace === undefined) {
      // Errors are ignored, so that an administrator can see the nodes' images even without a quorum.
      const loaded = await readLoadedImages(client).catch(() => undefined);
      return { nodes, ...(loaded && { loaded }) };
    }
    const loaded = (await readLoadedImages(client)).filter((one) => (one.namespace ?? namespace) === namespace);
    const shown = new Set(loaded.map(loadedImageEngineName));
    const visible = (node: NodeImages): NodeImages['images'] =>
      node.images.flatMap(({ id, bytes, names: all }) => {
        const names = all.filter((name) => shown.has(fullImageName(name)));
        return names.length === 0 ? [] : { id, names, bytes };
      });
    return { nodes: nodes.map((node) => ({ ...node, images: visible(node) })), loaded };
  }

  async function load(call: HttpRouteCall): Promise<unknown> {
    const { request, query } = call;
    const namespace = namespaceOf(call);
    if (!request.parts) throw new KontikiError('CLUSTER_REQUEST', 'the body of the request is the file', 'never');
    if (namespace !== undefined && (await client.get(NAMESPACES, namespace)).metadata?.deletionTimestamp !== undefined)
      throw new KontikiError(
        'CLUSTER_REQUEST',
        `the namespace ${namespace} is being deleted, and takes no images`,
        'never',
      );
    const nodes = await client.list(NODES);
    if (loads >= LOADS_AT_ONCE_MAX)
      throw new KontikiError('CLUSTER_REQUEST', `this node is loading ${loads} archives; try again later`, 'later');
    loads += 1;
    try {
      const options = { namespace, name: query.get('name') ?? undefined };
      const { architectures, ...result } = await images.load(untilIdle(request.parts(), clock), options);
      return { ...result, warnings: architectureWarnings(architectures, nodes.items) };
    } finally {
      loads -= 1;
    }
  }

  async function remove(call: HttpRouteCall): Promise<unknown> {
    const image = imageOf({ image: call.query.get('image') });
    const namespace = namespaceOf(call);
    const pod = await podWith(client, { image, namespace });
    if (pod !== undefined)
      throw new KontikiError(
        'CLUSTER_REQUEST',
        `the Pod ${pod} uses ${image}; give it another image or delete it first`,
        'never',
      );
    return { deliveries: await images.remove(image, namespace) };
  }

  // A push can read any image on any node, so permission in one namespace is not enough.
  const everywhere: RouteAccessRequirement = ['signed-in', () => [{ verb: 'create', resource: IMAGES }]];
  const routes = [
    defineClusterRoute('GET images', inNamespace('list'), list),
    defineClusterRoute('POST images', inNamespace('create'), load),
    defineClusterRoute('DELETE images', inNamespace('delete'), remove),
    defineClusterRoute('POST images/push', everywhere, async ({ request }) => ({
      deliveries: await images.push(imageOf(await readJsonRequestBody(request))),
    })),
  ];
  return routes.map((route) => ({ ...route, lasts: true }));
}

/** Warns of each architecture that no node has. It is no error, because a node may run such images through an emulator. */
export function architectureWarnings(architectures: readonly string[], nodes: readonly KubeObject[]): string[] {
  const present = [...new Set(nodes.flatMap(({ metadata }) => metadata?.labels?.['kubernetes.io/arch'] ?? []))];
  if (present.length === 0) return [];
  return architectures
    .filter((architecture) => !present.includes(architecture))
    .map(
      (architecture) =>
        `the archive has an image for ${architecture}, and the nodes are ${present.join(' and ')}; build it with 'docker build --platform linux/${present[0]}'`,
    );
}

function imageOf(body: unknown): string {
  const { image } = (body ?? {}) as { image?: unknown };
  if (typeof image === 'string' && image !== '') return image;
  throw new KontikiError('CLUSTER_REQUEST', 'image: the name of an image is needed', 'never');
}

/** Finds a Pod that could not restart without the image, and returns its `NAMESPACE/NAME`. */
async function podWith(
  client: Client,
  { image, namespace }: { image: string; namespace: string | undefined },
): Promise<string | undefined> {
  const loaded = await readLoadedImages(client);
  const name = fullImageName(image);
  const isUser = (pod: Pod): boolean => {
    const { containers = [], initContainers = [], volumes = [] } = pod.spec ?? {};
    const named = [
      ...[...containers, ...initContainers].map((one) => one.image),
      ...volumes.map((one) => one.image?.reference),
    ];
    if (isPodTerminal(pod) || !named.some((one) => one !== undefined && fullImageName(one) === name)) return false;
    return findLoadedImageForPod(loaded, { image, namespace: pod.metadata.namespace ?? '' })?.namespace === namespace;
  };
  let next = '';
  do {
    const page = await client.list<Pod>(PODS, {
      limit: PODS_A_PAGE,
      ...(namespace && { namespace }),
      ...(next && { continue: next }),
    });
    const user = page.items.find(isUser)?.metadata;
    if (user !== undefined) return `${user.namespace}/${user.name}`;
    next = page.metadata.continue ?? '';
  } while (next !== '');
  return undefined;
}

async function* untilIdle(parts: AsyncIterable<Uint8Array>, clock: Clock): AsyncGenerator<Uint8Array> {
  const reader = parts[Symbol.asyncIterator]();
  for (;;) {
    const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<Uint8Array>>();
    const timer = clock.after(UPLOAD_IDLE_MS, () =>
      reject(new KontikiError('CLUSTER_REQUEST', `no data came for ${UPLOAD_IDLE_MS / 1000} s`, 'never')),
    );
    reader.next().then(resolve, reject);
    const next = await promise.finally(() => timer.cancel());
    if (next.done) return;
    yield next.value;
  }
}
