/**
 * Creates the Pods of `kontiki check`, waits for them, and makes them send requests to other Pods. The Pods run
 * probe.js.
 */
import { readFileSync } from 'node:fs';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { requestFailureReason } from '#src/base/http-errors.ts';
import { DEMO_IMAGE } from '#src/base/demo-image.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import {
  createClusterCheckObject,
  NonRetryableError,
  withFreshDeadline,
  clusterCheckCollectionPath,
  retryUntilDeadline,
  type ClusterCheckRun,
} from './run.ts';

export const CLUSTER_CHECK_OPEN_PORT = 8080;
/** The port that the test's NetworkPolicy blocks. */
export const CLUSTER_CHECK_BLOCKED_PORT = 8081;
export const CLUSTER_CHECK_POD_LABEL = 'kontiki/check-pod';

const PROBE = new URL('./probe.js', import.meta.url);

export interface ClusterCheckPodOptions {
  name: string;
  /** The node to run the Pod on. If absent, the scheduler chooses. */
  node?: string | undefined;
  task: 'serve' | 'write' | 'read';
  claim?: string;
}

/**
 * Creates a Pod and returns it once it is listening or, for a volume task, has succeeded. @throws Error that says what
 * the Pod is waiting for.
 */
export async function runClusterCheckPod(run: ClusterCheckRun, wish: ClusterCheckPodOptions): Promise<Pod> {
  const { name, task } = wish;
  await createClusterCheckObject(run, clusterCheckCollectionPath(run, 'pods'), podOf(run, wish));
  let hasStarted = false;
  try {
    await retryUntilDeadline(run, () => startedPod(run, wish));
    hasStarted = true;
    // On a busy machine, the program may start many seconds after its container, so it gets a new time limit.
    return await retryUntilDeadline(withFreshDeadline(run), async () => {
      const pod = await startedPod(run, wish);
      if (task === 'serve') await requireListening(run, name);
      else if (pod.status?.phase !== 'Succeeded') throw new Error('it still runs');
      return pod;
    });
  } catch (error) {
    run.signal.throwIfAborted();
    const what = { serve: 'a Pod did not start', write: 'a Pod did not write', read: 'a Pod did not read' }[task];
    const when = error instanceof NonRetryableError ? '' : ` within ${run.timeoutMs / 1000} s`;
    const state = task === 'serve' ? 'neither answers nor logs that it listens' : 'has not finished';
    const why =
      hasStarted && !(error instanceof NonRetryableError)
        ? `its container has started, but its program ${state}`
        : await causeOf(run, name).catch(() => requestFailureReason(error));
    const log = error instanceof NonRetryableError ? await fetchClusterCheckPodLog(run, name).catch(() => '') : '';
    const hint = error instanceof NonRetryableError ? '' : '; on a busy machine, give a larger --timeout';
    throw new Error(`${what}${when}: ${why}${hint}${log === '' ? '' : `; its log: ${log.trim()}`}`, { cause: error });
  }
}

/** Returns the Pod if it is running or has completed its volume task. @throws Error otherwise. */
async function startedPod(run: ClusterCheckRun, { name, task }: ClusterCheckPodOptions): Promise<Pod> {
  const pod = (await run.api.list<Pod>(clusterCheckCollectionPath(run, 'pods'))).find(
    ({ metadata }) => metadata.name === name,
  );
  const { phase, podIP } = pod?.status ?? {};
  if (pod && (task === 'serve' ? phase === 'Running' && podIP : phase === 'Running' || phase === 'Succeeded'))
    return pod;
  throw pod && isPodTerminal(pod) ? new NonRetryableError('it has ended') : new Error(`it is ${phase ?? 'missing'}`);
}

/**
 * Checks that the Pod is listening. Either its log line or a response is enough, so that broken logs or a broken
 * network fail only their own tests.
 */
async function requireListening(run: ClusterCheckRun, name: string): Promise<void> {
  if ((await fetchClusterCheckPodLog(run, name).catch(() => '')).includes(`${name} serves`)) return;
  await runProbesFromPod(run, name, []);
}

