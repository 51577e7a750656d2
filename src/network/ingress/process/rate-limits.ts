/** Limits how often a client may send requests: each has a token bucket, which allows a burst and refills with time. */
import type { Limits } from '#src/network/ingress/route.ts';

/** The most clients that are remembered; the one that was silent longest is forgotten first. */
const CLIENTS_MAX = 50_000;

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
  const buckets = new Map<string, Bucket>();
  const under = new Map<string, number>();

  function spend(key: string, perMs: number, burst: number): boolean {
    const now = nowMs();
    const known = buckets.get(key) ?? { spent: 0, atMs: now };
    const spent = Math.max(0, known.spent - (now - known.atMs) * perMs);
    const mayPass = spent + 1 <= burst;
    buckets.delete(key);
    buckets.set(key, { spent: mayPass ? spent + 1 : spent, atMs: now });
    if (buckets.size > CLIENTS_MAX) buckets.delete(buckets.keys().next().value ?? '');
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
