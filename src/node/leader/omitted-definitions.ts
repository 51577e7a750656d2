/** On the leader: removes and restores built-in definitions as the cluster setting `omitDefinitions` says. */
import { CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_RESOURCE, hasSettingsKind, readSettingsObject } from '#src/client/cluster-settings.ts';
import {
  applyDefaultManifests,
  type DefaultManifests,
  removeBuiltInCrds,
} from '#src/server/registry/default-objects.ts';

const RETRY_MS = 1000;
const RETRY_MS_MAX = 10_000;

/**
 * Creates the loop that applies the setting `omitDefinitions`. `start` is called once the default objects exist.
 * `leading` returns the term in which this node leads.
 */
export function watchOmittedBuiltInCrds(options: {
  client: Client;
  cache: Pick<ServerCache, 'metadata'>;
  clock: Clock;
  log: Log;
  manifests: DefaultManifests;
  leading: () => number | undefined;
}): { start(): void; stop(): void } {
  const { client, cache, clock, log, manifests } = options;
  let informers: { stop(): void }[] = [];
  /**
   * The API groups to handle. They include groups that are no longer omitted, whose built-in definitions are restored
   * once a chart has removed its own.
   */
  let omitted: string[] = [];

  async function reconcile(): Promise<void> {
    const term = options.leading();
    if (term === undefined) return;
    const groups = (await readSettingsObject(client))?.spec?.omitDefinitions ?? [];
    if (groups.length === 0 && omitted.length === 0) return;
    omitted = [...new Set([...omitted, ...groups])];
    // Each API group is handled separately, so that a group that is still in use does not block other groups.
    const outcomes = [];
    for (const group of groups)
      outcomes.push(...(await Promise.allSettled([removeBuiltInCrds(client, { manifests, group }, { term })])));
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason as Error;
    // A deletion is still in progress; its completion triggers the next reconciliation.
    if (outcomes.some((outcome) => outcome.status === 'fulfilled' && !outcome.value)) return;
    await applyDefaultManifests(client, { manifests, isNewCluster: false }, { term });
  }

  const loop = createLoop({
    clock,
    log,
    run: reconcile,
    pauseMs: Infinity,
    retryMs: RETRY_MS,
    retryMsMax: RETRY_MS_MAX,
    problem: {
      part: 'default-objects',
      effect: 'The setting omitDefinitions is not in effect, so a chart that brings these definitions fails.',
      remedy:
        "Delete the objects of that group, or install the chart without its definitions and run 'kubectl edit settings cluster'.",
      needsLeader: true,
    },
  });

  return {
    start() {
      if (informers.length > 0 || !hasSettingsKind(client)) return;
      const settings = cache.metadata(CLUSTER_SETTINGS_RESOURCE);
      const definitions = cache.metadata(CUSTOM_RESOURCE_DEFINITIONS);
      settings.onChange(() => loop.soon());
      definitions.onChange((_type, { metadata }) => {
        if (omitted.some((group) => metadata?.name?.endsWith(`.${group}`))) loop.soon();
      });
      informers = [settings, definitions];
      settings.start();
      definitions.start();
      loop.start(0);
    },
    stop() {
      loop.stop();
      for (const informer of informers) informer.stop();
      informers = [];
    },
  };
}
