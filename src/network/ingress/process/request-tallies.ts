/** Counts what the visitors of one route got from each Pod over the last minutes, in a few records however many they are. */
import {
  type RequestTally,
  SERVED,
  SEVERAL_PAGES,
  TALLIED_PODS_MAX,
  TALLIES_PER_POD_MAX,
  tallyWindowOf,
} from '#src/network/ingress/recent-answers.ts';

/** How long one tally counts. The judge needs the times of failures closely, and of successes only their order with those. */
const SPAN_MS = { served: 60_000, failed: 10_000 };

type OpenTally = Omit<RequestTally, 'agoMs'> & { untilMs: number; lastMs: number };

interface PodTallies {
  all: OpenTally[];
  served: OpenTally | undefined;
  lastMs: number;
}

/** What has left the window of one Pod has left that of its route, so a busy Pod keeps six tallies and not an hour's. */
function withoutExpired(tallies: readonly OpenTally[], nowMs: number): OpenTally[] {
  const aged = tallies.map((tally) => ({ tally, count: tally.count, agoMs: nowMs - tally.lastMs }));
  const kept = new Set(tallyWindowOf(aged).map(({ tally }) => tally));
  return tallies.filter((tally) => kept.has(tally));
}

export class RequestTallies {
  readonly #pods = new Map<string, PodTallies>();

  count(endpoint: string, status: number, nowMs: number, page?: number): void {
    const pod = this.#pods.get(endpoint) ?? this.#admit(endpoint, nowMs);
    const isServed = status === SERVED;
    let tally = isServed ? pod.served : pod.all.findLast((one) => one.status === status);
    // The wall clock may have been set back.
    if (tally === undefined || nowMs >= tally.untilMs || nowMs < tally.lastMs) {
      tally = {
        endpoint: this.#pods.has(endpoint) ? endpoint : '',
        status,
        count: 0,
        lastMs: nowMs,
        untilMs: nowMs + SPAN_MS[isServed ? 'served' : 'failed'],
      };
      pod.all = withoutExpired(pod.all, nowMs);
      if (pod.all.push(tally) > TALLIES_PER_POD_MAX) pod.all.shift();
      // Otherwise one success after an outage has begun would date all successes of the last minute after it.
      pod.served = isServed ? tally : undefined;
    }
    tally.count += 1;
    if (page !== undefined) tally.page = (tally.page ?? page) === page ? page : SEVERAL_PAGES;
    tally.lastMs = pod.lastMs = nowMs;
  }

  list(nowMs: number): RequestTally[] {
    const all = [...this.#pods.values()].flatMap((pod) => pod.all);
    return tallyWindowOf(
      all.map(({ untilMs: _, lastMs, ...tally }) => ({ ...tally, agoMs: Math.max(0, Math.round(nowMs - lastMs)) })),
    );
  }

  /** An idle Pod makes room. If all are busy, further ones count together, and cannot be named. */
  #admit(endpoint: string, nowMs: number): PodTallies {
    const pods = this.#pods;
    if (pods.size >= TALLIED_PODS_MAX)
      for (const [name, { lastMs }] of pods) if (nowMs - lastMs > SPAN_MS.served) pods.delete(name);
    return pods.getOrInsert(pods.size < TALLIED_PODS_MAX ? endpoint : '', {
      all: [],
      served: undefined,
      lastMs: nowMs,
    });
  }
}
