/**
 * Lets the dashboard show other clusters. Federation members are reached through the API (`clusters/NAME/proxy`). Other
 * clusters are reached through a kubeconfig that an administrator has stored in a Secret: anyone who may read that
 * Secret can use the cluster with the kubeconfig's permissions.
 *   GET /ui/api/clusters: the clusters that the user can view
 *   ANY /ui/clusters/NAME/…: a request to the API of a cluster that has a kubeconfig
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SECRETS } from '#src/api/resources.ts';
import { isRecord } from '#src/base/is-record.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Http, HttpHeaders, HttpOpenOptions, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { parseYamlBody } from '#src/server/apiserver/body.ts';
import { withWebhookAuthorization } from '#src/server/apiserver/webhook-authorization.ts';
import { filterForwardedHeaders, filterRemoteResponseHeaders } from '#src/server/apiserver/far-clusters.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { DashboardRemoteCluster } from './answers.ts';

/**
 * Where kubeconfig Secrets are stored. Only administrators write to this namespace, so no other user can make a node
 * contact an arbitrary server.
 */
export const KUBECONFIG_SECRETS = {
  namespace: 'kube-system',
  type: 'kontiki.io/kubeconfig',
  entry: 'kubeconfig',
} as const;
const ANSWER_MS_MAX = 30_000;
const FAR_GROUP = 'cluster.karmada.io';
const PATH = /^\/clusters\/([a-z0-9][-.a-z0-9]{0,252})(\/[\x21-\x7e]*)$/;

export interface ClusterProxy {
  list(identity: Identity): Promise<DashboardRemoteCluster[]>;
  /** Splits a path below /ui into the cluster name and the API path in that cluster. */
  read(path: string): { name: string; path: string } | undefined;
  /** Forwards a request to the other cluster's API. @throws ApiError 403, 404, 422, 503. */
  pass(identity: Identity, request: HttpRequest, response: HttpResponse): Promise<void>;
}

export function createClusterProxy({ registry, http }: { registry: Registry; http: Pick<Http, 'open'> }): ClusterProxy {
  const read: ClusterProxy['read'] = (path) => {
    const [, name, rest] = PATH.exec(path) ?? [];
    return name === undefined || rest === undefined ? undefined : { name, path: rest };
  };

  async function inFederation(identity: Identity): Promise<DashboardRemoteCluster[]> {
    const kind = registry.kinds.all().find(({ group, resource }) => group === FAR_GROUP && resource === 'clusters');
    if (kind === undefined) return [];
    const { items } = await unless403(() =>
      registry.clientFor(identity).list<KubeObject>(kind, { resourceVersion: '0' }),
    );
    return items.map(({ metadata }) => ({ name: metadata?.name ?? '', by: 'federation' }));
  }

  async function byKubeconfig(identity: Identity): Promise<DashboardRemoteCluster[]> {
    const { namespace, type } = KUBECONFIG_SECRETS;
    const options = { namespace, fieldSelector: `type=${type}`, resourceVersion: '0' };
    const { items } = await unless403(() => registry.clientFor(identity).list<Secret>(SECRETS, options));
    return items.map(({ metadata }) => ({ name: metadata?.name ?? '', by: 'kubeconfig' }));
  }

  const unless403 = async <T>(ask: () => Promise<{ items: T[] }>): Promise<{ items: T[] }> => {
    try {
      return await withWebhookAuthorization(registry, ask);
    } catch (error) {
      if (isApiError(error) && error.status === 403) return { items: [] };
      throw error;
    }
  };

  return {
    read,
    list: async (identity) => (await Promise.all([inFederation(identity), byKubeconfig(identity)])).flat(),
    async pass(identity, request, response) {
      const [path = '', ...query] = request.url.slice('/ui'.length).split('?');
      const asked = read(path);
      if (asked === undefined) throw new ApiError(404, 'NotFound', `there is no cluster at ${path}`);
      const { namespace, type, entry } = KUBECONFIG_SECRETS;
      // The Secret is read with the user's permissions, so a user who may not read it cannot reach the cluster.
      const secret = await withWebhookAuthorization(registry, () =>
        registry.clientFor(identity).get<Secret>(SECRETS, asked.name, { namespace }),
      );
      const text = secret.data?.[entry];
      if (secret.type !== type || text === undefined)
        throw new ApiError(
          422,
          'Invalid',
          `Secret ${namespace}/${asked.name} must have the type ${type} and an entry '${entry}'`,
        );
      const { server, headers, ...trust } = parseKubeconfigAccess(asked.name, Uint8Array.fromBase64(text));
      const body = ['GET', 'HEAD'].includes(request.method) ? undefined : request.parts?.();
      const length = request.headers['content-length'];
      const answer = await http
        .open({
          ...trust,
          method: request.method,
          timeoutMs: ANSWER_MS_MAX,
          url: `${server}${asked.path}${query.length === 0 ? '' : `?${query.join('?')}`}`,
          headers: {
            ...filterForwardedHeaders(request.headers),
            ...headers,
            ...(length !== undefined && { 'content-length': length }),
          },
          ...(body !== undefined && { body }),
        })
        .catch((error: unknown) => {
          throw new ApiError(
            503,
            'ServiceUnavailable',
            `cluster ${asked.name} is not reached: ${errorMessageOf(error)}`,
          );
        });
      response.onClose(() => answer.cancel());
      response.head(answer.status, filterRemoteResponseHeaders(answer.headers));
      try {
        for (let part = await answer.read(); part !== undefined; part = await answer.read()) {
          if (response.closed) return;
          if (!response.write(part)) await response.drained();
        }
        response.end();
      } catch (error) {
        // Aborting the connection is the only way to signal to the client that the response is incomplete.
        response.abort(errorMessageOf(error));
      }
    },
  };
}

