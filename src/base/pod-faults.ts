/**
 * The faults that can be injected into Pods: their kinds, the request for one, and the report of what it did. The
 * command, `startCluster`, experiments, the node and the volume process share these. Pure.
 */
import { sumDurationMs } from './durations.ts';
import { errorMessageOf, Fault } from './fault.ts';
import {
  defaultValidator,
  enumValidator,
  integerRangeValidator,
  InvalidFieldError,
  objectValidator,
  optionalValidator,
  parsingValidator,
  textValidator,
} from './validators.ts';

export const POD_FAULT_KINDS = [
  'power',
  'kill',
  'pause',
  'isolate',
  'slow-link',
  'slow-disk',
  'full-disk',
  'disk-errors',
] as const;
export type PodFaultKind = (typeof POD_FAULT_KINDS)[number];
export const POD_FAULT_DIRECTIONS = ['both', 'in', 'out'] as const;
export type PodFaultDirection = (typeof POD_FAULT_DIRECTIONS)[number];

export const POD_FAULT_MS_MAX = 3_600_000;
const FOR_MS_DEFAULT = 10_000;
const BY_MS_DEFAULT = 100;
const BY_MS_MAX = 10_000;

export interface PodFaultRequest {
  kind: PodFaultKind;
  /** `pod/NAME`, `node/NAME` or a label selector. */
  target: string;
  namespace: string;
  /** 0 for the kinds that have no duration. */
  forMs: number;
  /** The delay of `slow-link` and `slow-disk`. */
  byMs: number;
  /** The Pods from which `isolate` cuts the target off, written like a target. If absent: everybody. */
  from: string | undefined;
  direction: PodFaultDirection;
  /** Decides which unflushed writes `power` keeps. */
  seed: number;
}

/** What a fault did to one Pod. */
export interface PodFaultEffect {
  /** `NAMESPACE/NAME`. */
  pod: string;
  /** False if the fault met nothing: no packet, no request to the disk. */
  acted: boolean;
  /** For example "dropped 14 packets". */
  did: string;
  /** For a fault of the disk: the Pod's writable storage that it does not reach. */
  notReached: string[];
  /**
   * For a fault of the disk: `missed` if the Pod has lately written only to storage that it does not reach, and `unknown` if
   * its volumes do not show where it writes. Absent after a power cut of a Pod whose volumes have no files.
   */
  data?: 'reached' | 'missed' | 'unknown' | undefined;
}

/** The state of Kontiki's own parts on one node. */
export interface NodeInstrumentReport {
  node: string;
  /** Changes when the node's process restarts. Absent if it does not answer. */
  startId?: string;
  /** Each names a part, and what has happened to it. */
  failures: string[];
}

/** The route answers with one line of JSON for each of these: `began`, and then `ended` or `failed`. */
export type PodFaultProgress =
  | { type: 'began'; pods: string[] }
  | { type: 'ended'; effects: PodFaultEffect[] }
  | { type: 'failed'; message: string };

/** The node's request to its volume process. `paths` asks where these volumes are mounted, and `end` is answered with counts. */
export type DeviceFaultRequest = { paths: string[] } | { begin: DeviceFault } | { end: { id: string } };

export interface DeviceFault extends Pick<PodFaultRequest, 'forMs' | 'byMs' | 'seed'> {
  id: string;
  kind: 'power' | 'slow-disk' | 'disk-errors';
  volumes: string[];
}

export interface DeviceFaultCounts {
  /** The requests that were delayed or failed. */
  requests: number;
  /** The blocks that the device had taken but not flushed when its power was cut. */
  keptBlocks: number;
  lostBlocks: number;
}

const durationValidator = (maxMs: number, want: string) =>
  parsingValidator((text) => {
    const ms = /^(\d+(\.\d+)?(ms|s|m|h))+$/.test(text) ? Math.round(sumDurationMs(text)) : 0;
    return ms >= 1 && ms <= maxMs ? ms : undefined;
  }, want);

