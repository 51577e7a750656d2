/** The other half of the catalogue of mistakes: what an ordinary month does to the recorded healthy example. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice } from '#src/api/objects/service.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { diagnoseAllObjects } from '#src/health/why/survey.ts';
import { explainWhyWaiting } from '#src/health/why/why.ts';
import { sourcesOfRecording } from '#test/support/recorded-cluster.ts';
import { HEALTHY, readRecordings } from '../mistakes/verdicts.ts';

const recorded = readRecordings()[HEALTHY]!;

/** A copy of the example an hour after it was recorded, and the changes that can happen to its Deployment `web`. */
function example() {
  const cluster = { ...structuredClone(recorded), nowMs: recorded.nowMs + 3_600_000, routes: [] };
  const all = <T>(resource: string): T[] => (cluster.objects[resource] ??= []) as T[];
  const web = <T extends KubeObject>(resource: string): T =>
    all<T>(resource).find(({ metadata }) => metadata?.name?.startsWith('web'))!;
  const ago = (seconds: number): string => new Date(cluster.nowMs - seconds * 1000).toISOString();
  const pod = web<Pod>('pods');
  const withdraw = (): void => void (web<EndpointSlice>('endpointslices').endpoints = []);
  return {
    cluster,
    all,
    web,
    ago,
    leavePod(seconds: number, status: Pod['status']): void {
      const metadata = { ...pod.metadata, name: 'web-old', uid: 'old', creationTimestamp: ago(seconds) };
      all<Pod>('pods').push({ ...pod, metadata, status: { phase: 'Failed', ...status } });
    },
    scaleToZero(): void {
      for (const one of [web<Deployment>('deployments'), web<Deployment>('replicasets')])
        Object.assign(one, { spec: { ...one.spec, replicas: 0 }, status: { observedGeneration: 99 } });
      all<Pod>('pods').splice(all<Pod>('pods').indexOf(pod), 1);
      withdraw();
    },
    /** The only Pod has been starting for this long, with a startup probe that allows 300 s. */
    start(seconds: number, lastState = {}): void {
      const container = pod.spec!.containers[0]!;
      container.startupProbe = { httpGet: { port: 8000 }, periodSeconds: 5, failureThreshold: 60 };
      const state = { running: { startedAt: ago(seconds) } };
      Object.assign(pod.status!.containerStatuses![0]!, { ready: false, started: false, state, lastState });
      pod.status!.conditions = [{ type: 'Ready', status: 'False', lastTransitionTime: ago(seconds) }];
      withdraw();
    },
    event(reason: string, message: string): void {
      const { namespace, uid } = pod.metadata;
      all('events').push({ metadata: { namespace }, involvedObject: { uid }, reason, message, lastTimestamp: ago(45) });
    },
    diagnose: async (): Promise<string[]> =>
      (await diagnoseAllObjects(sourcesOfRecording(cluster), cluster)).map(
        ({ severity, kind, name, state }) => `${severity} ${kind}/${name} ${state}`,
      ),
  };
}

const SHUTDOWN = { reason: 'Terminated', message: 'Pod was terminated in response to imminent node shutdown.' };
const ACCEPT = { 'kontiki/accept': 'Suspended, NoPods' };

const MONTH: [string, (site: ReturnType<typeof example>) => void, string[]][] = [
  ['a reboot a minute ago', (site) => site.leavePod(60, SHUTDOWN), []],
  ['a Pod that a node refused while it shut down', (site) => site.leavePod(60, { reason: 'NodeShutdown' }), []],
  [
    'a drain or a preemption',
    (site) => site.leavePod(60, { conditions: [{ type: 'DisruptionTarget', status: 'True' }] }),
    [],
  ],
  ['a Pod that a node refused last week', (site) => site.leavePod(604_800, { reason: 'OutOfcpu' }), []],
  [
    'a node that refuses new Pods now',
    (site) => site.leavePod(5, { reason: 'OutOfcpu' }),
    ['bad Deployment/web OutOfcpu'],
  ],
  ['a start of 10 s', (site) => site.start(10), ['wait Ingress/site NoReadyPod']],
  ['a start of 280 of 300 s', (site) => site.start(280), ['wait Ingress/site NoReadyPod']],
  ['a start of 310 of 300 s', (site) => site.start(310), ['bad Deployment/web NotReady']],
  [
    'a second start, after the startup probe has ended the first',
    (site) => {
      site.start(40, { terminated: { exitCode: 137, startedAt: site.ago(345), finishedAt: site.ago(44) } });
      site.event('Unhealthy', 'Startup probe failed: connection refused');
      site.event('Killing', 'Container web failed startup probe, will be restarted');
    },
    ['bad Deployment/web CrashLoopBackOff'],
  ],
  ['scaling a site to zero', (site) => site.scaleToZero(), ['bad Service/web NoPods']],
  [
    'scaling to zero after a reboot, with the annotation on the Deployment',
    (site) => {
      site.leavePod(60, SHUTDOWN);
      site.scaleToZero();
      site.web<Deployment>('deployments').metadata.annotations = ACCEPT;
    },
    [],
  ],
  [
    'scaling to zero, with the annotation on the Namespace',
    (site) => {
      site.scaleToZero();
      site.cluster.objects['namespaces'] = [{ metadata: { name: site.cluster.namespace, annotations: ACCEPT } }];
    },
    [],
  ],
  [
    'a failure of another kind than the annotation accepts',
    (site) => {
      site.start(310);
      site.web<Deployment>('deployments').metadata.annotations = ACCEPT;
    },
    ['bad Deployment/web NotReady'],
  ],
];

for (const [title, change, expected] of MONTH)
  test(`the example after ${title}: ${expected.join() || 'nothing'}`, async (t) => {
    const site = example();
    change(site);
    t.deepEqual(await site.diagnose(), expected);
  });

test('the command that `why` suggests for an intended state accepts it', async (t) => {
  const site = example();
  const { namespace } = site.cluster;
  const why = async (): Promise<string> =>
    formatWhyCommandOutput(
      await explainWhyWaiting(sourcesOfRecording(site.cluster), { type: 'ingress', namespace, name: 'site' }),
    );
  site.scaleToZero();
  t.true((await why()).includes(`kubectl annotate service/web -n ${namespace} kontiki/accept=NoPods`));
  site.web<Deployment>('services').metadata.annotations = { 'kontiki/accept': 'NoPods' };
  t.regex(await why(), /accepted: NoPods/);
  t.notRegex(await why(), /PROBLEM|WARNING/);
});

test('exit code 139 is called a segmentation fault, and the advice is not to read an empty log', async (t) => {
  const site = example();
  site.start(1, { terminated: { exitCode: 139 } });
  site.web<Pod>('pods').status!.containerStatuses![0]!.state = { waiting: { reason: 'CrashLoopBackOff' } };
  const [found] = await diagnoseAllObjects(sourcesOfRecording(site.cluster), site.cluster);
  t.regex(found?.reason ?? '', /segmentation fault/);
  t.notRegex(found?.remedy ?? '', /kubectl logs/);
});
