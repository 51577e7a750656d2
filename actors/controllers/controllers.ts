/**
 * The controller manager: informers that stay warm on every voter, and controllers ("duties") that run only on the
 * leader, with each write fenced by its term. A new leader starts by observing, since all state is derived from stored
 * objects.
 * Owns: the informers, the actor hosts, the sweeps. Reads and writes only through the Client.
 * Imports: base, ports, api, actors, registry's Client and informer. Never: kubelet, scheduler, the store.
 * Read next: actor-host.ts (the lifecycle of an actor), informers.ts, garbage-collector.ts.
 */
import { createJobPodFinalizerRemover } from '#actors/job/job-pods.ts';
import type { KindLifecycle } from '#actors/life.ts';
import { ALL_HOST_SAFEGUARDS, type HostSafeguards, mustCatchUpAsLeader } from '#actors/safeguards.ts';
import { createAttributesClassProtector } from '#actors/volume-claim/attributes-classes.ts';
import { createEphemeralVolumeController } from '#actors/volume-claim/ephemeral-claims.ts';
import { reportUnusedClaims } from '#actors/volume-claim/unused-claims.ts';
import { evictPodsOfTaintedDevices } from '#actors/resource-claim/taint-eviction.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Client, Write } from '#src/client/client.ts';
import { createEventRecorder, type EventRecorder } from '#src/client/event-recorder.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { ActorHost, ActorTransitionHandler, ActorView } from './actor-host.ts';
import { createApiServiceController } from './api-services.ts';
import { aggregateClusterRoles } from './cluster-roles.ts';
import { DEFAULT_CONTROLLER_CONFIG, type ControllerConfig, type ControllerContext } from './context.ts';
import type { ControlLoop } from './control-loop.ts';
import { volumeAttachmentController } from './csi/volume-attachments.ts';
import { createCrdCleanupController } from './definitions.ts';
import { autoscalerController } from '#actors/autoscaler/autoscalers.ts';
import { createDisruptionController } from './budgets.ts';
import { reportAttachedVolumes } from './csi/attached-volumes.ts';
import { createNodeBetaLabelController } from '#actors/node/beta-labels.ts';
import { deleteLeftoverEndpoints } from '#actors/service/leftover-endpoints.ts';
import { createAttachDetachController } from './csi/attachments.ts';
import { createSnapshotController } from './csi/snapshots.ts';
import { cronJobController } from '#actors/cronjob/cron-jobs.ts';
import { daemonSetController } from '#actors/daemonset/daemon-sets.ts';
import type { Controller } from './define-controller.ts';
import { deploymentController } from '#actors/deployment/deployments.ts';
import { expireEvents } from './event-expiry.ts';
import { flowSchemaController } from './flow-schemas.ts';
import { collectGarbage } from './garbage-collector.ts';
import { createInformers, type Informers } from './informers.ts';
import { jobController } from '#actors/job/jobs.ts';
import { createLoadBalancerController } from '#actors/service/load-balancers.ts';
import { endpointsMirrorController } from '#actors/mirrored-endpoints/mirrored-endpoints.ts';
import { namespaceController } from '#actors/namespace/namespaces.ts';
import { evacuateDegradedMachines } from '#actors/node/evacuation.ts';
import { nodeLifecycleController } from '#actors/node/nodes.ts';
import { persistentVolumeController } from '#actors/persistent-volume/persistent-volumes.ts';
import { createBatchedWriter } from './write-batches.ts';
import { collectGarbagePods } from './pod-collector.ts';
import { createClaimTemplateController, resourceClaimController } from '#actors/resource-claim/resource-claims.ts';
import { replicaSetController, replicationControllerManager } from '#actors/replicaset/replica-sets.ts';
import { serviceController } from '#actors/service/services.ts';
import { signingRequestController } from '#actors/signing-request/signing-requests.ts';
import { statefulSetController } from '#actors/statefulset/stateful-sets.ts';
import { publishRootCa } from './root-ca.ts';
import { ensureDefaultServiceAccounts } from './service-accounts.ts';
import { resetStaleDisruptions } from './stale-disruptions.ts';
import { migrateStorageVersions } from './storage-migrations.ts';
import { withIdempotentCreates } from './idempotent-creates.ts';
import { fillTokenSecrets } from './token-secrets.ts';
import { volumeClaimController } from '#actors/volume-claim/volume-claims.ts';
import { namespacedCacheKey } from '#src/client/object-copy.ts';

export { DEFAULT_CONTROLLER_CONFIG, LOCAL_CONTROLLER_CONFIG, type ControllerConfig } from './context.ts';
export type { ActorTransition, ActorView } from './actor-host.ts';

/**
 * The delay before a new leader starts its controllers, so that client writes that waited for the election go first.
 */
const BEGIN_LATER_MS = 100;
export { BEGIN_LATER_MS as TAKE_OFFICE_MS };
/**
 * The pause between the starts of two controllers, as a multiple of the time that the first took to start. Client
 * writes can run during the pause.
 */
