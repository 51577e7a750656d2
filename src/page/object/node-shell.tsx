/**
 * A shell on a node: the terminal of a Pod that has access to the whole machine. The Pod is created by a Job so that
 * nothing is left behind: the shell exits with the connection, the Job finishes with the shell, and the cluster removes
 * both. If the connection hangs, the Job ends at a deadline that the page keeps extending while it is open.
 */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { openAttach } from '../cluster/exec.ts';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { waitForDelayOrReconnection } from '../cluster/live-table.ts';
import { ApiRejectionError, fetchClusterJson, fetchFromCluster, requestErrorMessage } from '../cluster/request.ts';
import { isActionAllowed, permissionsStore } from '../cluster/permissions.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { valueAtPath } from './facts.tsx';
import { openTerminalSession } from './terminal.tsx';

/** The namespace of the shell Pod. Only administrators create Pods there, and it usually allows privileged ones. */
const NAMESPACE = 'kube-system';
const IMAGE = 'busybox:stable';
const CONTAINER = 'shell';
const POLL_MS = 500;
/** The start timeout, which allows for the node pulling the image. */
const START_MS_MAX = 120_000;
const DEADLINE_SECONDS = 300;
const NOT_FOUND = 404;
const MOVE_MS = 60_000;
/** The prefix of Kontiki's process runtime, whose containers are already host processes with the node's privileges. */
const OWN_RUNTIME = 'kontiki-process:';

const jobOn = (node: DashboardKubeObject, image: string): DashboardKubeObject => ({
  apiVersion: 'batch/v1',
  kind: 'Job',
  metadata: {
    generateName: `shell-${node.metadata.name.slice(0, 40)}-`,
    namespace: NAMESPACE,
  } as unknown as DashboardKubeObject['metadata'],
  spec: {
    backoffLimit: 0,
    activeDeadlineSeconds: DEADLINE_SECONDS,
    ttlSecondsAfterFinished: 0,
    template: { metadata: { labels: { app: 'node-shell' } }, spec: podSpec(node, image) },
  },
});

function podSpec(node: DashboardKubeObject, image: string): object {
  const isOnMachine = String(valueAtPath(node, 'status', 'nodeInfo', 'containerRuntimeVersion')).startsWith(
    OWN_RUNTIME,
  );
  const common = {
    nodeName: node.metadata.name,
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 0,
    automountServiceAccountToken: false,
    tolerations: [{ operator: 'Exists' }],
  };
  const container = { name: CONTAINER, image, stdin: true, stdinOnce: true, tty: true };
  if (isOnMachine) return { ...common, containers: [{ ...container, command: ['sh'] }] };
  return {
    ...common,
    hostPID: true,
    hostNetwork: true,
    hostIPC: true,
    containers: [
      {
        ...container,
        command: ['chroot', '/host', 'sh'],
        securityContext: { privileged: true },
        volumeMounts: [{ name: 'host', mountPath: '/host' }],
      },
    ],
    volumes: [{ name: 'host', hostPath: { path: '/' } }],
  };
}

export function NodeShellTab({ node }: { node: DashboardKubeObject }): JSX.Element {
  useObservableValue(permissionsStore);
  const { name } = node.metadata;
  const [image, setImage] = useState(IMAGE);
  const [state, setState] = useState('');
  const [problem, setProblem] = useState('');
  const [pod, setPod] = useState<string>();
  const work = useRef<AbortController>(undefined);
  const place = useRef<HTMLDivElement>(null);
  const jobs = discoveredKindOf('batch', 'jobs');
  const isAllowed =
    jobs !== undefined && isActionAllowed({ kind: jobs, namespace: NAMESPACE, name: '', verb: 'create' });

  const end = (why = ''): void => {
    work.current?.abort();
    setPod(undefined);
    setState(why);
  };
  useEffect(() => () => work.current?.abort(), []);
  useEffect(() => {
    if (pod === undefined || place.current === null) return undefined;
    return openTerminalSession(
      place.current,
      () => openAttach({ namespace: NAMESPACE, name: pod, container: CONTAINER }),
      end,
    );
  }, [pod]);

  async function begin(): Promise<void> {
    const own = new AbortController();
    work.current = own;
    setProblem('');
    setState('Checking admission …');
    try {
      setPod(await startedOn(node, image, { signal: own.signal, onState: setState }));
      setState('');
    } catch (error) {
      if (own.signal.aborted) return;
      end();
      setProblem(requestErrorMessage(error));
    }
  }

  return (
    <section class="terminal">
      {pod === undefined && (
        <>
          <p>
            Starts a privileged Pod on {name} in {NAMESPACE}, with full access to the machine. The Pod is deleted when
            you leave this page.
          </p>
          <div class="tools">
            <label>
              Image (must contain a shell){' '}
              <input value={image} onInput={({ currentTarget }) => setImage(currentTarget.value.trim())} />
            </label>
            <button
              type="button"
              class="main"
              disabled={!isAllowed || image === '' || (state !== '' && work.current?.signal.aborted === false)}
              title={isAllowed ? undefined : `You may not create jobs in ${NAMESPACE}.`}
              onClick={() => void begin()}
            >
              Open a shell
            </button>
            <span class="soft" role="status">
              {state}
            </span>
          </div>
        </>
      )}
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {pod !== undefined && (
        <div class="tools">
          <span class="soft">Connected to node {name}. Press Ctrl+D to exit.</span>
          <button type="button" onClick={() => end('The shell has ended.')}>
            End
          </button>
        </div>
      )}
      <div ref={place} class="screen" hidden={pod === undefined} />
    </section>
  );
}

