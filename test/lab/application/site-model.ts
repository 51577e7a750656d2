/** A site of several workloads in virtual time. What a fault costs follows from their manifests, so patches act on it. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import { assert } from '#src/base/errors.ts';
import { mergePatches } from '#src/lab/manifests/patches.ts';
import { groupIntoWorkloads } from '#src/lab/manifests/workloads.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import { type ApplicationResult, explainedVerdictOf } from '#src/lab/application/text.ts';
import { playApplicationVariant } from '#src/lab/application/variant-run.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { readModelExperiment } from '#test/support/application-model.ts';
import { byHand } from '#test/support/hand-clock.ts';

const RUN_MS_MAX = 3_600_000;
/** How long a Service keeps a Pod that has stopped. */
const ENDPOINT_LAG_MS = 600;
const namespace = 'default';

export interface ModelWorkload {
  name: string;
  kind?: string;
  replicas?: number;
  container?: object;
  /** How many of its Pods get requests, beginning with the last. By default all. */
  serving?: number;
  /** How long a new Pod refuses requests. */
  startMs?: number;
  /** The packets a second that each Pod gets without any visitor. */
  chatter?: number;
  /** The requests a second that it can answer. The others wait, also after their visitors have given up. */
  capacity?: number;
  /** It exits when a request of its own has waited for a frozen Pod. */
  crashesAtFreeze?: boolean;
  /** During the first deletion of one of its Pods, other programs take the processors, and half of the requests time out. */
  isStarvedOnce?: boolean;
  /** A Pod that was replaced never gets ready. */
  cannotRejoin?: boolean;
  /** How long its Pods take to stop. */
  stopMs?: number;
  /** Its first freeze after the blackout meets no request, and every later one stops all its Pods. */
  isSparedOnce?: boolean;
}

const objectOf = ({ name, kind = 'Deployment', replicas = 1, container }: ModelWorkload) =>
  ({
    apiVersion: 'apps/v1',
    kind,
    metadata: { name, namespace },
    spec: {
      replicas,
      selector: { matchLabels: { app: name } },
      template: { metadata: { labels: { app: name } }, spec: { containers: [{ name, ...container }] } },
    },
  }) as KubeObject;

const podNamesOf = ({ metadata, spec }: Deployment): string[] =>
  Array.from({ length: spec!.replicas! }, (_, at) => `${metadata.name}-${at}`);

function workloadsOf(owners: Deployment[]) {
  const pods = owners.flatMap((owner) => {
    const { apiVersion, kind, metadata, spec } = owner;
    const ownerReferences = [{ apiVersion, kind, name: metadata.name, uid: metadata.name, controller: true }];
    return podNamesOf(owner).map(
      (name) => ({ metadata: { name, namespace, ownerReferences }, spec: spec!.template!.spec }) as Pod,
    );
  });
  const services = owners.map(
    ({ metadata: { name } }) =>
      ({ metadata: { name, namespace }, spec: { selector: { app: name }, ports: [{ port: 80 }] } }) as Service,
  );
  return groupIntoWorkloads({ owners, pods, services, budgets: [], autoscalers: [] });
}

/** Returns a function that adds a request to a workload's queue, and says how long it waits there. */
function createQueues(nowMs: () => number): (workload: ModelWorkload) => number {
  const busyUntilMs = new Map<string, number>();
  return ({ name, capacity = Infinity }) => {
    const beginMs = Math.max(nowMs(), busyUntilMs.get(name) ?? 0);
    busyUntilMs.set(name, beginMs + 1000 / capacity);
    return beginMs - nowMs();
  };
}

const podStateOf = (name: string, restarts = 0, cannotRejoin = false) => ({
  name,
  namespace,
  isReady: !cannotRejoin || restarts === 0,
  containerIds: [String(restarts)],
  restarts,
});