const RESTS = 2;
const REST_MS_MAX = 20;

/** The controllers that follow individual objects (define-controller.ts), keyed by name. */
const DEFINED: Readonly<Record<string, Controller>> = {
  node: nodeLifecycleController,
  deployment: deploymentController,
  replicaset: replicaSetController,
  replicationcontroller: replicationControllerManager,
  job: jobController,
  cronjob: cronJobController,
  statefulset: statefulSetController,
  daemonset: daemonSetController,
  service: serviceController,
  'mirrored-endpoints': endpointsMirrorController,
  namespace: namespaceController,
  'volume-claim': volumeClaimController,
  'persistent-volume': persistentVolumeController,
  'flow-schema': flowSchemaController,
  'signing-request': signingRequestController,
  autoscaler: autoscalerController,
  'resource-claim': resourceClaimController,
  'volume-attachment': volumeAttachmentController,
};

/** Control loops, which follow no single object (control-loop.ts). */
const LOOPS: Readonly<Record<string, (context: ControllerContext) => ControlLoop>> = {
  'cluster-role': aggregateClusterRoles,
  definition: createCrdCleanupController,
  'api-service': createApiServiceController,
  'disruption-budget': createDisruptionController,
  'stale-disruption': resetStaleDisruptions,
  'garbage-collector': collectGarbage,
  'service-account': ensureDefaultServiceAccounts,
  'root-ca': publishRootCa,
  'event-expiry': expireEvents,
  'pod-collector': collectGarbagePods,
  'token-secret': fillTokenSecrets,
  'load-balancer': createLoadBalancerController,
  'job-pod': createJobPodFinalizerRemover,
  'device-claim': createClaimTemplateController,
  attachment: createAttachDetachController,
  'attached-volume': reportAttachedVolumes,
  'left-endpoints': deleteLeftoverEndpoints,
  'beta-label': createNodeBetaLabelController,
  snapshot: createSnapshotController,
  'ephemeral-claim': createEphemeralVolumeController,
  'attributes-class': createAttributesClassProtector,
  'unused-claim': reportUnusedClaims,
  'device-taint': evictPodsOfTaintedDevices,
  evacuation: evacuateDegradedMachines,
  'storage-migration': migrateStorageVersions,
};

export const CONTROLLER_NAMES: readonly string[] = Object.keys({ ...DEFINED, ...LOOPS });

export interface ControllersSetup {
  /** The node's shared informer cache. If absent, the controllers create their own. */
  cache?: ServerCache | undefined;
  /** An API client with the identity system:kube-controller-manager or system:masters. */
  client: Client;
  /**
   * For experiments: returns the client for a controller, given its name. A controller that gets no client does not
   * run.
   */
  clientOf?: (controller: string) => Client | undefined;
  clock: Clock;
  log: Log;
  random: Random;
  config?: Partial<ControllerConfig>;
  metrics?: Metrics | undefined;
  checkApiService?: ControllerContext['checkApiService'];
  signRequest?: ControllerContext['signRequest'];
  readApi?: ControllerContext['readApi'];
  askApi?: ControllerContext['askApi'];
  callDriver?: ControllerContext['callDriver'];
  wholeCopies?: ControllerContext['wholeCopies'];
  machines?: ControllerContext['machines'];
  safeguards?: ControllerContext['safeguards'];
  /** For experiments: called for each controller write that is rejected. */
  onRefusal?: ((write: Write) => void) | undefined;
  /** Additional controllers, beyond those that every cluster has. */
  more?: readonly Controller[];
  /** Called at each transition of an actor, for tests. */
  onTransition?: ActorTransitionHandler;
}

export interface Controllers {
  /** Starts the informers. Every voter calls it at startup. Idempotent. */
  warm(): void;
  /** Resolves when the informers have seen everything that is in the store now. */
  caughtUp(): Promise<unknown>;
  /**
   * Starts the controllers for this term, once the informers have seen everything that is in the store now. Call it
   * after the term's no-op entry is applied, so that the store has all writes of earlier leaders.
   */
  start(term: number): void;
  /** Stops the controllers: cancels timers and drops actors. The informers stay warm. */
  stop(): void;
  /** Stops the controllers and the informers. */
  close(): void;
  /** Live actors, for `kontiki actors`. Empty on followers. */
  listActors(): ActorView[];
  /**
   * Returns the `kontiki actors` view of one object, even if it has no pending work; undefined if the object does not
   * exist or no controller manages its kind.
   */
  viewActor(of: { kind: string; namespace: string; name: string }): ActorView | undefined;
  /** The state in which each object's last reconcile has left it; '' if it has needed no work. It runs no controller's code. */
  lastStates(of: readonly { kind: string; namespace: string; name: string }[]): string[];
  /** The lifecycle of each kind, for docs/reference/lifecycles.md. */
  lifecycles(): { kind: string; lifecycle: KindLifecycle }[];
  /** Changes settings in place, e.g. the root CA once it is known. Values apply from the next decision on. */
  configure(config: Partial<ControllerConfig>): void;
}

