/**
 * Test fixture: objects in a real store, which are read, listed and watched as the registry does. They are stored as
 * sent, without defaults, validation, admission or authorization. It loads a third of the code that `apiFixture` does,
 * and suits tests of components that only read.
 */
import { formatTime, type KubeObject } from '#src/api/object.ts';
import { findKindByResource, findKindByName, BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { assert } from '#src/base/errors.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Client, Write } from '#src/client/client.ts';
import { createSimLog } from '#src/sim/log.ts';
import { decodeStoredObject, splitAroundRevision } from '#src/server/registry/bytes.ts';
import { StoreQuota } from '#src/server/registry/store-quota.ts';
import { commitWrite, commitWrites } from '#src/server/registry/writes/commit.ts';
import {
  listConvertedObjects,
  readConvertedObject,
  watchConvertedObjects,
} from '#src/server/registry/extensions/conversion.ts';
import { requireKind, type ServedKinds } from '#src/server/registry/served-kinds.ts';
import type { RegistryCore } from '#src/server/registry/core.ts';
import { EventLoopTurnQueue } from '#src/base/turns.ts';
import { WATCHES_PER_TURN_MAX } from '#src/server/registry/reads/watch.ts';
import { inProcessClient } from '#src/server/registry/in-process-client.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import type { ApiWritePlan, ApiWritePlanner } from '#src/server/registry/writes/plan.ts';
import { DecodedObjectCache, type NamedObject } from '#src/server/registry/reads/raw.ts';
import { alreadyExistsError, notFoundError } from '#src/server/registry/refusals.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { memoryReplica, type MemoryReplica } from './memory-replica.ts';
import { settle } from './virtual.ts';

export interface ObjectsFixture {
  world: SimWorld;
  clock: SimNodeClock;
  replica: MemoryReplica;
  admin: Client;
  log: ReturnType<typeof createSimLog>;
  /** Runs virtual time until the promise settles. */
  run: <T>(promise: Promise<T>) => Promise<T>;
}

/** The served kinds, which are only the built-in ones. Use `apiFixture` for custom resources. */
const BUILT_IN: ServedKinds = {
  all: () => BUILT_IN_KINDS,
  find: findKindByResource,
  lookup: (ref) => Promise.resolve(findKindByResource(ref)),
  of: findKindByName,
};

interface Place {
  namespace?: string | undefined;
  name: string;
}

export function objectsFixture(): ObjectsFixture {
  const world = createSimWorld();
  const clock = world.clock();
  const log = createSimLog(clock);
  const random = createSimRandom(createPrng(1));
  const replica = memoryReplica();
  const { proposer, reader } = replica;
  const parts = {
    decoded: new DecodedObjectCache(),
    kinds: BUILT_IN,
    turnQueue: new EventLoopTurnQueue(clock, WATCHES_PER_TURN_MAX),
  };
  const storeQuota = new StoreQuota({ clock, reader });
  const core = { storeQuota, clock, log, random, proposer, reader, ...parts } as unknown as RegistryCore;
  const run = async <T>(promise: Promise<T>): Promise<T> => await settle(world, promise);
  return { world, clock, replica, log, run, admin: inProcessClient(core, verbsOf(core)) };
}

function verbsOf(core: RegistryCore): RegistryVerbs {
  const keyOf = (kind: ApiKind, { namespace, name }: Place): string =>
    objectStoreKey(kind, kind.namespaced ? namespace : undefined, name);
  const put = (
    kind: ApiKind,
    object: NamedObject,
    outcome: ApiWritePlan['outcome'],
    condition: ApiWritePlan['conditions'][0],
  ): ApiWritePlan => {
    const { name = '', namespace } = object.metadata;
    const key = keyOf(kind, { name, namespace });
    const operations: ApiWritePlan['operations'] = [{ type: 'put', key, ...splitAroundRevision(object) }];
    return { resource: kind, name, outcome, object, conditions: [condition], operations, warnings: [] };
  };
  const found = (view: StoreView, kind: ApiKind, place: Place) => {
    const value = view.get(keyOf(kind, place));
    if (value === undefined) throw notFoundError(kind, place.name);
    const condition = { type: 'modRevision' as const, key: keyOf(kind, place), revision: value.modRevision };
    return { condition, object: decodeStoredObject(value) as NamedObject };
  };

  const created = (
    kind: ApiKind,
    { namespace, object }: { namespace?: string | undefined; object: KubeObject },
  ): ApiWritePlanner => {
    const own = { uid: core.random.uuid(), creationTimestamp: formatTime(core.clock.wallMs()) };
    const metadata = {
      ...(kind.namespaced && namespace !== undefined ? { namespace } : {}),
      ...own,
      ...object.metadata,
    };
    const made = { ...object, apiVersion: kind.apiVersion, kind: kind.kind, metadata } as NamedObject;
    const name = metadata.name ?? '';
    const key = keyOf(kind, { name, namespace: metadata.namespace });
    return (view) => {
      if (view.get(key) !== undefined) throw alreadyExistsError(kind, name, false);
      return put(kind, made, 'created', { type: 'absent', key });
    };
  };
  const plannerOf = (write: Write): ApiWritePlanner => {
    assert('resource' in write, 'this store has no Pods to bind or evict');
    const kind = requireKind(core, write.resource);
    if (write.verb === 'create') return created(kind, write);
    return (view) => {
      const { name = '', namespace } = 'object' in write ? (write.object.metadata ?? {}) : write;
      const { object, condition } = found(view, kind, { name, namespace });
      if (write.verb === 'update') return put(kind, write.object as NamedObject, 'updated', condition);
      if (write.verb === 'patch')
        return put(kind, applyMergePatch(object, write.patch.body) as NamedObject, 'updated', condition);
      const operations: ApiWritePlan['operations'] = [{ type: 'delete', key: condition.key }];
      return { resource: kind, name, outcome: 'removed', object, conditions: [condition], operations, warnings: [] };
    };
  };
  const verbs: Partial<RegistryVerbs> = {
    identity: { user: 'admin', groups: ['system:masters'] },
    get: (kind, place) => readConvertedObject(core, kind, place),
    list: (kind, options) => listConvertedObjects(core, kind, options),
    watch: (kind, options) => watchConvertedObjects(core, kind, options),
    write: (write) => commitWrite(core, plannerOf(write), {}),
    writeAll: (writes) => commitWrites(core, writes.map(plannerOf), {}),
  };
  return verbs as RegistryVerbs;
}
