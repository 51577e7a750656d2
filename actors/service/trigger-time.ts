/** The annotation from which proxies measure how long a change of a Pod took to reach them. Pure. */
import { findCondition, type ObjectMeta } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoints, EndpointSlice, Service } from '#src/api/objects/service.ts';
import { isPodReady } from '#src/api/pod-state.ts';

export const ENDPOINTS_TRIGGER_TIME_ANNOTATION = 'endpoints.kubernetes.io/last-change-trigger-time';

/**
 * Returns the trigger time: the creation of a Service that has no slices yet, or else the earliest readiness change
 * that the slices do not show. Undefined if the cause has no known time, such as a Pod's deletion.
 */
export function endpointsTriggerTime(
  service: Service,
  before: readonly EndpointSlice[],
  after: readonly EndpointSlice[],
  pods: readonly Pod[],
): string | undefined {
  if (before.length === 0) return service.metadata.creationTimestamp;
  const servingIn = (slices: readonly EndpointSlice[]) =>
    new Map(
      slices.flatMap(({ endpoints = [] }) => endpoints.map((one) => [one.targetRef?.uid, one.conditions?.serving])),
    );
  const shown = servingIn(before);
  const written = servingIn(after);
  return pods
    .filter((pod) => written.has(pod.metadata.uid) && shown.get(pod.metadata.uid) !== isPodReady(pod))
    .flatMap((pod) => findCondition(pod.status?.conditions, 'Ready')?.lastTransitionTime ?? [])
    .toSorted()[0];
}

/**
 * Returns the trigger time for Endpoints that lag behind their slices, as when a leader stopped between the two writes.
 */
export function laggingEndpointsTriggerTime(
  slices: readonly EndpointSlice[],
  endpoints: Endpoints | undefined,
): string | undefined {
  const revisionOf = (object?: { metadata: ObjectMeta }): number => Number(object?.metadata.resourceVersion ?? 0);
  const [newest] = slices.toSorted((a, b) => revisionOf(b) - revisionOf(a));
  return revisionOf(newest) > revisionOf(endpoints)
    ? newest?.metadata.annotations?.[ENDPOINTS_TRIGGER_TIME_ANNOTATION]
    : undefined;
}

export function withEndpointsTriggerTime<T extends { metadata: ObjectMeta }>(object: T, time: string | undefined): T {
  const { annotations: { [ENDPOINTS_TRIGGER_TIME_ANNOTATION]: _earlier, ...others } = {}, ...metadata } =
    object.metadata;
  const annotations = time === undefined ? others : { ...others, [ENDPOINTS_TRIGGER_TIME_ANNOTATION]: time };
  return { ...object, metadata: Object.keys(annotations).length === 0 ? metadata : { ...metadata, annotations } };
}
