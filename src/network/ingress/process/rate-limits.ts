/** Limits how often a client may send requests: each has a token bucket, which allows a burst and refills with time. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Limits } from '#src/network/ingress/route.ts';

/** Enough for the 50,000 clients that were heard last. */
const CLIENTS_BYTES_MAX = 32 * MIB;
const BUCKET_BYTES = 64;

interface Bucket {
  spent: number;
  atMs: number;
}

/** Where several workers share the limits, the answer comes later. */
export interface Rates {
  mayPass(limits: Limits, client: string): boolean | Promise<boolean>;
  /** Counts a request that is under way. Returns whether the limit allows it. */
  enter(limits: Limits, client: string): boolean | Promise<boolean>;
  leave(client: string): void;
}

export function createRates(nowMs: () => number): Rates {
  const buckets = new BoundedCache<string, Bucket>({ bytesMax: CLIENTS_BYTES_MAX });
  const under = new Map<string, number>();

  function spend(key: string, perMs: number, burst: number): boolean {
    const now = nowMs();
    const known = buckets.get(key);
    const bucket = known ?? { spent: 0, atMs: now };
    if (known === undefined) buckets.set(key, bucket, BUCKET_BYTES);
    const spent = Math.max(0, bucket.spent - (now - bucket.atMs) * perMs);
    const mayPass = spent + 1 <= burst;
    bucket.spent = mayPass ? spent + 1 : spent;
    bucket.atMs = now;
    return mayPass;
  }

  return {
    mayPass({ perSecond, perMinute, burstMultiplier }, client) {
      if (perSecond !== undefined && !spend(`s ${client}`, perSecond / 1000, perSecond * burstMultiplier)) return false;
      return perMinute === undefined || spend(`m ${client}`, perMinute / 60_000, perMinute * burstMultiplier);
    },
    enter({ connections }, client) {
      const now = (under.get(client) ?? 0) + 1;
      if (connections !== undefined && now > connections) return false;
      under.set(client, now);
      return true;
    },
    leave(client) {
      const now = (under.get(client) ?? 1) - 1;
      if (now > 0) under.set(client, now);
      else under.delete(client);
    },
  };
}
