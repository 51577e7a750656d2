/** The cluster of one run of an application experiment: that of `kontiki run --pods real --faults`, with a client. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { Fault } from '#src/base/fault.ts';
import { faultTargetNodeOf, podListOptionsOf } from '#src/base/pod-faults.ts';
import {
  type ApplicationExperiment,
  type ApplicationVariant,
  targetedNodesOf,
} from '#src/lab/application/experiment.ts';
import { APPLICATION_START_MS } from '#src/lab/application/run.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import { injectFault } from '../../run/inject-fault.cjs';
import { launchCluster, type LaunchedCluster } from '../../run/launch.cjs';
import { LabApiConnection } from '../real-controller/api-connection.ts';
import { ClientShell, shellInPod, shellOnMachine } from './client-shell.ts';
import { ClusterNotes } from './cluster-notes.ts';

const LAUNCHER = fileURLToPath(new URL('../../../kontiki.js', import.meta.url));
const CLIENT_POD = 'kontiki-client';
const CLIENT_PATH = `/api/v1/namespaces/default/pods/${CLIENT_POD}`;
const HOPELESS_REASONS = ['ImagePullBackOff', 'InvalidImageName', 'CrashLoopBackOff'];
const INSTALL_MS = 900_000;

interface Setup {
  experiment: ApplicationExperiment;
  variant: ApplicationVariant;
  /** The folder of the experiment's file, in which commands on this machine run. */
  directory: string;
  signal: AbortSignal;
}

/** Starts a cluster, installs the application, runs `work`, and removes it all. Faults: TEST_CLUSTER_*, LAB_*. */
export async function withApplicationTestbed<T>(
  setup: Setup,
  work: (testbed: ApplicationTestbed) => Promise<T>,
): Promise<T> {
  const { experiment, variant, directory, signal } = setup;
  const { client, install, nodes } = experiment;
  const apply = [...variant.manifests, ...(client.image === undefined ? [] : [clientPodOf(experiment)])];
  const cluster = await launchCluster(LAUNCHER, { pods: 'real', faults: true, nodes, apply });
  const api = new LabApiConnection(Number(new URL(cluster.server).port), {
    authorityPem: cluster.tls.ca,
    certificatePem: cluster.tls.cert,
    privateKeyPem: cluster.tls.key,
  });
  const over = new AbortController();
  const onMachine = shellOnMachine({ cwd: directory, env: cluster.env });
  const open = client.image === undefined ? onMachine : shellInPod(cluster, CLIENT_PATH);
  const shells = {
    write: new ClientShell(open),
    read: new ClientShell(open),
    probe: new ClientShell(open),
    check: new ClientShell(open),
  };
  const installer = new ClientShell(onMachine);
  signal.addEventListener('abort', () => installer.close(), { signal: over.signal });
  try {
    const notes = new ClusterNotes(api, over.signal);
    if (install !== undefined && !signal.aborted) {
      const { isOk, summary } = await installer.run(install, { variables: variant.values, timeoutMs: INSTALL_MS });
      if (!isOk) throw new Fault('LAB_INSTALL', `'install' failed: ${summary}`, 'never');
    }
    if (client.image !== undefined) await waitForClientPod(api, signal);
    return await work({
      nowMs: Date.now,
      sleep: (ms) => sleep(ms),
      run: (command, { n, timeoutMs }) =>
        shells[command].run(client[command] ?? ':', {
          variables: { ...variant.values, ...(n !== undefined && { N: String(n) }) },
          timeoutMs,
        }),
      podsOf: (target, namespace) => listTargetPods(api, target, namespace),
      inject: (fault) => injectOutsideClient(cluster, { fault, signal }),
      notes: (logsSinceMs) => notes.list(logsSinceMs),
    });
  } finally {
    over.abort();
    for (const shell of [installer, ...Object.values(shells)]) shell.close();
    api.close();
    await cluster.stop();
  }
}

function clientPodOf({ client, faults }: ApplicationExperiment): object {
  const values = targetedNodesOf(faults);
  const elsewhere = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'NotIn', values }] };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: CLIENT_POD },
    spec: {
      terminationGracePeriodSeconds: 0,
      containers: [
        {
          name: 'client',
          image: client.image,
          imagePullPolicy: 'IfNotPresent',
          command: ['sh', '-c', 'while sleep 3600; do :; done'],
        },
      ],
      ...(values.length > 0 && {
        affinity: {
          nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [elsewhere] } },
        },
      }),
    },
  };
}

async function waitForClientPod(api: LabApiConnection, signal: AbortSignal): Promise<void> {
  for (const endMs = performance.now() + APPLICATION_START_MS; !signal.aborted; await sleep(250)) {
    const pod = await api.require<Pod>('GET', CLIENT_PATH);
    if (isPodReady(pod)) return;
    const { reason = 'Pending', message = '' } = pod.status?.containerStatuses?.[0]?.state?.waiting ?? {};
    if (HOPELESS_REASONS.includes(reason) || performance.now() > endMs)
      throw new Fault(
        'LAB_CLIENT',
        `the client's Pod does not start; its image must exist and have sh: ${reason} ${message}`.trim(),
        'never',
      );
  }
}

async function listTargetPods(
  api: LabApiConnection,
  target: string,
  namespace: string,
): ReturnType<ApplicationTestbed['podsOf']> {
  const query = new URLSearchParams(podListOptionsOf(target));
  const path = `/api/v1${faultTargetNodeOf(target) === undefined ? `/namespaces/${namespace}` : ''}/pods?${query.toString()}`;
  const { items } = await api.require<{ items: Pod[] }>('GET', path);
  return items
    .filter((pod) => !isPodTerminal(pod))
    .map((pod) => ({
      name: pod.metadata.name ?? '',
      namespace: pod.metadata.namespace ?? '',
      isReady: isPodReady(pod),
    }));
}

/** An interrupted run does not wait for the end of a long fault. */
async function injectOutsideClient(
  cluster: LaunchedCluster,
  { fault, signal }: { fault: object; signal: AbortSignal },
): ReturnType<ApplicationTestbed['inject']> {
  const { pods, ended } = await injectFault(cluster, fault);
  if (pods.includes(`default/${CLIENT_POD}`))
    throw new Fault('LAB_CLIENT', "a fault has hit the client's own Pod; narrow its target", 'never');
  const interrupted = Promise.withResolvers<never>();
  const interrupt = (): void => interrupted.reject(new Fault('LAB_INTERRUPTED', 'the run was interrupted', 'never'));
  signal.addEventListener('abort', interrupt);
  return {
    pods,
    ended: Promise.race([ended, interrupted.promise]).finally(() => signal.removeEventListener('abort', interrupt)),
  };
}
