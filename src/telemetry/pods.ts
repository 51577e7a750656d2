/**
 * Handles the requests for Pod information and log settings from this node's telemetry process, which reads the output
 * of Pods.
 */
import type { ContainerStateTerminated, Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { SERVICES } from '#src/api/resources.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { NodeMachineFiles } from '#src/base/ports/machine-files.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import type { NodeCache } from '#src/client/cache.ts';
import { type Client, found } from '#src/client/client.ts';
import {
  type ContainerOutputResponse,
  EXCLUDE_LOG_LINES_ANNOTATION,
  type PodLogIdentity,
  type TelemetryPodInfo,
} from './pod-facts.ts';
import type { LogSettingsResponse } from './settings.ts';

/** How long deleted Pods are remembered. Their last output may be read after they have been removed from the API. */
const DELETED_MS = 2 * 60_000;

/** The line length above which Docker splits a line. */
const PART_CHARS_MAX = 16 * 1024;
/** The maximum size of one container's output in a response. */
const OUTPUT_BYTES_MAX = 1024 * 1024;

export interface PodTelemetryHandlers {
  start(): void;
  stop(): void;
  /** The handlers for requests from the node's telemetry process, keyed by request name. */
  questions: Readonly<Record<string, (body: unknown) => unknown>>;
}

export function createPodTelemetryHandlers({
  cache,
  client,
  clock,
  runtime,
  files,
  nodeName,
  settings,
}: {
  cache: Pick<NodeCache, 'podsOf'>;
  client: Pick<Client, 'get'>;
  clock: Clock;
  /** Reads the settings of logs, with the Secrets that they name. The telemetry process cannot ask for others. */
  settings: () => Promise<LogSettingsResponse>;
  runtime: Pick<Runtime, 'logs'>;
  /** If present, the engine is asked only about this node's containers. */
  files?: Pick<NodeMachineFiles, 'hasContainer'> | undefined;
  nodeName: string;
}): PodTelemetryHandlers {
  const pods = cache.podsOf(nodeName);
  const deleted = new BoundedCache<string, Pod>({ bytesMax: 16 * MIB, idle: { clock, ms: DELETED_MS } });
  let remove: (() => void) | undefined;

  /** Finds a Pod, falling back to its name, because a static Pod has a different uid than its mirror Pod in the API. */
  const find = ({ uid, namespace, name }: PodLogIdentity): Pod | undefined =>
    deleted.get(uid) ?? pods.get(namespace, name) ?? undefined;

  return {
    start() {
      pods.start();
      remove = pods.onChange((type, pod) => {
        if (type === 'DELETED') deleted.set(pod.metadata.uid ?? '', pod);
      });
    },
    stop() {
      remove?.();
      pods.stop();
    },
    questions: {
      async 'logs.pods'(body) {
        await pods.caughtUp();
        return (body as PodLogIdentity[]).flatMap((name) => {
          const pod = find(name);
          return pod === undefined ? [] : [factsOf(pod, name)];
        });
      },
      /** Returns the Pod with a given IP address, if it runs on this node and does not share the address. */
      'logs.sender'(body) {
        const { ip } = body as { ip: string };
        const pod = pods
          .list()
          .find(({ spec, status }) => spec?.hostNetwork !== true && status?.podIPs?.some((one) => one.ip === ip));
        if (pod === undefined) return null;
        const { uid = '', namespace = '', name = '' } = pod.metadata;
        return factsOf(pod, { uid, namespace, name });
      },
      async 'logs.service'(body) {
        const { namespace, name } = body as { namespace: string; name: string };
        const service = await found(client.get<Service>(SERVICES, name, { namespace }));
        return service?.spec?.clusterIP ?? null;
      },
      async 'logs.output'(body) {
        const asked = body as { id: string; since?: string };
        if (files?.hasContainer(asked.id) === false)
          throw new KontikiError('RUNTIME_NOT_FOUND', 'this node has no container with that id', 'never');
        return await outputOf(runtime, asked);
      },
      'logs.settings': () => settings(),
    },
  };
}

async function outputOf(
  runtime: Pick<Runtime, 'logs'>,
  { id, since }: { id: string; since?: string },
): Promise<ContainerOutputResponse> {
  const sinceMs = since === undefined ? {} : { sinceMs: Date.parse(since) };
  const output = await runtime.logs(id, { follow: false, timestamps: true, limitBytes: OUTPUT_BYTES_MAX, ...sinceMs });
  const rows: ContainerOutputResponse['rows'] = [];
  const rests = { stdout: '', stderr: '' };
  const decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
  let bytes = 0;
  await output.pump((chunk, stream) => {
    bytes += chunk.length;
    const lines = (rests[stream] + decoders[stream].decode(chunk, { stream: true })).split('\n');
    rests[stream] = lines.pop() ?? '';
    for (const line of lines) rows.push([stream === 'stderr', line]);
  });
  const isCut = bytes >= OUTPUT_BYTES_MAX;
  // For a running container, the engine returns only complete lines or parts of at least this length. A shorter
  // remainder is therefore final output.
  for (const [stream, rest] of Object.entries(rests))
    if (!isCut && rest !== '' && rest.length < PART_CHARS_MAX) rows.push([stream === 'stderr', rest]);
  return { rows, isCut };
}

function factsOf({ metadata, status }: Pod, name: PodLogIdentity): TelemetryPodInfo {
  const leaveOut = metadata.annotations?.[EXCLUDE_LOG_LINES_ANNOTATION];
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  return {
    ...name,
    labels: metadata.labels ?? {},
    ...(leaveOut === undefined ? {} : { leaveOut }),
    ips: (status?.podIPs ?? []).flatMap(({ ip }) => ip ?? []),
    restarts: containers.flatMap(({ name: container, restartCount: attempt, state, lastState }) => {
      const isBegun = state?.running !== undefined || state?.terminated !== undefined;
      // While a container waits to be restarted, `lastState` describes the end of run `attempt` itself, not of the
      // preceding run.
      const ends: [ContainerStateTerminated | undefined, number][] = [
        [lastState?.terminated, isBegun ? attempt : attempt + 1],
        [state?.terminated, attempt + 1],
      ];
      return ends.flatMap(([end, next]) =>
        end === undefined ? [] : [{ container, attempt: next, why: endText(end) }],
      );
    }),
  };
}

const endText = ({ exitCode, reason }: ContainerStateTerminated): string =>
  `it had ended with exit code ${exitCode}${reason === undefined || reason === 'Error' ? '' : ` (${reason})`}`;
