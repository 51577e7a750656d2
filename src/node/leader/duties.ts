/**
 * The work that a node does only while it is the leader: creating the default objects, and running the controllers and
 * the scheduler. A former leader writes nothing.
 */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { createApiEndpointsReconciler } from './api-endpoints.ts';
import type { ControllerManager, ControllerQueries } from './controller-manager.ts';
import { createDefaultObjectsWriter, type LeaderDutiesOptions } from './leader-objects.ts';

/** The delay before a new leader starts its duties, so that the urgent writes that waited for a leader go first. */
const DUTIES_LATER_MS = 50;
/**
 * The delay before a former leader stops its duties. Its vote and its disk writes take priority, because the new leader
 * is waiting for them. The delay is safe, since writes from the old term are rejected anyway.
 */
const DUTIES_END_MS = 20;

export interface LeaderDuties {
  start(): void;
  stop(): void;
  views: ControllerQueries;
}

export function createLeaderDuties(options: LeaderDutiesOptions, controllers: ControllerManager): LeaderDuties {
  const { clientOf, cache, clock } = options;
  const log = options.log.scope('duties');
  const admin = clientOf('system:apiserver', 'system:masters');
  let unsubscribe: (() => void) | undefined;
  let office: Timer | undefined;
  let leading: number | undefined;
  const nodes = cache.whole<Node>(NODES);
  const endpoints = createApiEndpointsReconciler({
    client: admin,
    clock,
    log,
    nodes,
    clientAddress: options.clientAddress,
    term: () => leading,
  });

  const firstObjects = createDefaultObjectsWriter(options, admin, () => leading);
  options.onRenewal(({ trust }) => {
    controllers.setRootCa(trust.serving);
    if (leading !== undefined) firstObjects.publishTrust(leading);
  });
  let isAtWork = false;
  function endDuties(): void {
    if (!isAtWork) return;
    isAtWork = false;
    controllers.stop();
    options.quotas.stop();
    endpoints.stop();
  }

  return {
    start() {
      nodes.start();
      controllers.warm();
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
          log.info('this node is the leader; starting the leader-only components', { term });
          isAtWork = true;
          endpoints.start();
          controllers.start(term);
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
      options.quotas.stop();
    },
    views: controllers.views,
  };
}
