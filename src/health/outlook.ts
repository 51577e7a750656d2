/** Gives the dashboard the judge's answers beyond diagnoses: the user's applications, and the effect of a node's loss. */
import { ApiError } from '#src/api/api-error.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Identity } from '#src/client/client.ts';
import type { DashboardOptions } from '#src/dashboard/dashboard.ts';
import type { DashboardOverviewSource } from '#src/dashboard/overview.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { LiveSources } from './diagnoses.ts';
import type { NotificationStore } from './notifications/store.ts';
import { createSurveyClients } from './survey-client.ts';
import { summarizeApplications } from './why/applications.ts';
import { explainNodeLosses } from './why/node-loss.ts';
import { createExplainerObjectReader } from './why/read-objects.ts';

export function createClusterOutlook(options: {
  registry: Registry;
  clock: Clock;
  objects: Pick<DashboardOverviewSource, 'cached'>;
  live: LiveSources;
  notifications: Pick<NotificationStore, 'settings'>;
  /** The node names of the voters. */
  voters: () => string[];
}): Required<Pick<DashboardOptions, 'applications' | 'losses'>> {
  const { registry, clock, objects, live } = options;
  const clientsOf = async (identity: Identity) =>
    createSurveyClients({ registry, identity, namespace: '', cached: await objects.cached() });
  return {
    async applications(identity) {
      const { user, system } = await clientsOf(identity);
      // Settings that cannot be read are a problem of the node, and are shown here as unknown.
      const settings = await options.notifications.settings({ isLocal: true }).catch(() => undefined);
      const sources = { client: user, system: createExplainerObjectReader(system), nowMs: clock.wallMs() };
      return await summarizeApplications({ ...sources, ...live(identity) }, settings);
    },
    async losses(identity) {
      const clients = await clientsOf(identity);
      const effects = await explainNodeLosses({ client: clients.user, ...live(identity) }, options.voters());
      const hidden = clients.hidden();
      if (hidden.length > 0) throw new ApiError(403, 'Forbidden', `you may not list all ${hidden.join(' and ')}`);
      return effects;
    },
  };
}
