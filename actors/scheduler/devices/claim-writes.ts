/** Writes the allocations and reservations of the Pods' ResourceClaims before the Pods are bound. */
import { isApiError } from '#src/api/api-error.ts';
import { RESOURCE_CLAIM_FINALIZER } from '#src/api/device-claims.ts';
import { formatTime } from '#src/api/object.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Write, Client } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PodBinding } from '../binder.ts';
import type { PodInfo } from '../pod-info.ts';
import { writeUntilOutcomeKnown, type LeaderWriteContext } from '../write-retries.ts';
import { RESOURCE_CLAIMS_API_REF } from './device-informers.ts';
import { CLAIM_CONSUMERS_MAX, type DeviceTracker } from './devices.ts';

export interface ResourceClaimWriter {
  /**
   * Reserves the ResourceClaims, and returns the bindings whose claims were all reserved. `failed` is called for each
   * remaining binding.
   */
  reserve(
    bindings: readonly PodBinding[],
    writeContext: LeaderWriteContext,
    failed: (binding: PodBinding, error: unknown) => void,
  ): Promise<PodBinding[]>;
}

/** The Pods for which each claim is to be reserved, keyed by the claim's `namespace/name`. */
type Users = ReadonlyMap<string, ReadonlySet<PodInfo>>;

export function createResourceClaimWriter(setup: {
  client: Client;
  clock: Clock;
  log: Log;
  devices: DeviceTracker;
}): ResourceClaimWriter {
  const { client, clock, log, devices } = setup;

  /** Returns the errors by claim. Written claims are put into `devices` at once, before the watch delivers them. */
  const writeAll = async (writes: ReadonlyMap<string, Write>, term: number): Promise<Map<string, unknown>> => {
    const errors = new Map<string, unknown>();
    if (writes.size === 0) return errors;
    const results = await client.batch([...writes.values()], { term });
    for (const [index, key] of [...writes.keys()].entries()) {
      const result = results[index];
      if (result?.ok === true) devices.setClaim(result.object as ResourceClaim);
      else errors.set(key, result?.error ?? new Error('a claim was not written'));
    }
    return errors;
  };

  /**
   * Returns the Pods whose claim writes were rejected, with the errors. Throws if it is unknown whether a write took
   * effect.
   */
  const writeClaims = async (users: Users, term: number): Promise<Map<PodInfo, Error>> => {
    const errors = await writeAll(protectionWrites(users, devices), term);
    const { writes, refused } = reservations({ users, devices, errors, wallMs: clock.wallMs() });
    for (const [key, error] of await writeAll(writes, term)) errors.set(key, error);
    for (const [key, error] of errors) for (const info of users.get(key) ?? []) refused.set(info, refusal(key, error));
    return refused;
  };

  /** Reads a claim from the store into `devices`. */
  const learn = async (key: string): Promise<void> => {
    const slash = key.indexOf('/');
    try {
      const options = { namespace: key.slice(0, slash) };
      devices.setClaim(await client.get<ResourceClaim>(RESOURCE_CLAIMS_API_REF, key.slice(slash + 1), options));
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
    }
  };

  /**
   * Each write is conditional on one resourceVersion of its claim, so the response to a retry shows whether an earlier
   * attempt took effect or never will. A new leader has applied all writes of the previous leader, so it need not
   * resolve them.
   */
  const write = async (users: Users, writeContext: LeaderWriteContext): Promise<Map<PodInfo, Error>> => {
    const onDoubt = (error: unknown): void =>
      log.warn('the outcome of ResourceClaim updates is unknown; their Pods stay pending', {
        claims: [...users.keys()].slice(0, 10).join(', '),
        error: errorMessageOf(error),
      });
    const attempt = async (isInDoubt: boolean): Promise<Map<PodInfo, Error>> => {
      const refused = await writeClaims(users, writeContext.term);
      // The rejection may be caused by our own earlier write, which the cache may not have seen yet.
      if (isInDoubt && refused.size > 0) await Promise.all([...users.keys()].map(learn));
      return refused;
    };
    try {
      return await writeUntilOutcomeKnown(attempt, writeContext, { clock, onDoubt });
    } catch (error) {
      return new Map([...users.values()].flatMap((pods) => [...pods].map((info) => [info, error as Error])));
    }
  };

  return {
    async reserve(bindings, writeContext, failed) {
      const users = new Map<string, Set<PodInfo>>();
      for (const { info } of bindings) {
        devices.sending(info.uid);
        for (const { claim } of info.devices)
          if (claim !== undefined) users.set(claim, (users.get(claim) ?? new Set()).add(info));
      }
      const refused = await write(users, writeContext);
      const ready: PodBinding[] = [];
      for (const binding of bindings) {
        devices.settled(binding.info.uid);
        const error = refused.get(binding.info);
        if (error === undefined) ready.push(binding);
        else failed(binding, error);
      }
      return ready;
    },
  };
}