type Fields = Record<string, unknown>;
type Access = Pick<
  HttpOpenOptions,
  'authorityPem' | 'systemAuthorities' | 'certificatePem' | 'privateKeyPem' | 'serverName'
>;

/**
 * Reads the server and credentials of a kubeconfig's current context. File references and exec credential plugins are
 * not supported.
 */
export function parseKubeconfigAccess(
  name: string,
  bytes: Uint8Array,
): Access & { server: string; headers: HttpHeaders } {
  const wrong = (why: string): ApiError => new ApiError(422, 'Invalid', `the kubeconfig of cluster ${name} ${why}`);
  const config = fieldsOf(parseYamlBody(bytes).value);
  const named = (list: string, entry: string, wanted: unknown): Fields => {
    const all = config[list];
    const found = (Array.isArray(all) ? all : []).map(fieldsOf).find((one) => one['name'] === wanted);
    if (found === undefined) throw wrong(`has no ${entry} '${String(wanted)}'`);
    return fieldsOf(found[entry]);
  };
  const context = named('contexts', 'context', config['current-context']);
  const cluster = named('clusters', 'cluster', context['cluster']);
  const user = named('users', 'user', context['user']);
  const { server, 'certificate-authority-data': authority, 'tls-server-name': serverName } = cluster;
  if (typeof server !== 'string' || !URL.canParse(server) || !server.startsWith('https://'))
    throw wrong(`names the server '${String(server)}'; it must be an https:// address`);
  const unknown = [
    ...['certificate-authority', 'insecure-skip-tls-verify', 'proxy-url'].filter((field) => cluster[field]),
    ...['client-certificate', 'client-key', 'tokenFile', 'exec', 'auth-provider', 'username'].filter(
      (field) => user[field],
    ),
  ];
  if (unknown.length > 0)
    throw wrong(
      `has ${unknown.join(', ')}, which cannot be used here; 'kubectl config view --raw --flatten' puts files into it`,
    );
  const pem = (value: unknown): string | undefined =>
    typeof value === 'string' ? new TextDecoder().decode(Uint8Array.fromBase64(value)) : undefined;
  const authorityPem = pem(authority);
  const certificatePem = pem(user['client-certificate-data']);
  const privateKeyPem = pem(user['client-key-data']);
  return {
    server: server.replace(/\/$/, ''),
    headers: typeof user['token'] === 'string' ? { authorization: `Bearer ${user['token']}` } : {},
    ...(authorityPem === undefined ? { systemAuthorities: true } : { authorityPem }),
    ...(certificatePem !== undefined && privateKeyPem !== undefined && { certificatePem, privateKeyPem }),
    ...(typeof serverName === 'string' && { serverName }),
  };
}

const fieldsOf = (value: unknown): Fields => (isRecord(value) ? (value as Fields) : {});
