/**
 * The addresses behind ExternalName Services, which only the node's DNS knows. They are resolved periodically, since they
 * change. Names that resolve to this machine, or to its cloud provider's services, are refused: programs there trust anyone
 * who can reach them.
 */
import { lookup } from 'node:dns/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import { isLocalAddress } from '#src/drivers/trust.ts';
import type { BackendPool } from '#src/network/ingress/route.ts';

const AGAIN_MS = 30_000;
/** The retry delay after a failed lookup. The previous addresses are used meanwhile. */
const RETRY_MS = 5000;

export type ResolveHostName = (name: string) => Promise<string[]>;

const resolveWithSystemDns: ResolveHostName = async (name) =>
  (await lookup(name, { all: true })).map(({ address }) => address);

interface Name {
  /** The resolved addresses, sorted; empty until the first successful lookup. */
  addresses: readonly string[];
  dueMs: number;
  isAsked: boolean;
  /** The last message logged about this name, so that it is not repeated. */
  said: string;
}

export interface ExternalNameCache {
  /** Returns the pool with the addresses that are known now. */
  fill(pool: BackendPool): BackendPool;
  /** Resolves the names of these pools that are due. Called every second. */
  check(pools: Iterable<BackendPool>, nowMs: number): void;
}

/** Creates the resolver cache. `changed` is called when the addresses of a name have changed. */
export function createExternalNameCache(options: {
  changed: () => void;
  warn: (text: string) => void;
  resolve?: ResolveHostName;
}): ExternalNameCache {
  const { changed, warn, resolve = resolveWithSystemDns } = options;
  const known = new Map<string, Name>();

  async function update(host: string, name: Name): Promise<void> {
    name.isAsked = true;
    const before = name.addresses.join();
    let trouble = '';
    try {
      const all = await resolve(host);
      const open = all.filter((address) => !isLocalAddress(address));
      if (open.length === 0)
        trouble = `the ExternalName ${host} resolves to no allowed address (found: ${all.join(', ') || 'none'})`;
      name.addresses = open.toSorted();
      name.dueMs = performance.now() + AGAIN_MS;
    } catch (error) {
      trouble = `failed to resolve the ExternalName ${host}: ${errorMessageOf(error)}`;
      name.dueMs = performance.now() + RETRY_MS;
    }
    name.isAsked = false;
    if (trouble !== '' && trouble !== name.said) warn(trouble);
    name.said = trouble;
    if (name.addresses.join() !== before) changed();
  }

  return {
    fill(pool) {
      if (pool.external === undefined) return pool;
      const { host, port } = pool.external;
      return { ...pool, endpoints: (known.get(host)?.addresses ?? []).map((address) => ({ host: address, port })) };
    },
    check(pools, nowMs) {
      const hosts = new Set<string>();
      for (const { external } of pools) if (external !== undefined) hosts.add(external.host);
      for (const host of known.keys()) if (!hosts.has(host)) known.delete(host);
      for (const host of hosts) {
        const name = known.get(host) ?? { addresses: [], dueMs: 0, isAsked: false, said: '' };
        known.set(host, name);
        if (!name.isAsked && name.dueMs <= nowMs) void update(host, name);
      }
    },
  };
}
