/** The cluster of one run of an application experiment: that of `kontiki run --pods real --faults`, with a client. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { type FaultTargetLister, listFaultTargetPods } from '#src/api/fault-target-pods.ts';
import { needsClientNode } from '#src/lab/application/client-placement.ts';
import {
  type ApplicationExperiment,
  type ApplicationVariant,
  hasClientPod,
  injectsFaults,
} from '#src/lab/application/experiment.ts';
import { RunControl, runEndError } from '#src/lab/application/run-control.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import { explainMissingKubectl } from '#src/local/kubectl.ts';
import { injectFault } from '#src/local/inject-fault.cjs';
import { launchCluster, type LaunchedCluster } from '#src/local/launch.cjs';
import { requireEngineForImages } from '../missing-engine.ts';
import { LabApiConnection } from '../api-connection.ts';
import { CLIENT_POD_PATH, startClientPod, startVisitorPods } from './client-pods.ts';
import { ClientShell, type OpenShell, shellInPod, shellOnMachine } from './client-shell.ts';
import { ClusterNotes, testbedNowMs } from './cluster-notes.ts';
import { InstrumentHealth } from './instrument.ts';
import { applyPatch, listWorkloads } from './installed-objects.ts';
import { waitForEntrance } from './site-entrance.ts';
import { pingOfShell, StallMeter } from './stall-meter.ts';
import { createRunQueueReader, STARVATION_SAMPLE_MS, StarvationMeter } from './starvation-meter.ts';
import { runLoadGenerators } from './visitor-process.ts';

const LAUNCHER = fileURLToPath(new URL('../../../kontiki.js', import.meta.url));
const INSTALL_MS = 900_000;
const INSTALL_OUTPUT_LINES = 10;
/** The codes with which a cluster refuses the user's manifests. */
const MANIFEST_CODES = ['TEST_CLUSTER_MANIFEST', 'TEST_CLUSTER_OPTION'];
/** How often the progress says that the installation is still running. */
const INSTALL_SHOWN_MS = 20_000;

export interface ApplicationSetup {
  experiment: ApplicationExperiment;
  variant: ApplicationVariant;
  /** The folder of the experiment's file, in which commands on this machine run. */
  directory: string;
  signal: AbortSignal;
  /** Called with what the setup is doing. */
  onWait?: (line: string) => void;
  /** Starts the cluster. The default is one of real processes. */
  launch?: (options: { nodes: number; apply: unknown[]; clientNode?: true }) => Promise<ApplicationCluster>;
}

export interface ApplicationCluster {
  cluster: LaunchedCluster;
  api: LabApiConnection;
  shellIn: (podPath: string, container?: string) => OpenShell;
  /** Set if the Pods do not have the programs of their images. It says why. */
  withoutImages?: string | undefined;
}

/**
 * Starts a cluster, installs the application, runs `work`, and removes it all.
 * @throws TEST_CLUSTER_*, and those of RUN_END_CODES.
 */
