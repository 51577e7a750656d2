/** Conversion between the versions of one stored object: Events of both groups, HorizontalPodAutoscalers of v1 and v2. */
import { addAlwaysSerializedFields } from './always-written.ts';
import { hpaToV1, hpaToV2 } from './convert-autoscaling.ts';
import { applyAutoscalerV2Defaults } from './defaults/workloads.ts';
import type { ApiKind } from './kind.ts';
import type { KubeObject } from './object.ts';
import type { HorizontalPodAutoscaler as AutoscalerV1 } from './objects/autoscaling-v1.ts';
import type { HorizontalPodAutoscaler as AutoscalerV2 } from './objects/autoscaling-v2.ts';
import type { Event, EventsV1Event } from './objects/event.ts';

const CORE_EVENT = { typeName: 'io.k8s.api.core.v1.Event' };
const AUTOSCALER_V2 = { typeName: 'io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler' };

function isAutoscalerV1(kind: ApiKind): boolean {
  return kind.apiVersion === 'autoscaling/v1' && kind.kind === 'HorizontalPodAutoscaler';
}

/** Converts a stored object to the form `to`; returns the same object if it has that form already. */
export function convertToVersion(to: ApiKind, object: KubeObject): KubeObject {
  if (to.custom !== undefined) return to.custom.fromStored(object);
  if (to.kind === 'Event' && to.group === 'events.k8s.io' && object.apiVersion === 'v1')
    return whole(to, toEventsV1(object as Event));
  if (isAutoscalerV1(to) && object.apiVersion === 'autoscaling/v2') return whole(to, hpaToV1(object as AutoscalerV2));
  return object;
}

/** Adds the fields that the target version always serializes. */
function whole({ typeName }: { typeName: string }, object: KubeObject): KubeObject {
  addAlwaysSerializedFields(typeName, object);
  return object;
}

/** Converts an object of kind `from` to its stored form; returns the same object if it has that form already. */
export function convertToStorageVersion(from: ApiKind, object: KubeObject): KubeObject {
  if (from.custom !== undefined) return from.custom.toStored(object);
  if (from.kind === 'Event' && from.group === 'events.k8s.io')
    return whole(CORE_EVENT, toCoreV1(object as EventsV1Event));
  if (isAutoscalerV1(from)) {
    const stored = hpaToV2(object as AutoscalerV1);
    // An autoscaling/v1 object without a target gets the v2 default. The v1 defaulting cannot set it, since the
    // annotations may hold other metrics.
    applyAutoscalerV2Defaults(stored);
    return whole(AUTOSCALER_V2, stored);
  }
  return object;
}

function toEventsV1(event: Event): EventsV1Event {
  const { involvedObject, message, source, firstTimestamp, lastTimestamp, count, reportingComponent, ...rest } = event;
  return defined<EventsV1Event>({
    ...rest,
    apiVersion: 'events.k8s.io/v1',
    kind: 'Event',
    eventTime: event.eventTime,
    series: event.series as EventsV1Event['series'],
    regarding: involvedObject,
    note: message,
    reportingController: reportingComponent,
    deprecatedSource: source,
    deprecatedFirstTimestamp: firstTimestamp,
    deprecatedLastTimestamp: lastTimestamp,
    deprecatedCount: count,
  });
}

function toCoreV1(event: EventsV1Event): Event {
  const {
    regarding,
    note,
    reportingController,
    deprecatedSource,
    deprecatedFirstTimestamp,
    deprecatedLastTimestamp,
    deprecatedCount,
    ...rest
  } = event;
  return defined<Event>({
    ...rest,
    apiVersion: 'v1',
    kind: 'Event',
    involvedObject: regarding ?? {},
    message: note,
    reportingComponent: reportingController,
    source: deprecatedSource,
    firstTimestamp: deprecatedFirstTimestamp,
    lastTimestamp: deprecatedLastTimestamp,
    count: deprecatedCount,
  });
}

/** Returns a copy of the object without its undefined members. */
function defined<T>(object: { [K in keyof T]: T[K] | undefined }): T {
  const result = { __proto__: null } as unknown as Record<string, unknown>;
  for (const [key, value] of Object.entries(object)) if (value !== undefined) result[key] = value;
  return result as T;
}