function siteTestbed(site: readonly ModelWorkload[], clock: ReturnType<typeof byHand>['clock']) {
  let patch: readonly KubeObject[] = [];
  const injected: string[] = [];
  let starvedUntilMs: number | undefined;
  const requests = new Map<string, number>();
  const restarts = new Map<string, number>();
  const waitMsAt = createQueues(() => clock.monotonicMs());
  /** The times in which a Pod fails its requests, or gets none. */
  const spans: { pod: string; state: 'failing' | 'away'; fromMs: number; toMs: number }[] = [];
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => clock.after(ms, resolve));
  const current = (one: ModelWorkload) =>
    mergePatches([objectOf(one), ...patch.filter(({ metadata }) => metadata?.name === one.name)])[0] as Deployment;
  const podsOf = (one: ModelWorkload): string[] => podNamesOf(current(one));
  const namesOf = (target: string): string[] =>
    site.flatMap((one) => podsOf(one).filter((pod) => ['', pod, one.name].includes(target.split('/')[1] ?? '')));
  const isIn = (pod: string, wanted: string, nowMs = clock.monotonicMs()): boolean =>
    spans.some((one) => one.pod === pod && one.state === wanted && one.fromMs <= nowMs && nowMs < one.toMs);

  function serve(one: ModelWorkload, turn: number): boolean {
    if (one.serving === 0) return true;
    const present = podsOf(one)
      .slice(-(one.serving ?? 9))
      .filter((pod) => !isIn(pod, 'away'));
    const pod = present[turn % present.length];
    if (pod !== undefined) requests.set(pod, (requests.get(pod) ?? 0) + 1);
    return pod !== undefined && !isIn(pod, 'failing');
  }

  function hit(kind: string, pod: string, forMs: number): void {
    const one = site.find((workload) => podsOf(workload).includes(pod))!;
    const { lifecycle, readinessProbe } = current(one).spec!.template!.spec!.containers[0]!;
    let fromMs = clock.monotonicMs();
    const then = (state: 'failing' | 'away', ms: number): void =>
      void spans.push({ pod, state, fromMs, toMs: (fromMs += ms) });
    if (kind === 'pause' && one.isSparedOnce && injected.at(-1)!.includes('pod/')) {
      const isFirst = injected.filter((line) => line.startsWith('pause pod/')).length === 1;
      for (const each of isFirst ? [] : podsOf(one))
        spans.push({ pod: each, state: 'failing', fromMs, toMs: fromMs + forMs });
    } else if (kind === 'pause') {
      then('failing', forMs);
      for (const fragile of site.filter(({ crashesAtFreeze }) => crashesAtFreeze).flatMap(podsOf))
        clock.after(forMs, () => hit('kill', fragile, 10_000 * 2 ** (restarts.get(fragile) ?? 0)));
    }
    if (kind === 'delete' && one.isStarvedOnce) starvedUntilMs ??= fromMs + 3000;
    if (kind === 'pause' || kind === 'slow-link') return;
    if (kind === 'kill' || lifecycle === undefined) then('failing', ENDPOINT_LAG_MS);
    if (kind !== 'rollout') then('away', Math.max(1000, forMs));
    if (readinessProbe === undefined) then('failing', one.startMs ?? 0);
    restarts.set(pod, (restarts.get(pod) ?? 0) + 1);
  }

  const testbed: ApplicationTestbed = {
    nowMs: () => clock.monotonicMs(),
    sleep,
    run: () => Promise.reject(new Error('this model has no commands')),
    stalls: () => [],
    notes: () => Promise.resolve([]),
    instrumentFailure: () => Promise.resolve(undefined),
    patch: (objects) => Promise.resolve(void (patch = objects)),
    async visit({ rate, timeoutMs }, take, signal) {
      for (let count = 0; !signal.aborted; count += 1) {
        await sleep(1000 / rate);
        const isOk = site.every((one) => waitMsAt(one) < timeoutMs && serve(one, count >> 1));
        const connection = count % 2 === 0 ? 'new' : 'kept';
        const summary = isOk ? 'status 200' : 'refused';
        const atMs = clock.monotonicMs();
        const isStarved = atMs < (starvedUntilMs ?? 0) && count % 4 < 2;
        const timeout = { latencyMs: timeoutMs, isOk: false, summary: 'no answer', wasStarved: true } as const;
        take({ client: 0, connection, atMs, latencyMs: 5, lateMs: 0, isOk, summary, ...(isStarved && timeout) });
      }
    },
    countPackets() {
      const countOf = ({ chatter = 0 }: ModelWorkload, pod: string): number =>
        (requests.get(pod) ?? 0) + (chatter * clock.monotonicMs()) / 1000;
      const counts = site.flatMap((one) =>
        podsOf(one).map((pod) => [`${namespace}/${pod}`, countOf(one, pod)] as const),
      );
      return Promise.resolve(Object.fromEntries(counts));
    },
    workloads: () => Promise.resolve(workloadsOf(site.map(current))),
    podsOf: (target) =>
      Promise.resolve(namesOf(target).map((name) => podStateOf(name, restarts.get(name), site[0]!.cannotRejoin))),
    inject(order) {
      const { kind, target, for: time = '1s' } = order as { kind: string; target: string; for?: string };
      if (kind === 'slow-disk') return Promise.reject(new Error('it has no claim'));
      injected.push(`${kind} ${target}`);
      for (const pod of namesOf(target)) hit(kind, pod, sumDurationMs(time));
      const pods = namesOf(target).map((name) => `${namespace}/${name}`);
      const effects = pods.map((pod) => ({ pod, acted: true, did: kind, notReached: [] }));
      const stopMs = kind === 'delete' ? site[0]!.stopMs : undefined;
      return Promise.resolve({ pods, ended: sleep(stopMs ?? sumDurationMs(time)).then(() => effects) });
    },
  };
  return { testbed, injected };
}

/** `more` has further lines of the experiment's file, and `patch` is in force from the start. */
export async function playSite(
  site: readonly ModelWorkload[],
  { more = '', patch = [] as KubeObject[], visitors = 'http://web/' } = {},
) {
  const experiment = readModelExperiment(`application: { install: x }\nvisitors: ${visitors}\n${more}`);
  const { clock, move } = byHand();
  const { testbed, injected } = siteTestbed(site, clock);
  await testbed.patch(patch);
  const state: { result?: ApplicationResult; patchText?: string } = {};
  const progress: string[] = [];
  const nothing = () => Promise.resolve([]);
  const setup: Parameters<typeof playApplicationVariant>[0] = {
    experiment,
    variant: { ...experiment.variants[0]!, patch },
    signal: new AbortController().signal,
    ports: { nowMs: () => testbed.nowMs(), warn: () => undefined, withTestbed: (_, work) => work(testbed, nothing) },
  };
  void playApplicationVariant(setup, {
    title: 'site',
    seed: 1,
    isDryRun: false,
    shrinkRuns: 0,
    evidence: { folder: '', saveFinding: () => Promise.resolve('') },
    savePatch: (text) => nothing().finally(() => (state.patchText = text)),
    progress: (line) => progress.push(line),
  }).then((result) => (state.result = result));
  for (; state.result === undefined; await nextTurn()) {
    assert(clock.monotonicMs() < RUN_MS_MAX, 'invariant: a run on the model ends');
    move(50);
  }
  const text = formatVerdict(explainedVerdictOf(experiment, state.result)).join('\n');
  return { ...state.result, text, injected, progress: progress.join('\n'), patchText: state.patchText };
}
