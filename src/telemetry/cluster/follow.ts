/**
 * Keeps a server's telemetry process up to date with the cluster, from the start of the process and across leader
 * changes. An agent requests the information that it needs from a server.
 * Read next: watch.ts.
 */
import type { ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { TelemetryRequester } from '../between-nodes.ts';
import type { TelemetryClusterFeed } from '../telemetry.ts';
import { validateMetricsSettings } from '../settings-object.ts';
import type { DroppedScrapeTarget } from './found-targets.ts';
import { createConfigErrorReporter } from './config-events.ts';
import { createTelemetryClusterReader, type TelemetryClusterReader, type NodeTelemetryView } from './reader.ts';
import { createTelemetryClusterWatch } from './watch.ts';
import { readLogSettingsWithSecrets } from '../settings.ts';
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Informer } from '#src/client/informer.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { KubeStateObjectChange } from '#src/telemetry/kube-state/kube-state.ts';
import { LEGACY_INGRESS_CLASS_ANNOTATION } from '#src/telemetry/kube-state/services.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const WRONG_SETTINGS: ExpiringProblemKind = {
  part: 'telemetry-settings',
  effect: 'The telemetry settings have no effect.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
  expiresMs: 30_000,
};

const ASK_MS_MAX = 5000;

export interface TelemetryClusterFollower extends TelemetryClusterFeed {
  answerAgent: AnswerAgent;
}

export function followClusterForTelemetry(options: {
  cache: ServerCache;
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  nodeName: string;
  /** Called with the term while this node leads, and with undefined when it no longer does. */
  onLeadership: (handle: (term: number | undefined) => void) => () => void;
  /** Parses the settings from YAML. @throws ApiError. */
  readSettings: (text: string) => unknown;
  ask: TelemetryRequester;
}): TelemetryClusterFollower {
  const { ask, client, clock, log, onLeadership, readSettings } = options;
  const events = createEventRecorder({ ...options, component: 'telemetry' });
  const mistaken = createConfigErrorReporter({ events, clock });
  let leads = false;
  let warned = '';
  const mirror = createMirror({ ...options, send: (state, how) => ask('metrics.state', state, how) });
  const reader = createTelemetryClusterReader({
    cache: options.cache,
    client,
    parse: readSettings,
    readSettings: (text) => validateMetricsSettings(readSettings(text) ?? {}),
    wrong(object, error) {
      const message = errorMessageOf(error);
      if (leads) mistaken(object, 'InvalidSettings', message);
      if (message !== warned) log.warn('ignoring invalid telemetry settings', { error: message });
      log.problems.failed(WRONG_SETTINGS, message);
      warned = message;
    },
    wrongMonitor(monitor, { pool, why, mistake }) {
      // Every server detects an invalid endpoint, so only the leader reports it. Other errors are detected only on a
      // node that has a target.
      if (!leads && mistake === 'endpoint') return;
      const [, , , endpoint] = pool.split('/');
      const isPart = endpoint !== undefined && mistake !== 'twice';
      const message = isPart ? `endpoint ${endpoint} is not scraped: ${why}` : why;
      mistaken(monitor, mistake === 'twice' ? 'CountedTwice' : 'InvalidConfiguration', message);
    },
    unanswered: async () => (await ask('metrics.unanswered', null, { timeoutMs: ASK_MS_MAX })) as DroppedScrapeTarget[],
  });
  const watch = createTelemetryClusterWatch({
    ...options,
    reader,
    mistaken,
    send: (view, how) => ask('metrics.use', view, how),
  });
  let unsubscribe: (() => void) | undefined;
  return {
    answerAgent: createAgentAnswers({ reader, client, parse: readSettings }),
    start() {
      mirror.start();
      reader.start();
      watch.start();
      unsubscribe = onLeadership((term) => {
        leads = term !== undefined;
        watch.lead(leads);
        mirror.lead(leads);
      });
    },
    stop() {
      unsubscribe?.();
      mirror.stop();
      watch.stop();
      reader.stop();
      events.stop();
    },
    again() {
      watch.again();
      mirror.lead(leads);
    },
  };
}

/**
 * Handles a request from the named agent.
 * @throws TELEMETRY_QUESTION; ApiError if an object is temporarily unreadable.
 */
type AnswerAgent = (agent: string, question: string) => Promise<unknown>;

/**
 * Gives agents the cluster information that their telemetry needs but that a node may not read through the API: the
 * targets among the agent's own Pods with their credentials, and the destinations of metrics and logs.
 * Never: anything about Pods of other nodes, alerts and their receivers, Secrets that the settings do not name.
 */
