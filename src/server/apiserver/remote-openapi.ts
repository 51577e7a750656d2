/**
 * OpenAPI v3 for the groups of aggregated API servers. Our index lists their documents, and requests for them are
 * proxied, so that `kubectl explain` and `apply` know those kinds. A server that has no documents or does not respond
 * is left out.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import type { StoredApiService } from '#src/server/registry/extensions/api-services.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { AGGREGATED_DISCOVERY_TTL_MS, discoverableApiServices } from './aggregated.ts';

const ROOT = '/openapi/v3';

export interface AggregatedOpenApiDocuments {
  /** The hashes of the documents by their paths, `apis/GROUP/VERSION`. */
  index(): Promise<ReadonlyMap<string, string>>;
  document(path: string): Promise<{ bytes: Uint8Array; hash: string } | undefined>;
}

export function createAggregatedOpenApiDocuments({ aggregation }: Registry, clock: Clock): AggregatedOpenApiDocuments {
  let known: { atMs: number; hashes: Promise<ReadonlyMap<string, string>> } | undefined;

  const services = (): Map<string, StoredApiService> => {
    const remote = discoverableApiServices(aggregation);
    return new Map(remote.map((service) => [`apis/${service.spec?.group}/${service.spec?.version}`, service]));
  };

  const hashOf = async (path: string, service: StoredApiService): Promise<string | undefined> => {
    try {
      const index = parseStrictJson(await aggregation.fetch(service, ROOT)).value as {
        paths?: Record<string, { serverRelativeURL?: unknown }>;
      };
      const url = index.paths?.[path]?.serverRelativeURL;
      return typeof url === 'string' ? (new URL(url, 'https://server').searchParams.get('hash') ?? '') : undefined;
    } catch {
      return undefined; // This server is left out, so that the documents of the others remain available.
    }
  };

  const fetchDocumentHashes = async (): Promise<ReadonlyMap<string, string>> => {
    const all = [...services()];
    const hashes = await Promise.all(all.map(async ([path, service]) => await hashOf(path, service)));
    return new Map(
      all.flatMap(([path], i): [string, string][] => (hashes[i] === undefined ? [] : [[path, hashes[i]]])),
    );
  };

  const index = async (): Promise<ReadonlyMap<string, string>> => {
    if (known === undefined || clock.monotonicMs() - known.atMs >= AGGREGATED_DISCOVERY_TTL_MS)
      known = { atMs: clock.monotonicMs(), hashes: fetchDocumentHashes() };
    return await known.hashes;
  };

  return {
    index,
    async document(path) {
      const service = services().get(path);
      const hash = service && (await index()).get(path);
      if (service === undefined || hash === undefined) return undefined;
      return { bytes: await aggregation.fetch(service, `${ROOT}/${path}`), hash };
    },
  };
}
