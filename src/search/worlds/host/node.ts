/**
 * One node in the simulation of the controller runtime: the production controller manager and informers, with a test
 * controller (probe.ts) as its only one.
 */
import { type Controllers, createControllers } from '#actors/controllers/controllers.ts';
import type { HostSafeguards } from '#actors/safeguards.ts';
import { PODS, REPLICA_SETS, type ResourceRef } from '#src/api/resources.ts';
import { createServerCache, type ServerCache } from '#src/client/cache.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { HostProbe, PLANNED_MISTAKE, type ProbeSurroundings } from './probe.ts';

const nothing = (): undefined => undefined;
/** The informer of each kind that the probe does not read. Real ones for all kinds would take most of a run's time. */
const EMPTY_INFORMER = { start: nothing, caughtUp: nothing, synced: nothing, get: nothing, onChange: () => nothing };
const isRead = ({ resource }: ResourceRef): boolean => resource === PODS.resource || resource === REPLICA_SETS.resource;

export class HostNode {
  readonly probe: HostProbe;
  readonly controllers: Controllers;
  readonly #around: ProbeSurroundings;
  #lastTerm = 0;

  constructor(around: ProbeSurroundings, { seed, safeguards }: { seed: number; safeguards: HostSafeguards }) {
    const { api, clock } = around;
    const client = api.clientOf(() => this.#lastTerm);
    const log = createSimLog(clock, ({ level, message, fields }) => {
      const isUnplanned = fields?.['queue'] !== undefined && fields['error'] !== PLANNED_MISTAKE;
      if (level === 'error' || isUnplanned) around.report('errors', `${message}: ${JSON.stringify(fields)}`);
    });
    const ports = { client, clock, log, random: createSimRandom(createPrng(seed)) };
    const real = createServerCache(ports);
    const cache = {
      whole: (resource: ResourceRef, options: object) =>
        isRead(resource) ? real.whole(resource, options) : EMPTY_INFORMER,
      metadata: (resource: ResourceRef) => (isRead(resource) ? real.metadata(resource) : EMPTY_INFORMER),
    };
    this.#around = around;
    this.probe = new HostProbe(around);
    this.controllers = createControllers({
      ...ports,
      safeguards,
      cache: cache as unknown as ServerCache,
      more: [this.probe.controller],
      clientOf: (name) => (name === 'more' ? client : undefined),
    });
    this.controllers.warm();
  }

  elect(): void {
    const { api } = this.#around;
    api.term += 1;
    this.#lastTerm = api.term;
    this.probe.office = { term: api.term, revision: api.revision };
    this.controllers.start(api.term);
  }

  depose(): void {
    this.probe.office = undefined;
    this.controllers.stop();
  }
}