/**
 * Starts the shell Job, and resolves with the name of its Pod when the shell is running. The Job is deleted when the
 * signal is aborted.
 */
async function startedOn(
  node: DashboardKubeObject,
  image: string,
  { signal, onState }: { signal: AbortSignal; onState: (state: string) => void },
): Promise<string> {
  const jobs = discoveredKindOf('batch', 'jobs');
  const pods = discoveredKindOf('', 'pods');
  if (jobs === undefined || pods === undefined) throw new Error('The cluster has no Jobs.');
  // The Pod is tried as a dry run first, because a rejection during the Job controller's create would go unnoticed.
  const trial = { apiVersion: 'v1', kind: 'Pod', metadata: { generateName: 'shell-' }, spec: podSpec(node, image) };
  await fetchFromCluster(`${apiPathForKind(pods, NAMESPACE)}?dryRun=All`, { method: 'POST', body: trial, signal });
  const job = await fetchClusterJson<DashboardKubeObject>(apiPathForKind(jobs, NAMESPACE), {
    method: 'POST',
    body: jobOn(node, image),
  });
  const path = apiPathForKind(jobs, NAMESPACE, job.metadata.name);
  const beganMs = Date.now();
  const timer = setInterval(() => {
    const seconds = Math.round((Date.now() - beganMs) / 1000) + DEADLINE_SECONDS;
    const body = { spec: { activeDeadlineSeconds: seconds } };
    fetchFromCluster(path, { method: 'PATCH', type: 'application/merge-patch+json', body }).catch(() => undefined);
  }, MOVE_MS);
  const remove = (): void => {
    clearInterval(timer);
    const body = { kind: 'DeleteOptions', apiVersion: 'v1', propagationPolicy: 'Background' };
    // The Job may already be deleted, since the cluster removes it after the shell exits.
    fetchFromCluster(path, { method: 'DELETE', body }).catch(() => undefined);
  };
  if (signal.aborted) remove();
  signal.addEventListener('abort', remove, { once: true });
  const selector = encodeURIComponent(`job-name=${job.metadata.name}`);
  let last: DashboardKubeObject | undefined;
  while (!signal.aborted && Date.now() - beganMs < START_MS_MAX) {
    const { items } = await fetchClusterJson<{ items: DashboardKubeObject[] }>(
      `${apiPathForKind(pods, NAMESPACE)}?labelSelector=${selector}`,
      {
        signal,
      },
    );
    const [pod] = items;
    if (valueAtPath(pod, 'status', 'phase') === 'Running' && pod !== undefined) return pod.metadata.name;
    last = pod ?? last;
    const hasPodEnded = ['Failed', 'Succeeded'].includes(String(valueAtPath(pod, 'status', 'phase')));
    if (hasPodEnded || (pod === undefined && (await hasEnded(path, signal))))
      throw new Error(`The shell failed to start: ${await failureOf(job, last)}`);
    onState(pod === undefined ? 'Waiting for the Pod …' : (waitingIn(pod) ?? 'Starting …'));
    await waitForDelayOrReconnection(POLL_MS, signal);
  }
  throw new Error(`The shell did not start within ${START_MS_MAX / 60_000} minutes.`);
}

/** Whether the Job has ended. A missing Job counts as ended, because a failed Job is deleted at once. */
async function hasEnded(path: string, signal: AbortSignal): Promise<boolean> {
  try {
    const job = await fetchClusterJson<DashboardKubeObject>(path, { signal });
    const conditions = (valueAtPath(job, 'status', 'conditions') ?? []) as { type: string; status: string }[];
    return conditions.some(({ type, status }) => ['Failed', 'Complete'].includes(type) && status === 'True');
  } catch (error) {
    if (error instanceof ApiRejectionError && error.status === NOT_FOUND) return true;
    throw error;
  }
}

/** Returns why the shell failed. The Job and its Pod have been deleted by now, but their Events remain. */
async function failureOf(job: DashboardKubeObject, pod: DashboardKubeObject | undefined): Promise<string> {
  const { items } = await fetchClusterJson<{ items: { message?: string; involvedObject: { name?: string } }[] }>(
    `/api/v1/namespaces/${NAMESPACE}/events?fieldSelector=type%3DWarning`,
  ).catch(() => ({ items: [] })); // The user may not be allowed to list Events.
  const own = items.filter(({ involvedObject }) => involvedObject.name?.startsWith(job.metadata.name));
  const ended = valueAtPath(pod, 'status', 'containerStatuses', 0, 'state', 'terminated', 'message') as
    | string
    | undefined;
  const messages = new Set([ended, ...own.map(({ message }) => message)].filter(Boolean));
  return [...messages].join('; ') || (pod && waitingIn(pod)) || 'its Pod exited. Check that the image has a shell.';
}

function waitingIn(pod: DashboardKubeObject): string | undefined {
  const [status] = (valueAtPath(pod, 'status', 'containerStatuses') ?? []) as {
    state?: { waiting?: { reason?: string; message?: string } };
  }[];
  const { reason, message = '' } = status?.state?.waiting ?? {};
  return reason === undefined ? undefined : `${reason} ${message}`;
}
