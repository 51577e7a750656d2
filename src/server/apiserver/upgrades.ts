/** Requests that leave HTTP for another protocol: exec, attach, port-forward, and upgrades that are for a proxied server. */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpUpgrade } from '#src/base/ports/http.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import { noKubeletsError } from './kubelet-stream.ts';
import { applyAdmittedConnectOptions, connectOptionsOf } from './connect-options.ts';
import { servePodStream, type PodStreamUpgrade } from './pod-streams.ts';
import { proxyUpgrade } from './proxy.ts';
import type { ApiRequestTarget } from './request-path.ts';
import { pathNotFoundError } from './status.ts';

interface UpgradeContext {
  verbs: RegistryVerbs;
  /** The verbs with the server's own permissions, because a user who may exec need not be allowed to read the Pod. */
  own: RegistryVerbs;
  clock: Clock;
  streams: Peers | undefined;
}

/**
 * Serves an upgrade, and resolves when the connection has closed. All errors are thrown before the handshake, since a
 * client can only read a Status until then.
 * @throws ApiError.
 */
export async function serveResourceUpgrade(
  upgrade: HttpUpgrade,
  target: ApiRequestTarget,
  context: UpgradeContext,
): Promise<void> {
  const { route, query } = target;
  const kind = route.type === 'resource' ? findKindByResource(route) : undefined;
  if (route.type !== 'resource' || kind === undefined || route.name === undefined) throw pathNotFoundError();
  const { streams, verbs, own, clock } = context;
  const subresource = route.subresource ?? '';
  if (!isServed(kind, subresource) || (kind.namespaced && route.namespace === undefined)) throw pathNotFoundError();
  const { namespace, name } = route;
  if (subresource !== 'proxy') verbs.require(kind, 'create', { namespace, name, subresource });
  if (streams === undefined) throw noKubeletsError();
  if (subresource === 'proxy') {
    await proxyUpgrade(upgrade, { kind, route, verbs, own, streams, clock });
    return;
  }
  const wanted = connectOptionsOf(kind, { subresource, query });
  const { options } = await verbs.connect(kind, { namespace, name, subresource }, wanted);
  const pod = (await own.get(kind, { namespace, name })).object() as Pod;
  const asked: PodStreamUpgrade = {
    upgrade,
    query: applyAdmittedConnectOptions(query, wanted, options),
    pod,
    streams,
    clock,
  };
  await servePodStream(asked, subresource);
}

function isServed(kind: ApiKind, subresource: string): boolean {
  if (subresource === 'proxy') return kind.subresources.some(({ name }) => name === 'proxy');
  return kind.group === '' && kind.resource === 'pods' && ['exec', 'attach', 'portforward'].includes(subresource);
}
