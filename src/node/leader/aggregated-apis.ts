/** How controllers reach the API servers behind APIServices. */
import type { ApiAggregator } from '#src/server/registry/extensions/aggregation.ts';
import type { StoredApiService } from '#src/server/registry/extensions/api-services.ts';
import type { ControllerServerServices } from './controller-manager.ts';

/**
 * Returns the functions that controllers use to call aggregated APIs. `readOwn` serves groups that have no APIService.
 */
export function createAggregatedApiAccess(
  aggregation: ApiAggregator,
  readOwn?: (path: string) => unknown,
): Pick<ControllerServerServices, 'checkApiService' | 'readApi' | 'askApi'> {
  return {
    checkApiService: async (service) => await aggregation.check(service as StoredApiService),
    async readApi(group, version, path) {
      const service = aggregation.find(group, version);
      if (service === undefined) return await readOwn?.(`/apis/${group}/${version}${path}`);
      const bytes = await aggregation.fetch(service, `/apis/${group}/${version}${path}`);
      return JSON.parse(new TextDecoder().decode(bytes)) as unknown;
    },
    async askApi({ group, version, path, ...call }) {
      const service = aggregation.find(group, version);
      if (service === undefined) return undefined;
      return await aggregation.ask(service, { ...call, url: `/apis/${group}/${version}${path}` });
    },
  };
}
