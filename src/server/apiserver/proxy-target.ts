/** Finds the server that `pods|services|nodes/[SCHEME:]NAME[:PORT]/proxy` names, and connects to it. */
import { ApiError } from '#src/api/api-error.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import { dialPod } from './port-forward.ts';
import type { ResourceRoute } from './request-path.ts';

interface Named {
  scheme: string;
  name: string;
  port: string;
}

export interface PodProxyTarget {
  /** The value of the Host header. */
  host: string;
  open: () => Promise<ByteStream>;
}

/** Parses `[SCHEME:]NAME[:PORT]`. @throws ApiError 400. */
export function splitSchemeNamePort(id: string, what: string): Named {
  const parts = id.split(':');
  const [scheme, name, port] =
    parts.length === 1 ? ['', id, ''] : parts.length === 2 ? ['', parts[0], parts[1]] : parts;
  const valid = parts.length <= 3 && ['', 'http', 'https'].includes(scheme ?? '') && name !== '';
  if (!valid) throw badRequest(`invalid ${what} request ${JSON.stringify(id)}`);
  return { scheme: scheme ?? '', name: name ?? '', port: port ?? '' };
}

export function proxyUnavailableError(message: string): ApiError {
  return new ApiError(503, 'ServiceUnavailable', message, { details: {} });
}

interface Resolving {
  kind: ApiKind;
  route: ResourceRoute;
  own: RegistryVerbs;
  streams: Peers;
  clock: Clock;
}

/** Resolves the Pod that a Pod or Service proxy request goes to. @throws ApiError 400, 404, 503. */
export async function resolvePodProxyTarget(at: Resolving): Promise<PodProxyTarget> {
  const id = at.route.name ?? '';
  const isService = at.kind.resource === 'services';
  const named = splitSchemeNamePort(id, isService ? 'service' : 'pod');
  return isService ? await serviceTarget(at, named) : await podTarget(at, named);
}

async function podTarget(
  { kind, route, own, streams }: Resolving,
  { scheme, name, port }: Named,
): Promise<PodProxyTarget> {
  const pod = (await own.get(kind, { namespace: route.namespace, name })).object() as Pod;
  const ports = (pod.spec?.containers ?? []).flatMap((container) => container.ports ?? []);
  const known = port === '' ? ports[0]?.containerPort : ports.find((one) => one.name === port)?.containerPort;
  const number = known ?? (port === '' ? 80 : Number(port));
  if (!Number.isInteger(number) || number < 1 || number > 65_535)
    throw badRequest(`invalid pod request ${JSON.stringify(route.name)}: no port ${JSON.stringify(port)}`);
  return reach(streams, { pod, port: number, tls: scheme === 'https' });
}

function reach(streams: Peers, { pod, port, tls }: { pod: Pod; port: number; tls: boolean }): PodProxyTarget {
  const ip = pod.status?.podIP ?? '';
  if (ip === '') throw badRequest(`address not allowed: pod ${pod.metadata.name ?? ''} has no address yet`);
  const host = `${ip}:${port}`;
  return {
    host: port === (tls ? 443 : 80) ? ip : host,
    async open() {
      try {
        return await dialPod({ streams, pod }, port, tls);
      } catch (error) {
        throw proxyUnavailableError(`error trying to reach service: ${errorMessageOf(error)}`);
      }
    },
  };
}

async function serviceTarget(
  { kind, route, own, streams, clock }: Resolving,
  { scheme, name, port }: Named,
): Promise<PodProxyTarget> {
  const { namespace } = route;
  const service = (await own.get(kind, { namespace, name })).object() as Service;
  const ports = service.spec?.ports ?? [];
  const wanted =
    port === '' && ports.length === 1 ? ports[0] : ports.find((one) => one.name === port || String(one.port) === port);
  if (wanted === undefined)
    throw proxyUnavailableError(`no service port ${JSON.stringify(port)} found for service ${JSON.stringify(name)}`);
  const sliceKind = findKindByResource({ group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' });
  const podKind = findKindByResource({ group: '', version: 'v1', resource: 'pods' });
  if (sliceKind === undefined || podKind === undefined) throw proxyUnavailableError('no endpoints are served');
  const list = await own.list(sliceKind, { namespace, labelSelector: `kubernetes.io/service-name=${name}` });
  const slices = list.items.map((item) => item.object() as EndpointSlice);
  const ready = slices.flatMap((slice) => {
    const number = slice.ports?.find((one) => (one.name ?? '') === (wanted.name ?? ''))?.port;
    if (number === undefined) return [];
    return (slice.endpoints ?? [])
      .filter(({ conditions }) => conditions?.ready !== false)
      .map((endpoint) => ({ endpoint, number }));
  });
  // Any endpoint will do; the time selects one, which spreads requests without stored state.
  const first = Math.floor(clock.monotonicMs()) % Math.max(1, ready.length);
  for (const { endpoint, number } of [...ready.slice(first), ...ready.slice(0, first)]) {
    if (endpoint.targetRef?.kind !== 'Pod') continue;
    try {
      const place = { namespace, name: endpoint.targetRef.name ?? '' };
      const pod = (await own.get(podKind, place)).object() as Pod;
      return reach(streams, { pod, port: number, tls: scheme === 'https' });
    } catch (error) {
      if (!(error instanceof ApiError && error.reason === 'NotFound') && !isKontikiError(error)) throw error;
      // The Pod was deleted after its EndpointSlice was written, so the next endpoint is tried.
    }
  }
  throw proxyUnavailableError(`no endpoints available for service ${JSON.stringify(name)}`);
}