const TARGET = textValidator(
  (text) => /^(pod|node)\/[a-z0-9][-a-z0-9.]*$/.test(text) || /=|\s(in|notin)\s*\(/.test(text),
  'pod/NAME, node/NAME, or a label selector such as app=db',
);

/** The name of `slow-link` up to 0.7.0. Requests may still have it, and nodes use it among themselves, for the sake of upgrades. */
export const FORMER_SLOW_LINK = 'delay';
export const readPodFaultKind = (value: unknown, field = 'kind'): PodFaultKind =>
  enumValidator(POD_FAULT_KINDS)(value === FORMER_SLOW_LINK ? 'slow-link' : value, field);

const REQUEST = objectValidator({
  kind: readPodFaultKind,
  target: TARGET,
  namespace: defaultValidator(textValidator(/^[a-z0-9][-a-z0-9]{0,62}$/, 'the name of a namespace'), 'default'),
  for: optionalValidator(durationValidator(POD_FAULT_MS_MAX, 'a time with its unit, such as 10s, and at most 1h')),
  by: optionalValidator(durationValidator(BY_MS_MAX, 'a time with its unit, such as 100ms, and at most 10s')),
  from: optionalValidator(TARGET),
  direction: optionalValidator(enumValidator(POD_FAULT_DIRECTIONS)),
  seed: optionalValidator(integerRangeValidator(0, 2 ** 32)),
});

const KINDS_WITH_OPTION = {
  for: POD_FAULT_KINDS.filter((kind) => kind !== 'power' && kind !== 'kill'),
  by: ['slow-link', 'slow-disk'],
  from: ['isolate'],
  direction: ['isolate'],
  seed: ['power'],
} satisfies Record<string, PodFaultKind[]>;

/** Checks a request as users write it, and fills in the defaults. Faults: POD_FAULT_REQUEST, caused by an InvalidFieldError. */
export function parsePodFaultRequest(given: unknown): PodFaultRequest {
  try {
    const request = REQUEST(given, '');
    const { kind, target, namespace, from, direction = 'both', seed = 1 } = request;
    for (const [option, kinds] of Object.entries<readonly PodFaultKind[]>(KINDS_WITH_OPTION))
      if (option in request && !kinds.includes(kind))
        throw new InvalidFieldError(option, `is not for ${kind}, only for ${kinds.join(', ')}; leave it out`);
    const forMs = kind === 'power' || kind === 'kill' ? 0 : (request.for ?? FOR_MS_DEFAULT);
    return { kind, target, namespace, forMs, byMs: request.by ?? BY_MS_DEFAULT, from, direction, seed };
  } catch (error) {
    throw new Fault('POD_FAULT_REQUEST', errorMessageOf(error), 'never', error);
  }
}

/** Returns the name in a target of the form `node/NAME`, whose Pods may be in any namespace. */
export const faultTargetNodeOf = (target: string): string | undefined => /^node\/([-a-z0-9.]+)$/.exec(target)?.[1];

/** Returns the selector that lists the Pods of a target. */
export function podListOptionsOf(target: string): { fieldSelector: string } | { labelSelector: string } {
  const [, type, name] = /^(pod|node)\/([-a-z0-9.]+)$/.exec(target) ?? [];
  if (type === undefined) return { labelSelector: target };
  return { fieldSelector: `${type === 'pod' ? 'metadata.name' : 'spec.nodeName'}=${name}` };
}

/** Describes a fault's effect on one Pod, in one line and one more for storage that it did not reach. */
export const formatPodFaultEffect = ({ pod, did, notReached, data }: PodFaultEffect): string[] => [
  `${pod}: ${did}`,
  ...(notReached.length === 0
    ? []
    : [`${pod}: not reached: ${notReached.join(', ')}${data === 'missed' ? ', where it writes its files' : ''}`]),
];
