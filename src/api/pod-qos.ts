/** The quality of service of a Pod, from its requests and limits for cpu and memory. Pure. */
import type { ResourceRequirements } from './objects/container.ts';
import type { Pod } from './objects/pod.ts';
import { compareQuantity, parseQuantity } from './quantity.ts';

const COUNTED = ['cpu', 'memory'];

export type QosClass = 'Guaranteed' | 'Burstable' | 'BestEffort';

/** Returns a Pod's QoS class. Pod-level requests or limits (KEP-2837) take precedence over those of its containers. */
export function qosClassOf({ spec }: Pod): QosClass {
  const own = spec?.resources;
  const parts: (ResourceRequirements | undefined)[] =
    own !== undefined && Object.keys({ ...own.requests, ...own.limits }).length > 0
      ? [own]
      : [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])].map(({ resources }) => resources);
  const isSet = (part: ResourceRequirements | undefined): boolean =>
    COUNTED.some((name) => amount(part, 'limits', name) ?? amount(part, 'requests', name));
  if (!parts.some(isSet)) return 'BestEffort';
  const isGuaranteed = parts.every((part) =>
    COUNTED.every((name) => {
      const limit = amount(part, 'limits', name);
      const request = amount(part, 'requests', name) ?? limit;
      return limit !== undefined && request !== undefined && isSame(limit, request);
    }),
  );
  return isGuaranteed ? 'Guaranteed' : 'Burstable';
}

/** Returns a request or limit. An amount of 0 counts as absent. */
function amount(part: ResourceRequirements | undefined, sort: 'limits' | 'requests', name: string): string | undefined {
  const text = part?.[sort]?.[name];
  return text === undefined || isSame(text, '0') ? undefined : text;
}

function isSame(a: string, b: string): boolean {
  return compareQuantity(parseQuantity(a), parseQuantity(b)) === 0;
}
