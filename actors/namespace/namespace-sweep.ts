/**
 * One sweep of a terminating namespace, which deletes its content in this cluster's store and on aggregated API
 * servers. After kubernetes/pkg/controller/namespace/deletion, 1.36.
 */
import type { ApiServiceObject } from '#actors/controllers/api-services.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { API_SERVICES, CONFIG_MAPS, NAMESPACES } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { imageListWithoutNamespace } from '#src/client/loaded-images.ts';
import { deleteNamespaceContent, type NamespaceSweepResult } from './namespace-content.ts';
import { sweepRemoteNamespaceContent } from './remote-content.ts';

export async function sweepNamespace(
  context: ControllerContext,
  { name, uid, write }: { name: string; uid: string; write: (writes: readonly Write[]) => Promise<unknown> },
): Promise<NamespaceSweepResult> {
  const servers = serversOfOthers(context);
  const isInside = ({ spec }: ApiServiceObject): boolean => spec?.service?.namespace === name;
  // An aggregated API server that runs inside the namespace is deleted with the namespace, so the objects that it
  // stores are deleted first.
  const inside = await sweepServers(context, { name, uid }, servers.filter(isInside));
  const stored = await deleteNamespaceContent({ client: context.client, namespace: name, write });
  if (stored.isHeld) return together([inside, stored]);
  // A later namespace of this name must not run the images that were loaded for this one.
  const imageList = await imageListWithoutNamespace(context.client, name);
  if (imageList !== undefined) await write([{ verb: 'update', resource: CONFIG_MAPS, object: imageList }]);
  const others = servers.filter((server) => !isInside(server));
  return together([inside, stored, await sweepServers(context, { name, uid }, others)]);
}

/** Returns the APIServices of aggregated API servers, except for groups that this API server serves itself. */
function serversOfOthers({ client, informers }: ControllerContext): ApiServiceObject[] {
  const all = informers.whole<ApiServiceObject>(API_SERVICES).list();
  const remote = all.filter(({ spec }) => spec?.service !== undefined);
  if (remote.length === 0) return remote;
  const own = new Set(client.kinds().map(({ group, version }) => `${group}/${version}`));
  return remote.filter(({ spec }) => !own.has(`${spec?.group}/${spec?.version}`));
}

async function sweepServers(
  { askApi, readApi, client }: ControllerContext,
  { name, uid }: { name: string; uid: string },
  servers: readonly ApiServiceObject[],
): Promise<NamespaceSweepResult> {
  if (servers.length === 0 || askApi === undefined || readApi === undefined) return together([]);
  const confirm = async (): Promise<void> => {
    const { metadata } = await client.get<Namespace>(NAMESPACES, name);
    if (metadata.uid !== uid) throw new ApiError(404, 'NotFound', `namespace ${name} is another one by now`);
  };
  return await sweepRemoteNamespaceContent({ servers, namespace: name, askApi, readApi, confirm });
}

function together(sweeps: readonly NamespaceSweepResult[]): NamespaceSweepResult {
  const finalizers: Record<string, number> = {};
  for (const [name, count] of sweeps.flatMap((one) => Object.entries(one.finalizers)))
    finalizers[name] = (finalizers[name] ?? 0) + count;
  return {
    finalizers,
    remaining: Object.fromEntries(sweeps.flatMap(({ remaining }) => Object.entries(remaining))),
    failures: sweeps.flatMap(({ failures }) => failures),
    undiscovered: sweeps.flatMap(({ undiscovered }) => undiscovered),
  };
}
