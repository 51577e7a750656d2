/**
 * When the kernel rejects the Service table, finds the largest part of it that the kernel accepts. The table is one
 * transaction, so otherwise a rule for a rare feature, or one bad object, would take all Services down.
 */
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import type { ServiceTableVariant } from './service-nftables.ts';

/** The limit on checks, each of which starts nft. Finding one rejected Service among 10,000 takes about 30. */
const CHECKS_MAX = 100;

export interface NftTableReduction {
  form: ServiceTableVariant;
  /** The replacement in the table for each rejected Service; undefined means that the Service is omitted. */
  substitutes: ReadonlyMap<DataplaneServicePort, DataplaneServicePort | undefined>;
}

export type NftTableAcceptanceCheck = (
  services: readonly DataplaneServicePort[],
  form: ServiceTableVariant,
) => Promise<boolean>;

/**
 * Returns the Service without its rarely used features. An address that is restricted to source ranges is then closed,
 * rather than opened to all clients.
 */
export function serviceWithoutRareFeatures(service: DataplaneServicePort): DataplaneServicePort {
  const { sessionAffinity, internal, restricted, externalIps = [], ...rest } = service;
  if (!sessionAffinity && restricted === undefined && (internal?.pods.length ?? 0) === 0) return service;
  return {
    ...rest,
    sessionAffinity: false,
    externalIps: externalIps.filter((ip) => restricted?.ips.includes(ip) !== true),
    ...(internal && { internal: { host: internal.host, pods: [] } }),
  };
}

export const applyNftTableReduction = (
  services: readonly DataplaneServicePort[],
  { form, substitutes }: NftTableReduction,
): DataplaneServicePort[] =>
  services.flatMap((one) =>
    substitutes.has(one) ? (substitutes.get(one) ?? []) : form === 'basic' ? serviceWithoutRareFeatures(one) : one,
  );

/**
 * Searches for a reduced table that the kernel accepts. Returns undefined if no useful table is accepted, or too many
 * Services are rejected.
 */
export async function findNftTableReduction(
  services: readonly DataplaneServicePort[],
  accepts: NftTableAcceptanceCheck,
): Promise<NftTableReduction | undefined> {
  for (const form of ['full', 'basic'] as const) {
    if (!(await accepts([], form))) continue;
    const substitutes = new Map<DataplaneServicePort, DataplaneServicePort | undefined>();
    let checks = 0;
    const bisect = async (some: readonly DataplaneServicePort[]): Promise<void> => {
      checks += 1;
      if (checks > CHECKS_MAX || (await accepts(applyNftTableReduction(some, { form, substitutes }), form))) return;
      if (some.length > 1) {
        await bisect(some.slice(0, some.length >> 1));
        await bisect(some.slice(some.length >> 1));
        return;
      }
      for (const one of some)
        substitutes.set(
          one,
          (await accepts([serviceWithoutRareFeatures(one)], form)) ? serviceWithoutRareFeatures(one) : undefined,
        );
    };
    await bisect(services);
    const servesAny = applyNftTableReduction(services, { form, substitutes }).some(
      ({ endpoints }) => endpoints.length > 0,
    );
    if (checks <= CHECKS_MAX && servesAny) return { form, substitutes };
  }
  return undefined;
}