export function createControllers(setup: ControllersSetup): Controllers {
  const { client, clock, random, safeguards = ALL_HOST_SAFEGUARDS } = setup;
  const defined = [...Object.entries(DEFINED), ...(setup.more ?? []).map((one) => ['more', one] as const)];
  const log = setup.log.scope('controllers');
  let isActive = false;
  const informers = createInformers(
    { client, clock, log, random, cache: setup.cache, isActive: () => isActive },
    // Controllers that a caller adds may read `informers.configMaps` without naming them, as in earlier releases.
    defined.flatMap(([name, { reads }]) => (name === 'more' ? [...reads, CONFIG_MAPS] : reads)),
  );
  const recorders = new Map<string, EventRecorder>();
  const config = { ...DEFAULT_CONTROLLER_CONFIG, ...setup.config };
  const writerOf = (writer: Client) => createControllerWriter({ ...setup, client: writer, safeguards }, informers);
  const context: ControllerContext = {
    client,
    clock,
    log,
    random,
    config,
    metrics: setup.metrics,
    checkApiService: setup.checkApiService,
    signRequest: setup.signRequest,
    readApi: setup.readApi,
    askApi: setup.askApi,
    callDriver: setup.callDriver,
    wholeCopies: setup.wholeCopies,
    machines: setup.machines,
    safeguards,
    informers,
    write: writerOf(client),
    recorder(component) {
      const recorder = recorders.get(component) ?? createEventRecorder({ client, clock, log, random, component });
      recorders.set(component, recorder);
      return recorder;
    },
  };
  const created = <T>(name: string, create: (context: ControllerContext) => T): T[] => {
    if (setup.clientOf === undefined) return [create(context)];
    const own = setup.clientOf(name);
    return own === undefined ? [] : [create({ ...context, client: own, write: writerOf(own) })];
  };
  const hosts: { host: ActorHost; keys: () => string[] }[] = defined.flatMap(([name, controller]) =>
    created(name, (own) => controller.host(own)),
  );
  if (setup.onTransition !== undefined) for (const { host } of hosts) host.onTransition(setup.onTransition);
  const loops = Object.entries(LOOPS).flatMap(([name, create]) => created(name, create));
  let waiting: Timer | undefined;
  let run = 0;

  /** Starts one controller per event-loop turn, since each scans all of its objects. */
  const begin = async (term: number, ofRun: number) => {
    log.info('starting the controllers', { term });
    const starts = [
      ...hosts.map(({ host, keys }) => () => {
        host.start(term);
        for (const key of keys()) host.changed(key);
      }),
      ...loops.map((loop) => () => loop.start(term)),
    ];
    for (const start of starts) {
      if (ofRun !== run) return;
      isActive = true;
      const beganMs = clock.monotonicMs();
      start();
      await new Promise<void>((resolve) => clock.soon(resolve));
      const restMs = Math.min(RESTS * (clock.monotonicMs() - beganMs), REST_MS_MAX);
      if (restMs >= 1) await pause(clock, restMs);
    }
  };

  const stop = () => {
    run += 1;
    isActive = false;
    waiting?.cancel();
    for (const { host } of hosts) host.stop();
    for (const loop of loops) loop.stop();
    for (const recorder of recorders.values()) recorder.stop();
  };

  const hostOf = (kind: string) => hosts.find(({ host }) => host.kind === kind)?.host;
  return {
    warm: () => informers.start(),
    caughtUp: () => informers.caughtUp(),
    start(term) {
      stop();
      informers.start();
      const thisRun = run;
      waiting = clock.after(BEGIN_LATER_MS, () => {
        // Wait for the informers: plans made from a stale cache would create or delete Pods twice.
        void (mustCatchUpAsLeader(safeguards) ? informers.caughtUp() : Promise.resolve()).then(() => {
          if (thisRun === run) void begin(term, thisRun);
        });
      });
    },
    stop,
    close() {
      stop();
      informers.stop();
    },
    listActors: () => hosts.flatMap(({ host }) => host.list()),
    lastStates: (of) =>
      of.map(({ kind, namespace, name }) => hostOf(kind)?.lastState(namespacedCacheKey(namespace, name)) ?? ''),
    viewActor: ({ kind, namespace, name }) => hostOf(kind)?.view(namespacedCacheKey(namespace, name)),
    lifecycles: () => hosts.map(({ host }) => ({ kind: host.kind, lifecycle: host.life })),
    configure(changes) {
      Object.assign(config, changes);
      for (const loop of loops) loop.refresh?.();
    },
  };
}

function createControllerWriter(
  { client, clock, random, onRefusal, safeguards }: ControllersSetup & { safeguards: HostSafeguards },
  informers: Informers,
): ControllerContext['write'] {
  const write = createBatchedWriter({ client, clock, onRefusal, safeguards });
  if (!safeguards.createOnce) return write;
  return withIdempotentCreates({
    client,
    random,
    write,
    caughtUp: (resource) => informers.metadata(resource)?.caughtUp(),
  });
}
