/** GET pods/NAME/log: streams bytes from the Pod's kubelet to the client, with back-pressure. They do not pass through Raft. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers, ByteStream } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import type { ApiExchange } from './exchange.ts';
import { kubeletErrorToApiError, openKubeletStream } from './kubelet-stream.ts';
import { writeAndYield } from './list-response.ts';
import { booleanQueryParam } from './query.ts';
import type { ResourceRoute } from './request-path.ts';

const LOG_HEADERS = { 'content-type': 'text/plain' };

/** The header of a `kubelet.logs` stream. */
export interface PodLogRequest {
  namespace: string;
  pod: string;
  uid: string;
  container: string;
  previous: boolean;
  follow: boolean;
  timestamps: boolean;
  tailLines?: number;
  sinceSeconds?: number;
  /** A time in RFC 3339. */
  sinceTime?: string;
  limitBytes?: number;
  stream?: 'stdout' | 'stderr';
}

export async function sendPodLogs(
  exchange: ApiExchange,
  at: { verbs: RegistryVerbs; own: RegistryVerbs; kind: ApiKind; route: ResourceRoute; streams: Peers; clock: Clock },
): Promise<void> {
  const { verbs, kind, route, streams } = at;
  const name = route.name ?? '';
  verbs.require(kind, 'get', { namespace: route.namespace, name, subresource: 'log' });
  const pod = (await at.own.get(kind, { namespace: route.namespace, name })).object() as Pod;
  const request = parsePodLogRequest(exchange.query, pod);
  const node = pod.spec?.nodeName ?? '';
  // A Pod without a node has no log yet, which is no error.
  if (node === '') {
    if (exchange.head(204, {})) exchange.response.end();
    return;
  }
  await relayPodLogs(exchange, { pod, request, streams, clock: at.clock });
}

/** Streams a Pod's log to the client. The caller must have checked the permission. */
export async function relayPodLogs(
  exchange: ApiExchange,
  { pod, request, streams, clock }: { pod: Pod; request: PodLogRequest; streams: Peers; clock: Clock },
): Promise<void> {
  refuseUnstarted(pod, request);
  const stream = await openKubeletStream(streams, pod, { method: 'kubelet.logs', header: request });
  // The head is sent at once; otherwise a client that follows a quiet container would think that the server is not
  // responding.
  if (request.follow && !exchange.head(200, LOG_HEADERS)) {
    stream.cancel('the reader of the log went away');
    return;
  }
  await copyOut(exchange, { clock, stream, pod, isBegun: request.follow });
}

async function copyOut(
  exchange: ApiExchange,
  { clock, stream, pod, isBegun }: { clock: Clock; stream: ByteStream; pod: Pod; isBegun: boolean },
): Promise<void> {
  exchange.response.onClose(() => {
    stream.cancel('the reader of the log went away');
  });
  let started = isBegun;
  try {
    for (;;) {
      const chunk = await stream.read();
      if (!started && !exchange.head(200, LOG_HEADERS)) break;
      started = true;
      if (chunk === undefined) {
        exchange.response.end();
        return;
      }
      if (!(await writeAndYield(exchange, clock, chunk))) break;
    }
    stream.cancel('the reader of the log went away');
  } catch (error) {
    if (!started) throw kubeletErrorToApiError(error, pod);
    exchange.response.abort('the log stream broke');
  }
}

type Named = readonly { name: string }[] | undefined;
const namesOf = (containers: Named): string[] => (containers ?? []).map(({ name }) => name);

/** The requested container, or the only or preferred one. @throws ApiError 400. */
export function requestedContainerName(query: URLSearchParams, pod: Pod): string {
  const main = namesOf(pod.spec?.containers);
  const init = namesOf(pod.spec?.initContainers);
  const ephemeral = namesOf(pod.spec?.ephemeralContainers);
  const name = pod.metadata.name ?? '';
  const asked = query.get('container') ?? '';
  const all = [...main, ...init, ...ephemeral];
  if (asked !== '') {
    if (!all.includes(asked)) throw badRequest(`container ${asked} is not valid for pod ${name}`);
    return asked;
  }
  const [first] = main;
  if (first !== undefined && main.length === 1) return first;
  const preferred = pod.metadata.annotations?.['kubectl.kubernetes.io/default-container'] ?? '';
  if (all.includes(preferred)) return preferred;
  const others = [
    init.length === 0 ? '' : ` or one of the init containers: [${init.join(' ')}]`,
    ephemeral.length === 0 ? '' : ` or one of the ephemeral containers: [${ephemeral.join(' ')}]`,
  ];
  throw badRequest(
    `a container name must be specified for pod ${name}, choose one of: [${main.join(' ')}]${others.join('')}`,
  );
}

