/** The Pods in which an application experiment runs its clients' commands and its HTTP load generator. */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodReady } from '#src/api/pod-state.ts';
import { DEMO_IMAGE } from '#src/base/demo-image.ts';
import { NO_FAULTS_LABEL } from '#src/base/fault-targets.ts';
import { clientPlacementOf } from '#src/lab/application/client-placement.ts';
import type { ApplicationExperiment } from '#src/lab/application/experiment.ts';
import { withOverlappingFaults } from '#src/lab/application/fault-entries.ts';
import { type RunControl, runEndError } from '#src/lab/application/run-control.ts';
import { APPLICATION_START_MS } from '#src/lab/application/run.ts';
import { CLIENT_POD } from '#src/lab/application/client-pod.ts';
import type { LabApiConnection } from '../api-connection.ts';

const PODS_PATH = '/api/v1/namespaces/default/pods';
export const CLIENT_POD_PATH = `${PODS_PATH}/${CLIENT_POD}`;
const HOPELESS_REASONS = ['ImagePullBackOff', 'InvalidImageName', 'CrashLoopBackOff'];
/** Each costs a Pod with a process of Node. */
const VISITOR_ADDRESSES = 4;

interface ClientPodHost {
  api: LabApiConnection;
  experiment: ApplicationExperiment;
  control: RunControl;
  signal: AbortSignal;
}

/** @throws those of RUN_END_CODES. */
export const startClientPod = (host: ClientPodHost): Promise<string> =>
  startPod(host, CLIENT_POD, {
    client: host.experiment.client.image,
    visitors: host.experiment.visitors && DEMO_IMAGE,
  });

/** Returns the paths of the Pods that give the visitors further addresses. @throws those of RUN_END_CODES. */
export function startVisitorPods(host: ClientPodHost): Promise<string[]> {
  // A fault of the traffic with that one Pod means all visitors.
  const isNamed = withOverlappingFaults(host.experiment.faults).some(({ request }) =>
    request.from?.includes(CLIENT_POD),
  );
  const names = Array.from({ length: isNamed ? 0 : VISITOR_ADDRESSES - 1 }, (_, at) => `${CLIENT_POD}-${at + 2}`);
  return Promise.all(names.map((name) => startPod(host, name, { visitors: DEMO_IMAGE })));
}

async function startPod(
  { api, experiment, control, signal }: ClientPodHost,
  name: string,
  images: Record<string, string | undefined>,
): Promise<string> {
  const containers = Object.entries(images)
    .filter(([, image]) => image !== undefined)
    .map(([role, image]) => ({
      name: role,
      image,
      imagePullPolicy: 'IfNotPresent',
      command: ['sh', '-c', 'while sleep 3600; do :; done'],
      // Without a request it would have the least weight there is, and stand still whenever a Pod starts.
      ...(role === 'visitors' && { resources: { requests: { cpu: '100m' } } }),
    }));
  await api.require('POST', PODS_PATH, {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { [NO_FAULTS_LABEL]: 'true' } },
    spec: { terminationGracePeriodSeconds: 0, containers, ...clientPlacementOf(experiment.faults) },
  });
  const path = `${PODS_PATH}/${name}`;
  const wait = { what: "the client's Pod", failure: "the client's Pod did not start", blame: 'nobody' } as const;
  await control.until({ ...wait, limitMs: APPLICATION_START_MS }, async () => {
    const pod = await api.require<Pod>('GET', path);
    if (isPodReady(pod) || signal.aborted) return undefined;
    const { reason = 'Pending', message = '' } = pod.status?.containerStatuses?.[0]?.state?.waiting ?? {};
    const why = `${reason} ${message}`.trim();
    if (!HOPELESS_REASONS.includes(reason)) return why;
    throw runEndError('experiment', `the client's Pod does not start; its image must exist and have sh: ${why}`);
  });
  return path;
}