export async function withApplicationTestbed<T>(
  setup: ApplicationSetup,
  work: (testbed: ApplicationTestbed, parts: ApplicationCluster) => Promise<T>,
): Promise<T> {
  const { experiment, variant, directory, signal, launch = launchRealCluster } = setup;
  const { client } = experiment;
  const parts = await launch({
    nodes: experiment.nodes,
    apply: variant.manifests,
    ...(needsClientNode(experiment.faults) && { clientNode: true }),
  });
  const { cluster, api, shellIn, withoutImages } = parts;
  if (withoutImages !== undefined) setup.onWait?.(withoutImages);
  const over = new AbortController();
  const health = new InstrumentHealth(cluster, api);
  const onMachine = shellOnMachine({ cwd: directory, env: cluster.env });
  const open = client.image === undefined ? onMachine : shellIn(CLIENT_POD_PATH, 'client');
  const control = new RunControl({ nowMs: testbedNowMs, sleep: (ms) => sleep(ms) }, setup.onWait ?? (() => undefined));
  const installer = new ClientShell(onMachine);
  const shells = new Map([['install', installer]]);
  const interrupt = (): void => {
    installer.close();
    control.stop(runEndError('nobody', 'the run was interrupted'));
  };
  signal.addEventListener('abort', interrupt, { signal: over.signal });
  try {
    const notes = new ClusterNotes(api, over.signal);
    // The first answer tells which node processes there are.
    await health.failure();
    await prepareApplication(setup, { installer, api, control }).catch(async (error: unknown) => {
      const failure = await health.failure();
      throw failure === undefined ? error : runEndError('instrument', failure);
    });
    const stalls = new StallMeter();
    const inPod = shellIn(CLIENT_POD_PATH, client.image === undefined ? 'visitors' : 'client');
    if (injectsFaults(experiment))
      void stalls.measure(
        hasClientPod(experiment) ? pingOfShell(inPod, over.signal) : () => api.send('GET', '/version'),
        over.signal,
      );
    let lastNumber = 0;
    let visitorPods: Promise<string[]> | undefined;
    const testbed: ApplicationTestbed = {
      nowMs: testbedNowMs,
      sleep: (ms) => sleep(ms),
      stalls: stalls.list,
      workloads: () => listWorkloads(api),
      patch: (objects) => applyPatch(api, objects, control),
      countPackets: async () =>
        (await api.require<{ packets: Record<string, number> }>('GET', '/cluster/v1/faults/traffic')).packets,
      async visit(spec, take, stop) {
        const until = AbortSignal.any([stop, over.signal]);
        const entrance = await waitForEntrance(api, spec.url, until);
        if (entrance.heedsAddresses) visitorPods ??= startVisitorPods({ api, experiment, control, signal: until });
        const opens = [CLIENT_POD_PATH, ...((await visitorPods) ?? [])].map((path) => shellIn(path, 'visitors'));
        const meter = new StarvationMeter();
        const readRunQueue = createRunQueueReader();
        const timer = setInterval(() => meter.sample(testbedNowMs(), readRunQueue()), STARVATION_SAMPLE_MS);
        await runLoadGenerators(
          opens,
          { ...spec, ...entrance },
          { take: (visit) => take(meter.wasStarvedIn(visit) ? { ...visit, wasStarved: true } : visit), signal: until },
        ).finally(() => clearInterval(timer));
      },
      run(command, { n, timeoutMs, client: number = 0 }) {
        // A run that has been stopped may still be on its way to a command, which must not open a shell that nobody closes.
        if (over.signal.aborted) return Promise.resolve({ isOk: false, stdout: '', summary: 'the run has ended' });
        const key = `${command} ${number}`;
        if (!shells.has(key)) shells.set(key, new ClientShell(open, stalls.list));
        lastNumber = Math.max(lastNumber, n ?? 0);
        const variables = {
          CLIENT: String(number),
          LAST_N: String(lastNumber),
          ...variant.values,
          ...(n !== undefined && { N: String(n) }),
        };
        return shells.get(key)!.run(client[command] ?? ':', { variables, timeoutMs });
      },
      podsOf: (target, namespace) => listTargetPods(api, target, namespace),
      inject: (fault) =>
        injectFault(
          { ...cluster, env: { ...cluster.env, ...variant.values }, cwd: directory, signal: over.signal },
          fault,
        ),
      notes: (logsSinceMs) => notes.list(logsSinceMs),
      explainMissingProgram: (stderr) => (client.image === undefined ? explainMissingKubectl(stderr) : withoutImages),
      instrumentFailure: () => health.failure(),
    };
    return await work(testbed, parts);
  } finally {
    over.abort();
    for (const shell of shells.values()) shell.close();
    api.close();
    await cluster.stop();
  }
}