export const fetchClusterCheckPodLog = (run: ClusterCheckRun, name: string): Promise<string> =>
  run.api.text('GET', `${clusterCheckCollectionPath(run, 'pods')}/${name}/log`);

/** Returns the reason why a Pod is not running, taken from the root cause that `kontiki why` reports. */
async function causeOf({ api, namespace }: ClusterCheckRun, name: string): Promise<string> {
  const { chain } = await api.get<CauseChainExplanation>(
    `/cluster/v1/why?${new URLSearchParams({ type: 'pod', name, namespace }).toString()}`,
  );
  const { kind, state, waitsFor, warning, placement } = chain.at(-1) ?? {};
  // Omit node affinity rejections from the scheduler's reasons: the Pod is pinned to one node, so every other node
  // rejects it for that reason.
  const refusals = (placement?.refused ?? [])
    .map(({ reason }) => reason)
    .filter((reason) => !reason.includes(FIXED_TEXTS.podNodeAffinity));
  return [`${kind} ${state}${waitsFor === undefined ? '' : `, waits for ${waitsFor}`}`, ...refusals, warning ?? []]
    .flat()
    .join('; ');
}

function podOf({ key, lifeSeconds }: ClusterCheckRun, { name, node, task, claim }: ClusterCheckPodOptions) {
  const env = {
    NODE_OPTIONS: `--import=data:text/javascript;base64,${readFileSync(PROBE, 'base64')}`,
    CHECK_NAME: name,
    CHECK_KEY: key,
    CHECK_TASK: task,
    CHECK_PORTS: `${CLUSTER_CHECK_OPEN_PORT},${CLUSTER_CHECK_BLOCKED_PORT}`,
  };
  const nodeSelectorTerms = [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [node] }] }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { [CLUSTER_CHECK_POD_LABEL]: name } },
    spec: {
      // Use node affinity rather than `nodeName`, because the scheduler is also under test and claims wait for its
      // decision.
      affinity: node && { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } },
      tolerations: [{ operator: 'Exists' }],
      restartPolicy: 'Never',
      activeDeadlineSeconds: lifeSeconds,
      terminationGracePeriodSeconds: 1,
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      volumes: claim && [{ name: 'data', persistentVolumeClaim: { claimName: claim } }],
      containers: [
        {
          name: 'check',
          image: DEMO_IMAGE,
          imagePullPolicy: 'IfNotPresent',
          env: Object.entries(env).map(([variable, value]) => ({ name: variable, value })),
          volumeMounts: claim && [{ name: 'data', mountPath: '/data' }],
        },
      ],
    },
  };
}

/**
 * A probe for a Pod to run: an HTTP request whose response must be a given Pod name, or a DNS query whose answer must
 * be a given address.
 */
export type NetworkProbe = { expected: string } & ({ host: string; port: number } | { name: string; only?: string[] });

export interface NetworkProbeResult {
  /** Why the probe failed. Absent if the response was the expected one. */
  error?: string;
  isConnected?: boolean;
  /** True if the DNS probe was skipped because the Pod's DNS server is not listed in `only`. */
  isSkipped?: boolean;
}

/**
 * Makes a Pod run probes from its own network namespace. The request goes through the API server's Pod proxy, so it
 * needs neither logs nor exec.
 */
export async function runProbesFromPod(
  run: ClusterCheckRun,
  pod: string,
  questions: readonly NetworkProbe[],
): Promise<NetworkProbeResult[]> {
  const path = `${clusterCheckCollectionPath(run, 'pods')}/${pod}:${CLUSTER_CHECK_OPEN_PORT}/proxy/${run.key}`;
  const said = await run.api.text('POST', path, questions).catch((error: unknown) => {
    throw new Error(`the API cannot reach the client Pod: ${requestFailureReason(error)}`, { cause: error });
  });
  return JSON.parse(said) as NetworkProbeResult[];
}
