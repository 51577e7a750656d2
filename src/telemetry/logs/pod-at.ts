/** Finds the Pod that has a given IP address, on whichever node it runs. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import type { TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import { TELEMETRY_NODE_REQUEST_MS_MAX } from './settings-watch.ts';

/** How long a result is cached. It must expire because another Pod may get the address. */
const KEPT_MS = 10_000;
const POD_FACTS_BYTES = 2048;

/**
 * Creates a function that finds a Pod by its IP address. `question` is the name of the request that it sends to the
 * other nodes.
 */
export function createPodByIpLookup(
  {
    askNode,
    askOthers,
    clock,
  }: { askNode: TelemetrySubsystemOptions['askNode']; askOthers: TelemetrySubsystemOptions['askOthers']; clock: Clock },
  question: string,
): (ip: string) => Promise<TelemetryPodInfo | undefined> {
  const known = new BoundedCache<string, { untilMs: number; pod: Promise<TelemetryPodInfo | undefined> }>({
    bytesMax: 16 * MIB,
    idle: { clock, ms: KEPT_MS },
  });
  const ask = async (ip: string): Promise<TelemetryPodInfo | undefined> => {
    const own = (await askNode(
      'logs.sender',
      { ip },
      { timeoutMs: TELEMETRY_NODE_REQUEST_MS_MAX },
    )) as TelemetryPodInfo | null;
    if (own !== null) return own;
    const { answers } = await askOthers(question, { ip }, { timeoutMs: TELEMETRY_NODE_REQUEST_MS_MAX });
    return answers.map(({ answer }) => answer as TelemetryPodInfo | null).find((pod) => pod !== null) ?? undefined;
  };
  return (ip) => {
    const found = known.get(ip);
    if (found !== undefined && found.untilMs > clock.monotonicMs()) return found.pod;
    const pod = ask(ip);
    known.set(ip, { untilMs: clock.monotonicMs() + KEPT_MS, pod }, POD_FACTS_BYTES);
    pod.catch(() => known.delete(ip));
    return pod;
  };
}