async function launchRealCluster(options: { nodes: number; apply: unknown[] }): Promise<ApplicationCluster> {
  const withoutImages = await requireEngineForImages(options.apply);
  const cluster = await launchCluster(LAUNCHER, { pods: 'real', faults: true, ...options }).catch((error: unknown) => {
    const { code = '', message } = error as NodeJS.ErrnoException;
    throw MANIFEST_CODES.includes(code) ? runEndError('experiment', message) : error;
  });
  const api = new LabApiConnection(Number(new URL(cluster.server).port), {
    authorityPem: cluster.tls.ca,
    certificatePem: cluster.tls.cert,
    privateKeyPem: cluster.tls.key,
  });
  return { cluster, api, withoutImages, shellIn: (podPath, container) => shellInPod(cluster, podPath, container) };
}

async function prepareApplication(
  setup: ApplicationSetup,
  { installer, api, control }: { installer: ClientShell; api: LabApiConnection; control: RunControl },
): Promise<void> {
  const { experiment, variant, signal, onWait = () => undefined } = setup;
  const { install } = experiment;
  if (install !== undefined && !signal.aborted) {
    onWait("running 'install'");
    const beganMs = performance.now();
    const shown = setInterval(
      () =>
        onWait(`waiting for 'install' (${Math.round((performance.now() - beganMs) / 1000)} s of ${INSTALL_MS / 1000})`),
      INSTALL_SHOWN_MS,
    );
    const result = await installer
      .run(install, { variables: variant.values, timeoutMs: INSTALL_MS })
      .finally(() => clearInterval(shown));
    if (result.exitCode === undefined) throw runEndError('nobody', `'install' did not finish: ${result.summary}`);
    if (!result.isOk) {
      const missing = explainMissingKubectl(result.stderr);
      if (missing !== undefined) throw runEndError('nobody', `'install' cannot run: ${missing}`);
      const output = `${result.stdout}\n${result.stderr}`.split('\n').filter((line) => line.trim() !== '');
      const lines = output.slice(-INSTALL_OUTPUT_LINES).map((line) => `\n    ${line}`);
      throw runEndError('experiment', `'install' failed with exit code ${result.exitCode}${lines.join('')}`);
    }
  }
  if (variant.patch.length > 0) await applyPatch(api, variant.patch, control);
  // Only now, because the installation may build the client's image.
  if (hasClientPod(experiment)) await startClientPod({ api, experiment, control, signal });
}

async function listTargetPods(
  api: LabApiConnection,
  target: string,
  namespace: string,
): ReturnType<ApplicationTestbed['podsOf']> {
  const list: FaultTargetLister = (plural, { namespace: within, ...selectors }) => {
    const place = `${plural === 'pods' ? '/api/v1' : '/apis/apps/v1'}${within === undefined ? '' : `/namespaces/${within}`}`;
    // From the node's own copy, since a fault may have ended the quorum.
    return api.require(
      'GET',
      `${place}/${plural}?${new URLSearchParams({ ...selectors, resourceVersion: '0' }).toString()}`,
    );
  };
  const items = await listFaultTargetPods(list, { target, namespace });
  return items
    .filter((pod) => !isPodTerminal(pod))
    .map((pod) => {
      const containers = [...(pod.status?.initContainerStatuses ?? []), ...(pod.status?.containerStatuses ?? [])];
      const { generateName: prefix, creationTimestamp, ownerReferences = [] } = pod.metadata;
      const isNumbered = ownerReferences.some(({ kind }) => kind === 'StatefulSet');
      return {
        ...(prefix && !isNumbered && { generated: { prefix, at: creationTimestamp ?? '' } }),
        name: pod.metadata.name ?? '',
        namespace: pod.metadata.namespace ?? '',
        node: pod.spec?.nodeName,
        isReady: isPodReady(pod),
        waiting: containers.map(({ state }) => state?.waiting?.reason).find((reason) => reason !== undefined),
        containerIds: containers.flatMap(({ containerID }) => containerID || []),
        restarts: containers.reduce((sum, { restartCount }) => sum + restartCount, 0),
      };
    });
}