const refusal = (key: string, error: unknown): Error => new Error(`resourceclaim ${key}: ${errorMessageOf(error)}`);

/**
 * Builds the writes that add the protection finalizer to claims that lack it, so that they are not deleted while Pods
 * use them.
 */
function protectionWrites(users: Users, devices: DeviceTracker): Map<string, Write> {
  const writes = new Map<string, Write>();
  for (const key of users.keys()) {
    const { metadata } = devices.claim(key) ?? {};
    if (metadata === undefined || metadata.finalizers?.includes(RESOURCE_CLAIM_FINALIZER) === true) continue;
    const { namespace = '', name = '', uid = '' } = metadata;
    const body = { metadata: { uid, finalizers: [RESOURCE_CLAIM_FINALIZER] } };
    const patch = { type: 'strategic', body } as const;
    writes.set(key, { verb: 'patch', resource: RESOURCE_CLAIMS_API_REF, namespace, name, patch });
  }
  return writes;
}

/** The writes that reserve claims for their Pods. Claims that cannot be reserved are added to `errors`. */
function reservations(options: {
  users: Users;
  devices: DeviceTracker;
  errors: Map<string, unknown>;
  wallMs: number;
}): {
  writes: Map<string, Write>;
  /** The Pods that cannot be added because a claim has reached its maximum number of consumers. */
  refused: Map<PodInfo, Error>;
} {
  const { users, devices, errors, wallMs } = options;
  const refused = new Map<PodInfo, Error>();
  const writes = new Map<string, Write>();
  for (const [key, pods] of users) {
    const claim = devices.claim(key);
    const allocation = devices.allocationOf(key);
    if (claim === undefined) errors.set(key, new Error('it is gone'));
    else if (allocation === undefined) errors.set(key, new Error('its devices are taken by now'));
    if (claim === undefined || errors.has(key)) continue;
    const { reservedFor = [] } = claim.status ?? {};
    const more = [...pods].filter(({ uid }) => !reservedFor.some((one) => one.uid === uid));
    const room = Math.max(0, CLAIM_CONSUMERS_MAX - reservedFor.length);
    for (const info of more.slice(room))
      refused.set(info, refusal(key, new Error(`it is in use by ${CLAIM_CONSUMERS_MAX} pods`)));
    const object = reserved(claim, more.slice(0, room), { ...allocation, allocationTimestamp: formatTime(wallMs) });
    if (object !== undefined)
      writes.set(key, { verb: 'update', resource: RESOURCE_CLAIMS_API_REF, subresource: 'status', object });
  }
  return { writes, refused };
}

/** Returns the claim with these Pods added to `reservedFor`; undefined if they are all there already. */
function reserved(
  claim: ResourceClaim,
  more: readonly PodInfo[],
  found: NonNullable<ResourceClaim['status']>['allocation'],
): ResourceClaim | undefined {
  if (more.length === 0 && claim.status?.allocation !== undefined) return undefined;
  const allocation = claim.status?.allocation ?? found;
  const added = more.map(({ pod, uid }) => ({ resource: 'pods', name: pod.metadata.name ?? '', uid }));
  const reservedFor = [...(claim.status?.reservedFor ?? []), ...added];
  return { ...claim, status: { ...claim.status, allocation, reservedFor } };
}

/**
 * Builds the writes that deallocate the claims of an unschedulable Pod, so that they no longer tie it to a node. Claims
 * that other Pods use are left alone.
 */
export function buildClaimReleaseWrites({ devices: own, uid }: PodInfo, devices: DeviceTracker): Write[] {
  return own.flatMap(({ claim: key }): Write[] => {
    const claim = key === undefined ? undefined : devices.claim(key);
    const { allocation, reservedFor = [] } = claim?.status ?? {};
    if (claim === undefined || allocation === undefined || reservedFor.some((one) => one.uid !== uid)) return [];
    const { allocation: _given, reservedFor: _users, ...status } = claim.status ?? {};
    const object: ResourceClaim = { ...claim, status };
    return [{ verb: 'update', resource: RESOURCE_CLAIMS_API_REF, subresource: 'status', object }];
  });
}