/**
 * Parses the query of a log request. @throws ApiError 400 for options that cannot be parsed or an unknown container,
 * 422 for invalid values.
 */
export function parsePodLogRequest(query: URLSearchParams, pod: Pod): PodLogRequest {
  const name = pod.metadata.name ?? '';
  const sinceTime = query.get('sinceTime');
  if (sinceTime !== null && (!/^\d{4}-\d\d-\d\dT/.test(sinceTime) || Number.isNaN(Date.parse(sinceTime))))
    throw badRequest(`sinceTime: ${JSON.stringify(sinceTime)} is not an RFC 3339 time`);
  const [sinceSeconds, tailLines, limitBytes] = (['sinceSeconds', 'tailLines', 'limitBytes'] as const).map((option) =>
    integerOf(query, option),
  );
  const asked = query.get('stream');
  const causes = new ValidationCauses();
  if (sinceTime !== null && sinceSeconds !== undefined)
    causes.forbidden('', 'at most one of `sinceTime` or `sinceSeconds` may be specified');
  if (sinceSeconds !== undefined && sinceSeconds < 1)
    causes.invalid('sinceSeconds', sinceSeconds, 'must be greater than 0');
  causes.nonNegative('tailLines', tailLines);
  if (limitBytes !== undefined && limitBytes < 1) causes.invalid('limitBytes', limitBytes, 'must be greater than 0');
  if (asked !== null) causes.oneOf('stream', asked, ['All', 'Stderr', 'Stdout']);
  const stream = asked === 'Stdout' ? 'stdout' : asked === 'Stderr' ? 'stderr' : undefined;
  if (stream !== undefined && tailLines !== undefined)
    causes.forbidden('', '`tailLines` and specific `stream` are mutually exclusive for now');
  if (causes.list.length > 0) throw invalidObjectError({ group: '', kind: 'PodLogOptions' }, name, causes.list);
  return {
    namespace: pod.metadata.namespace ?? '',
    pod: name,
    uid: pod.metadata.uid ?? '',
    container: requestedContainerName(query, pod),
    previous: booleanQueryParam(query, 'previous') ?? false,
    follow: booleanQueryParam(query, 'follow') ?? false,
    timestamps: booleanQueryParam(query, 'timestamps') ?? false,
    ...(tailLines === undefined ? {} : { tailLines }),
    ...(sinceSeconds === undefined ? {} : { sinceSeconds }),
    ...(sinceTime === null ? {} : { sinceTime }),
    ...(limitBytes === undefined ? {} : { limitBytes }),
    ...(stream === undefined ? {} : { stream }),
  };
}

function integerOf(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null || text === '') return undefined;
  if (!/^-?\d{1,15}$/.test(text))
    throw badRequest(`${name}: strconv.ParseInt: parsing ${JSON.stringify(text)}: invalid syntax`);
  return Number(text);
}

interface ContainerState {
  name: string;
  state?: { waiting?: { reason?: string } };
  lastState?: { terminated?: object };
}

/**
 * Rejects a request for a container that has not started, and so has no log. The error uses Kubernetes' wording, which
 * users search for.
 */
function refuseUnstarted(pod: Pod, request: PodLogRequest): void {
  const status = pod.status as
    | {
        containerStatuses?: ContainerState[];
        initContainerStatuses?: ContainerState[];
        ephemeralContainerStatuses?: ContainerState[];
      }
    | undefined;
  const states = [
    ...(status?.containerStatuses ?? []),
    ...(status?.initContainerStatuses ?? []),
    ...(status?.ephemeralContainerStatuses ?? []),
  ];
  const found = states.find((one) => one.name === request.container);
  const shown = `container ${JSON.stringify(request.container)} in pod ${JSON.stringify(request.pod)}`;
  if (request.previous) {
    if (found !== undefined && found.lastState?.terminated === undefined) {
      throw badRequest(`${FIXED_TEXTS.noPreviousContainer} ${shown} not found`);
    }
    return;
  }
  const waiting = found?.state?.waiting;
  const ranBefore = found?.lastState?.terminated !== undefined;
  if (waiting !== undefined && !ranBefore) {
    throw badRequest(`${shown} is waiting to start: ${waiting.reason ?? 'ContainerCreating'}`);
  }
}
