/**
 * Proxies requests from one cluster to the API of another (`apiserver/far-clusters.ts`). A request goes from the node
 * that received it to the leader of its cluster, and from there to the leader of the target cluster. The caller's
 * identity comes from the caller's own cluster, so the target grants
 *
 * - the caller's permissions in the target, if its administrator accepts that cluster's users ('kontiki federation
 *   accept users');
 * - otherwise the permissions of remote users in shared namespaces, if the caller may do the same in its own cluster.
 */
import { PODS, type ResourceRef } from '#src/api/resources.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { SubjectAccessReview } from '#src/api/objects/access.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import {
  serveRemoteClusterRequest,
  proxiedClusterOf,
  rejectRemoteClusterRequest,
  type RemoteClusterProxy,
  type RemoteClusterRequest,
  type LocalApiConnection,
} from '#src/server/apiserver/far-clusters.ts';
import type { Client, Identity } from '#src/client/client.ts';
import { decryptTrustBundle } from '#src/cluster/own-key.ts';
import { issueAdminCertificate } from '#src/cluster/pki.ts';
import type { Federation } from '#src/federation/federation.ts';
import { anyRemoteUserGroupName, remoteUserName, remoteUsersGroupName } from '#src/federation/identities.ts';
import { describePodAccessBeyondContainers } from '#src/federation/workloads/acceptance.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import { apiAddressOf } from '../settings/config.ts';
import type { ServerContext } from '../shared-parts.ts';

const PATH = 'proxy';
const BY_LEADER = 'federation.proxy';
const REVIEWS: ResourceRef = { group: 'authorization.k8s.io', version: 'v1', resource: 'subjectaccessreviews' };
/** The lifetime of the certificate with which this node calls its own API. It is renewed before it expires. */
const CERTIFICATE_DAYS = 2;
const RENEW_MS = 86_400_000;
/** The subresources that open a stream into a Pod, and so give access to everything that the Pod has. */
const INTO_PODS = new Set(['exec', 'attach', 'portforward']);
/** Matches reserved names, which mean something different in each cluster. */
const OWN_NAMES = /^(?:system|kontiki):/u;

interface Passed {
  cluster: string;
  request: RemoteClusterRequest;
  identity: Identity;
}

export class FederationProxy implements RemoteClusterProxy {
  readonly #context: ServerContext;
  readonly #current: () => Federation | undefined;
  #own: { untilMs: number; api: Promise<LocalApiConnection> } | undefined;

  /** `current` returns the federation while this node is its cluster's leader. */
  constructor(context: ServerContext, current: () => Federation | undefined) {
    this.#context = context;
    this.#current = current;
    context.wire.onStream(BY_LEADER, async (_from, header, stream) => {
      const far = await this.#fromHere(header as Passed);
      if (far instanceof Function) far(stream);
      else join(stream, far);
    });
  }