function createAgentAnswers(options: {
  reader: Pick<TelemetryClusterReader, 'viewOf'>;
  client: Client;
  /** Parses YAML. @throws ApiError. */
  parse: (text: string) => unknown;
}): AnswerAgent {
  const { reader, client, parse } = options;

  async function view(agent: string): Promise<NodeTelemetryView> {
    // With `beyond` false, the view has no HTTP or DNS discoveries.
    const { targets, dropped, settings } = await reader.viewOf(agent, { beyond: false, isAgent: true });
    if (settings === undefined) return { targets, dropped };
    const { externalLabels, remoteWrite } = settings;
    return {
      targets,
      dropped,
      settings: { ...(externalLabels && { externalLabels }), ...(remoteWrite && { remoteWrite }) },
    };
  }

  return async (agent, question) => {
    if (question === 'metrics.view') return await view(agent);
    if (question === 'logs.settings') return await readLogSettingsWithSecrets(client, parse);
    throw new KontikiError('TELEMETRY_QUESTION', `servers do not answer agents the question '${question}'`, 'never');
  };
}

/** The kinds that are sent to the telemetry process. Every node already caches all of them, except ResourceQuotas. */
const MIRRORED: readonly ResourceRef[] = [
  resources.PODS,
  resources.NODES,
  resources.NAMESPACES,
  resources.DEPLOYMENTS,
  resources.REPLICA_SETS,
  resources.STATEFUL_SETS,
  resources.DAEMON_SETS,
  resources.JOBS,
  resources.CRON_JOBS,
  resources.AUTOSCALERS,
  resources.DISRUPTION_BUDGETS,
  resources.VOLUME_CLAIMS,
  resources.PERSISTENT_VOLUMES,
  resources.STORAGE_CLASSES,
  resources.SERVICES,
  resources.INGRESSES,
  resources.NETWORK_POLICIES,
  { group: '', version: 'v1', resource: 'resourcequotas' },
];
/** The kinds whose content is confidential, so that the telemetry process is sent only their metadata. */
const NAMED: readonly ResourceRef[] = [resources.CONFIG_MAPS, resources.SECRETS];
/** How long changes are batched before they are sent. */
const GATHER_MS = 1000;
/**
 * The longer wait while more objects change than fit into one message. Series are sampled less often than this, and in
 * a rollout most states of a Pod are over by then, so that they never have to be turned into series.
 */
const BUSY_GATHER_MS = 5000;
/** In such times all objects are sent again at most this often, because a rollout may cross the series limit many times. */
const BUSY_RESEND_MS = 60_000;
/** The maximum number of changes in one message. The telemetry process handles this many in a few milliseconds. */
const CHANGES_MAX = 200;
const TELL_MS_MAX = 30_000;

interface Mirror {
  start(): void;
  stop(): void;
  /** Sets whether this node is the leader. Each call with true sends all objects again. */
  lead(leads: boolean): void;
}

/**
 * Sends the cluster's objects and their changes to the leader's telemetry process, which turns them into series
 * (../kube-state/). The objects come from the cache that the node has anyway.
 */
