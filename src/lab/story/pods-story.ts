/**
 * Turns the field `pods` of a measurement into a scripted story: one Deployment, its rollouts, and starts of further
 * Pods. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ExperimentWorld, RunMeasures } from '#src/lab/measurement/experiment.ts';
import { absentFor } from '#src/lab/measurement/phases.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import type { StoryPlan, StoryProgress } from './measured-story.ts';

const NAME = 'web';
/** The pause before a start, in which the Pods of the start before it are removed. */
const REST_MS = 300;
/** A start is that pause, a change up, and a change down. */
const STEPS_OF_START = 3;
/** A Deployment's default `maxSurge` and `maxUnavailable`. */
const ROLLOUT_SHARE = 0.25;
const SETUP_MS = 120_000;
export const PODS_DO_NOT_RUN = "the Pods do not run; a simulated node has 8 cores for 'pods.replicas' times 'pods.cpu'";

export interface PodRange {
  fewest: number;
  most: number;
}

type Pods = ExperimentWorld['pods'];

/** `label` must differ between the runs on one cluster. */
export function storyOfPods(pods: Pods, own: { label: string; schedulerName?: string | undefined }): StoryPlan {
  const { replicas, rollouts = 0, starts = 0, burst = 1 } = pods;
  const patch = (spec: object): StoryStep => ({
    do: 'patch',
    target: `Deployment/${NAME}`,
    patch: JSON.stringify({ spec }),
  });
  const start: StoryStep[] = [{ do: 'sleep', ms: REST_MS }, patch({ replicas: replicas + burst }), patch({ replicas })];
  const steps = [
    ...Array.from({ length: rollouts }, (_, at) =>
      patch({ template: { metadata: { annotations: { rollout: `${own.label}-${at + 1}` } } } }),
    ),
    ...Array.from({ length: starts }, () => start).flat(),
  ];
  return {
    setup: manifestsOf(pods, own.schedulerName),
    steps,
    kinds: ['Deployment', 'ReplicaSet', 'Pod'],
    setupLimit: {
      ms: SETUP_MS,
      why: `${PODS_DO_NOT_RUN}, and a thin link may need longer than ${SETUP_MS / 1000} s for them`,
    },
    // The first rollout and the first start are made in any case.
    isOptional: (at) => (at < rollouts ? at > 0 : at >= rollouts + STEPS_OF_START && steps[at]!.do === 'sleep'),
    nextRequired: (at) => (at < rollouts ? rollouts : steps.length),
    measure: (progress) => measurePods(pods, progress),
  };
}

/** Returns how many Pods the Deployment may have during a step of its story. */
export function allowedPodsOf({ replicas, rollouts = 0, burst = 1 }: Pods, step: number | undefined): PodRange {
  if (step !== undefined && step < rollouts)
    return {
      fewest: replicas - Math.floor(ROLLOUT_SHARE * replicas),
      most: replicas + Math.ceil(ROLLOUT_SHARE * replicas),
    };
  const isStarting = step !== undefined && (step - rollouts) % STEPS_OF_START > 0;
  return { fewest: replicas, most: replicas + (isStarting ? burst : 0) };
}

function measurePods({ rollouts = 0, starts = 0, burst }: Pods, { times, nextStep }: StoryProgress): RunMeasures {
  const started = times.filter(({ at }) => at >= rollouts && (at - rollouts) % STEPS_OF_START === 1);
  const burstMs = started.map(({ ms }) => ms);
  const open = nextStep === undefined ? undefined : nextStep < rollouts ? 'rolloutMs' : 'podStartMs burstMs';
  return {
    values: {
      ...(rollouts > 0 && { unfinishedRollouts: Number(open === 'rolloutMs') }),
      ...(starts > 0 && { unfinishedStarts: Number(open !== undefined) }),
    },
    samples: {
      ...(rollouts > 0 && { rolloutMs: times.filter(({ at }) => at < rollouts).map(({ ms }) => ms) }),
      // A Deployment's status tells of a burst's Pods only in batches, so each of them is timed by its own.
      ...(starts > 0 && {
        podStartMs: burst === undefined ? burstMs : started.flatMap(({ podReadyMs }) => podReadyMs),
      }),
      ...(burst !== undefined && { burstMs }),
    },
    ...(open && { absent: absentFor(open, 'the Deployment had not all its Pods (a simulated node has 8 cores)') }),
  };
}

function manifestsOf({ replicas, cpu, quota, waterfall }: Pods, schedulerName: string | undefined): KubeObject[] {
  const labels = { app: NAME };
  const containers = [{ name: NAME, image: 'kontiki/demo', resources: { requests: { cpu: `${cpu}m` } } }];
  const template = {
    metadata: { labels },
    spec: { containers, ...(schedulerName !== undefined && { schedulerName }) },
  };
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: NAME },
    spec: { selector: labels, ports: [{ port: 80 }] },
  };
  const limit = {
    apiVersion: 'v1',
    kind: 'ResourceQuota',
    metadata: { name: 'pods' },
    spec: { hard: { pods: String(quota) } },
  };
  const deployment = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: NAME },
    spec: { replicas, selector: { matchLabels: labels }, template },
  };
  return [...(waterfall ? [service] : []), ...(quota === undefined ? [] : [limit]), deployment];
}
