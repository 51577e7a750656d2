/** The duties of the leader, done only while it leads: first objects, controllers, scheduler. A former leader writes nothing. */
import { type ActorView, type Controllers, createControllers } from '#actors/controllers/controllers.ts';
import { createScheduler, type PolicyReport } from '#actors/scheduler/scheduler.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { createWritePacer } from '#src/client/paced-writes.ts';
import type { Placement } from '#src/node/health/why/why.ts';
import { createApiEndpointsKeeper } from './api-endpoints.ts';
import { createFirstObjects, type DutiesOptions } from './leader-objects.ts';

/** The delay of the leader's duties: only the writes that have waited for this leader are urgent. */
const DUTIES_LATER_MS = 50;
/**
 * The delay before the duties end: the new leader waits for this node's vote and its disk, and writes of the old term are
 * refused anyway.
 */
const DUTIES_END_MS = 20;

export interface LeaderDuties {
  start(): void;
  stop(): void;
  /** The actors of the controllers; none on followers. */
  listActors(): ActorView[];
  /** The report of the controller of an object. Only the leader has controllers. */
  viewActor: Controllers['viewActor'];
  explainPlacement: (pod: { namespace: string; name: string }) => Placement | undefined;
  /** The policies of the settings that place Pods here, or run as a shadow. */
  schedulingPolicies: () => PolicyReport[];
}

export function createLeaderDuties(options: DutiesOptions): LeaderDuties {
  const { clientOf, cache, clock, random, own, times } = options;
  const log = options.log.scope('duties');
  const paced = createWritePacer(clock);
  const controllers = createControllers({
    client: paced(clientOf('system:kube-controller-manager')),
    cache,
    clock,
    random,
    log: options.log,
    metrics: options.metrics,
    checkApiService: options.checkApiService,
    signRequest: options.signRequest,
    readApi: options.readApi,
    askApi: options.askApi,
    callDriver: options.callDriver,
    wholeCopies: options.wholeCopies,
    config: {
      nodeMonitorGraceMs: times.nodeGraceMs,
      podEvictionMs: times.podEvictionMs,
      rootCa: own.keys.trust.serving,
      balancerAddresses: options.balancerAddresses,
      isHeard: options.isHeard,
    },
  });
  const scheduler = createScheduler({
    client: paced(clientOf('system:kube-scheduler')),
    cache,
    clock,
    random,
    log: options.log,
    policies: options.policies,
    files: options.scheduler,
    settings: options.scheduler,
    wholeCopies: options.wholeCopies,
    metrics: options.metrics,
  });
  const admin = clientOf('system:apiserver', 'system:masters');
  let unsubscribe: (() => void) | undefined;
  let office: Timer | undefined;
  let leading: number | undefined;
  const nodes = cache.whole<Node>(NODES);
  const endpoints = createApiEndpointsKeeper({
    ...{ client: admin, clock, log, nodes },
    clientAddress: options.clientAddress,
    term: () => leading,
  });

  const firstObjects = createFirstObjects(options, admin, () => leading);
  options.onRenewal(({ trust }) => {
    controllers.configure({ rootCa: trust.serving });
    if (leading !== undefined) firstObjects.publishTrust(leading);
  });
  let isAtWork = false;
  function endDuties(): void {
    if (!isAtWork) return;
    isAtWork = false;
    controllers.stop();
    scheduler.stop();
    options.quotas.stop();
    endpoints.stop();
  }

  return {
    start() {
      nodes.start();
      controllers.warm();
      scheduler.warm();
      unsubscribe = options.membership.onLeadership((term) => {
        firstObjects.stop();
        office?.cancel();
        leading = term;
        if (term === undefined) {
          office = clock.after(DUTIES_END_MS, endDuties);
          return;
        }
        endDuties();
        firstObjects.start();
        office = clock.after(DUTIES_LATER_MS, () => {
          log.info('leader duties begin', { term });
          isAtWork = true;
          endpoints.start();
          controllers.start(term);
          scheduler.start(term);
          options.quotas.start(term);
        });
      });
    },
    stop() {
      unsubscribe?.();
      firstObjects.stop();
      leading = undefined;
      office?.cancel();
      endpoints.stop();
      nodes.stop();
      controllers.close();
      scheduler.close();
      options.quotas.stop();
    },
    listActors: () => controllers.listActors(),
    viewActor: (of) => controllers.viewActor(of),
    explainPlacement: (pod) => scheduler.explain(pod),
    schedulingPolicies: () => scheduler.policies(),
  };
}