function createMirror(options: {
  cache: ServerCache;
  clock: Clock;
  log: Log;
  /** Sends changes to the telemetry process. With `isFirst`, the process first discards all objects that it has. */
  send: (state: { isFirst: boolean; changes: KubeStateObjectChange[] }, how: { timeoutMs: number }) => Promise<unknown>;
}): Mirror {
  const { cache, clock, log, send } = options;
  const views: Pick<Informer<KubeObject>, 'start' | 'stop' | 'onChange' | 'resource'>[] = [
    ...MIRRORED.map((resource) => cache.whole<KubeObject>(resource)),
    ...NAMED.map((resource) => cache.metadata(resource)),
  ];
  /** The changes that have not been sent yet, or undefined while this node is not the leader. */
  let unsent: Unsent | undefined;
  let removals: (() => void)[] = [];
  let gatherMs = GATHER_MS;
  const sending = createLoop({
    clock,
    pauseMs: Infinity,
    retryMs: GATHER_MS,
    async run() {
      const from = unsent;
      if (from === undefined) return;
      // Objects that change meanwhile wait for the next iteration, which their change has requested.
      const messages = Math.max(1, Math.ceil(from.changes.size / CHANGES_MAX));
      gatherMs = messages > 1 ? BUSY_GATHER_MS : GATHER_MS;
      for (let sent = 0; sent < messages && from === unsent; sent += 1) await sendSome(from);
      // Even without further changes, one quiet iteration follows, in which the process may ask for all objects.
      if (messages > 1) sending.soon(gatherMs);
    },
    failed: (error) =>
      log.debug('failed to send the cluster state to the telemetry process; retrying', {
        error: errorMessageOf(error),
      }),
    log,
    problem: {
      part: 'telemetry',
      effect: 'The kube_* metrics, and alerts on them, are stale.',
      afterMs: 30_000,
    },
  });
  sending.start(Infinity);

  async function sendSome(from: Unsent): Promise<void> {
    const some = from.changes.entries().take(CHANGES_MAX).toArray();
    for (const [key] of some) from.changes.delete(key);
    try {
      const batch = { isFirst: from.isFirst, changes: some.map(([, one]) => lean(one)) };
      const answer = (await send(batch, { timeoutMs: TELL_MS_MAX })) as { wantsAll?: boolean } | null | undefined;
      from.isFirst = false;
      // The telemetry process has capacity again for the objects that it omitted, so it requests all objects again.
      const mayResend = gatherMs === GATHER_MS || clock.monotonicMs() - from.sinceMs >= BUSY_RESEND_MS;
      if (answer?.wantsAll === true && from === unsent && !isLeft(from) && mayResend) lead(true);
    } catch (error) {
      // The process may be busy. An object that has changed again meanwhile is sent in its newest version.
      for (const [key, change] of some) if (!from.changes.has(key)) from.changes.set(key, change);
      throw error;
    }
  }

  function lead(leads: boolean): void {
    end();
    if (!leads) return;
    const changes: Unsent['changes'] = new Map();
    unsent = { isFirst: true, sinceMs: clock.monotonicMs(), changes };
    for (const view of views) {
      const { resource } = view.resource;
      removals.push(
        view.onChange((type, object) => {
          const key = objectCacheKey(object);
          changes.set(`${resource}/${key}`, { resource, key, ...(type === 'DELETED' ? {} : { object }) });
          sending.soon(gatherMs);
        }),
      );
    }
    sending.soon(GATHER_MS);
  }

  function end(): void {
    for (const remove of removals) remove();
    removals = [];
    unsent = undefined;
  }

  return {
    start() {
      for (const view of views) view.start();
    },
    stop() {
      end();
      sending.stop();
      for (const view of views) view.stop();
    },
    lead,
  };
}

interface Unsent {
  /** True until the telemetry process has discarded the objects that it was sent earlier. */
  isFirst: boolean;
  /** When all objects were queued. */
  sinceMs: number;
  /** The newest change of each object. */
  changes: Map<string, KubeStateObjectChange>;
}

const isLeft = ({ isFirst, changes }: Unsent): boolean => isFirst || changes.size > 0;

/** Strips the parts of an object that no series uses: templates, annotations and the image lists of Nodes. */
function lean(change: KubeStateObjectChange): KubeStateObjectChange {
  const { object, resource } = change;
  if (object === undefined) return change;
  const { annotations, managedFields: _fields, ...metadata } = object.metadata ?? {};
  if (NAMED.some((one) => one.resource === resource)) {
    const { type } = object as { type?: string };
    return { ...change, object: { metadata, ...(type !== undefined && { type }) } };
  }
  const { spec, status } = object as KubeObject & { spec?: Record<string, unknown>; status?: Record<string, unknown> };
  if (resource === 'pods') return { ...change, object: { metadata, ...leanPod(object as Pod) } as KubeObject };
  if (resource === 'storageclasses') return { ...change, object: { ...object, metadata } };
  const ingressClass = annotations?.[LEGACY_INGRESS_CLASS_ANNOTATION];
  if (ingressClass !== undefined)
    Object.assign(metadata, { annotations: { [LEGACY_INGRESS_CLASS_ANNOTATION]: ingressClass } });
  const { template: _template, jobTemplate: _jobTemplate, ...plain } = spec ?? {};
  const { images: _images, ...now } = status ?? {};
  return { ...change, object: { metadata, spec: plain, status: now } as unknown as KubeObject };
}

function leanPod({ spec, status }: Pod): object {
  const containers = (list: NonNullable<Pod['spec']>['containers'] = []): object[] =>
    list.map(({ name, resources: wanted }) => ({ name, resources: wanted }));
  return {
    spec: {
      nodeName: spec?.nodeName,
      hostNetwork: spec?.hostNetwork,
      priorityClassName: spec?.priorityClassName,
      containers: containers(spec?.containers),
      initContainers: containers(spec?.initContainers),
      volumes: (spec?.volumes ?? []).flatMap(({ name, persistentVolumeClaim }) =>
        persistentVolumeClaim === undefined ? [] : { name, persistentVolumeClaim },
      ),
    },
    status,
  };
}