  /** Starts serving proxied requests from other clusters. */
  answer(federation: Federation): void {
    federation.onStream(PATH, async (from, header, stream) => {
      const request = header as RemoteClusterRequest;
      // The stream is accepted before its outcome is known.
      void this.#judge(federation, from, request).then(
        (identity) => this.#serve(stream, request, identity),
        (error: unknown) => rejectRemoteClusterRequest(stream, errorMessageOf(error)).catch(() => undefined),
      );
      await Promise.resolve();
    });
  }

  async open(cluster: string, request: RemoteClusterRequest, identity: Identity): Promise<ByteStream> {
    const { replica, wire } = this.#context;
    const { leader, self } = replica.members.status();
    if (leader === undefined) throw new KontikiError('CLUSTER_NO_LEADER', 'this cluster has no leader now', 'later');
    const passed: Passed = { cluster, request, identity };
    if (leader !== self || cluster === this.#current()?.self) return await wire.openStream(leader, BY_LEADER, passed);
    return (await this.#fromHere(passed)) as ByteStream;
  }

  /**
   * Runs on the leader. Returns the stream to the target cluster, or a handler that serves the request if this cluster
   * is the target.
   */
  async #fromHere({ cluster, request, identity }: Passed): Promise<ByteStream | ((stream: ByteStream) => void)> {
    const federation = this.#current();
    if (federation === undefined)
      throw new KontikiError(
        'FEDERATION_UNKNOWN_CLUSTER',
        `this cluster is in no federation with '${cluster}'`,
        'never',
      );
    if (cluster === federation.self) return (stream) => void this.#serve(stream, request, identity);
    return await federation.openStream(cluster, PATH, request);
  }

  async #serve(stream: ByteStream, request: RemoteClusterRequest, identity: Identity): Promise<void> {
    try {
      await serveRemoteClusterRequest(stream, request, { ...(await this.#api()), identity });
    } catch (error) {
      stream.cancel(errorMessageOf(error));
    }
  }

  #api(): Promise<LocalApiConnection> {
    const { options, own, records } = this.#context;
    const { clock, crypto, http } = options.ports;
    const nowMs = clock.monotonicMs();
    if (this.#own === undefined || nowMs >= this.#own.untilMs) {
      const made = async (): Promise<LocalApiConnection> => {
        const trust = await decryptTrustBundle(crypto, own.keys, await records.sealedTrust());
        const leaf = await issueAdminCertificate(crypto, trust, {
          name: 'system:federation',
          lifeDays: CERTIFICATE_DAYS,
        });
        const server = `https://${apiAddressOf(options.config)}`;
        return { http, clock, server, authorityPem: own.keys.trust.serving, ...leaf };
      };
      const api = made();
      this.#own = { untilMs: nowMs + RENEW_MS, api };
      api.catch(() => (this.#own = undefined));
    }
    return this.#own.api;
  }

  /** Returns the identity under which a request from another cluster is served. @throws FEDERATION_FORBIDDEN. */
  async #judge(
    federation: Federation,
    from: string,
    { method, url, user, isAllowed }: RemoteClusterRequest,
  ): Promise<Identity> {
    const client = this.#context.clientOf('system:federation', 'system:masters');
    const visitor = remoteUserName(from, federation.certificateOf?.(from));
    const { route } = parseRequestTarget(url);
    // Other clusters must not use this cluster's permissions in a third cluster.
    if (proxiedClusterOf(route) !== undefined)
      throw new KontikiError('FEDERATION_FORBIDDEN', 'requests cannot be proxied through a second cluster', 'never');
    const visitors = [
      anyRemoteUserGroupName(federation.name),
      ...(isAllowed ? [remoteUsersGroupName(federation.name), visitor] : []),
    ];
    const may = async (who: Identity, resourceAttributes: object): Promise<boolean> =>
      await isAllowedTo(client, who, resourceAttributes);
    const anybody = { user: visitor, groups: visitors };
    const isTrusted = isAllowed && (await may(anybody, { verb: '*', group: '*', resource: '*' }));
    const isKnown =
      !OWN_NAMES.test(user) && (await may(anybody, { verb: 'impersonate', group: '', resource: 'users', name: user }));
    if (!isAllowed && !isKnown) {
      const message = `${user} may not do this in cluster ${from}, and cluster ${federation.self} does not accept its users; 'kontiki federation accept users --from ${from} --name ${user}' there changes that`;
      throw new KontikiError('FEDERATION_FORBIDDEN', message, 'never');
    }
    // Only users whom this cluster recognizes as its own get the group system:authenticated.
    const identity =
      isKnown && !isTrusted
        ? { user, groups: [...visitors, 'system:authenticated'] }
        : { user: visitor, groups: [...visitors, 'system:unauthenticated'] };
    if (isTrusted || route.type !== 'resource' || route.resource !== 'pods' || !INTO_PODS.has(route.subresource ?? ''))
      return identity;
    const { name = '', namespace = '', subresource = '' } = route;
    const verb = method === 'GET' ? 'get' : 'create';
    // A remote user may exec into an arbitrary Pod only with permissions granted to that user, not with those granted
    // to all remote users.
    const own = { ...identity, groups: isKnown ? ['system:authenticated'] : [] };
    if (await may(own, { verb, group: '', resource: 'pods', subresource, namespace, name })) return identity;
    const reach = await describePodAccessBeyondContainers(client, await podOf(client, namespace, name));
    if (reach === undefined) return identity;
    throw new KontikiError(
      'FEDERATION_FORBIDDEN',
      `users of other clusters cannot exec into ${name}: ${reach}`,
      'never',
    );
  }
}

async function isAllowedTo(client: Client, { user, groups }: Identity, resourceAttributes: object): Promise<boolean> {
  const review = await client.create(REVIEWS, { spec: { user, groups, resourceAttributes } } as KubeObject);
  return (review as SubjectAccessReview).status?.allowed === true;
}

async function podOf(client: Client, namespace: string, name: string): Promise<Pod> {
  try {
    return await client.get<Pod>(PODS, name, { namespace });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    throw new KontikiError('FEDERATION_FORBIDDEN', error.message, 'never');
  }
}

/** Copies bytes in both directions between two streams, until one of them is cut. */
function join(one: ByteStream, other: ByteStream): void {
  const copy = async (from: ByteStream, to: ByteStream): Promise<void> => {
    try {
      for (let part = await from.read(); part !== undefined; part = await from.read()) await to.write(part);
      to.end();
    } catch (error) {
      from.cancel(errorMessageOf(error));
      to.cancel(errorMessageOf(error));
    }
  };
  void copy(one, other);
  void copy(other, one);
}
