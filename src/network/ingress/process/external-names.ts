/**
 * The addresses behind ExternalName Services, which only the node's DNS knows. They are resolved periodically, since they
 * change. Names that resolve to this machine, or to its cloud provider's services, are refused: programs there trust anyone
 * who can reach them.
 */
import { lookup } from 'node:dns/promises';
import { messageOf } from '#src/base/fault.ts';
import { isLocalAddress } from '#src/drivers/trust.ts';
import type { Pool } from '#src/network/ingress/route.ts';

const AGAIN_MS = 30_000;
/** After a failure. The addresses from before are used meanwhile. */
const RETRY_MS = 5000;

export type Resolve = (name: string) => Promise<string[]>;

const ask: Resolve = async (name) => (await lookup(name, { all: true })).map(({ address }) => address);

interface Name {
  /** Sorted; empty while none is known. */
  addresses: readonly string[];
  dueMs: number;
  isAsked: boolean;
  /** The last message about it, so that it is logged once. */
  said: string;
}

export interface Names {
  /** Returns the pool with the addresses that are known now. */
  fill(pool: Pool): Pool;
  /** Looks up what is due, for these pools. Called every second. */
  check(pools: Iterable<Pool>, nowMs: number): void;
}

/** `changed` is called when a name has other addresses than before. */
export function createNames(options: { changed: () => void; warn: (text: string) => void; resolve?: Resolve }): Names {
  const { changed, warn, resolve = ask } = options;
  const known = new Map<string, Name>();

  async function update(host: string, name: Name): Promise<void> {
    name.isAsked = true;
    const before = name.addresses.join();
    let trouble = '';
    try {
      const all = await resolve(host);
      const open = all.filter((address) => !isLocalAddress(address));
      if (open.length === 0) trouble = `${host} leads to ${all.join(', ') || 'nothing'}, where no Service may lead`;
      name.addresses = open.toSorted();
      name.dueMs = performance.now() + AGAIN_MS;
    } catch (error) {
      trouble = `${host}, to which a Service of type ExternalName leads, is not found: ${messageOf(error)}`;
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
