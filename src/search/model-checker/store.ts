/**
 * Applies the writes of the model checker with the real API registry: defaults, validation, admission, patches,
 * finalizers and graceful deletion. Each write runs once for each version that it meets, on a store that holds only
 * that object and the story's fixed objects. So rules that span objects, such as quotas, are not modelled. Only an
 * eviction sees more.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { type ApiKind, findKindByName } from '#src/api/kinds.ts';
import { GENERATED_NAME_SUFFIX_LENGTH, generateObjectName } from '#src/api/names.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { NAMESPACES, type ResourceRef, SERVICE_ACCOUNTS } from '#src/api/resources.ts';
import { assert } from '#src/base/errors.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Client, Write } from '#src/client/client.ts';
import { API_ONLY_CLUSTER_ADMIN } from '#src/sim/admin.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import { createServedKinds, type ServedKinds } from '#src/server/registry/served-kinds.ts';
import { createSimLog } from '#src/sim/log.ts';
import { CommittedLog, type CommittedLogEntry } from '#src/search/worlds/federation/log.ts';
import type { StoreWebhooks, WebhookExchange, WebhookReview, WebhookVerdict } from './admission.ts';
import { NotLearnedYet } from './answers.ts';
import { STORY_EPOCH_MS } from './history.ts';
import {
  conditionOf,
  laneOfKind,
  type ObjectChange,
  type ObjectPool,
  type ObjectSlot,
  type ObjectTable,
  type ObjectVersion,
  type PooledWrite,
  remembered,
  uidOf,
} from './objects.ts';
import { writeCountOf } from './reconciler/write-counts.ts';
import { ServiceAllocations } from './service-allocations.ts';
import type { StateDraft } from './state.ts';

/** The answer to a request: the object, or the error. Equal answers are identical. */
export type StoreAnswer = ObjectVersion | Error;

interface Applied {
  readonly to: ObjectVersion | undefined;
  readonly answer: StoreAnswer;
  /** Set if the write has stopped at a webhook. `after` has its outcome for each verdict. */
  readonly open?: { review: WebhookReview; after: Map<WebhookVerdict, Applied> };
}

interface WriteAttempt {
  readonly slot: ObjectSlot;
  readonly from: ObjectVersion | undefined;
  readonly uid: string;
  readonly nowMs: number;
  readonly serial: number;
  /** Those of the webhooks that it has called so far. */
  readonly verdicts: readonly WebhookVerdict[];
}

export const CONFLICT = new ApiError(409, 'Conflict', 'the object has been modified');
export const NOT_FOUND = new ApiError(404, 'NotFound', 'the object does not exist');
const FIXED_UID = '00000000-0000-4000-8000-000000000000';
/** For each kind of class, the resource whose admission reads it. */
export const CLASS_READERS: Readonly<Record<string, string>> = {
  StorageClass: 'persistentvolumeclaims.',
  IngressClass: 'ingresses.networking.k8s.io',
  RuntimeClass: 'pods.',
};
const SERVICE_LANE = laneOfKind('Service');
/** The number of letters that a generated name is made of. */
const NAME_LETTERS = 27;

/** Returns the "random" bytes of the generated name with this number. They give bbbbb, ccccc and so on. */
export function generatedNameBytes(number: number): Uint8Array {
  const bytes = new Uint8Array(GENERATED_NAME_SUFFIX_LENGTH).fill(number % NAME_LETTERS);
  bytes[0]! += Math.floor(number / NAME_LETTERS) % NAME_LETTERS;
  bytes[1]! += Math.floor(number / NAME_LETTERS ** 2);
  return bytes;
}

interface StoreOptions {
  readonly settle: () => Promise<void>;
  readonly isReduced: boolean;
  /** A user's reconciler may create Namespaces and ServiceAccounts. Admission does not see them, so it gets stand-ins. */
  readonly createsPrerequisites: boolean;
}

export class StoryStore {
  readonly models = ['the log'];
  /** Those of a user's operator. */
  webhooks: StoreWebhooks | undefined;
  readonly #pool: ObjectPool;
  readonly #settle: () => Promise<void>;
  readonly #isReduced: boolean;
  readonly #createsPrerequisites: boolean;
  readonly #applied = new Map<PooledWrite, Map<ObjectVersion | string, Map<number, Applied>>>();
  readonly #appliedAmong = new Map<string, ObjectChange[] | Error>();
  readonly #generated = new Map<PooledWrite, ObjectSlot[]>();
  readonly allocations = new ServiceAllocations();
  readonly #errors = new Map<string, Error>();
  /** By `resource.group`. Each new registry would otherwise compile the schema again. */
  readonly #servedKinds = new Map<string, ServedKinds>();
  #fixed: readonly CommittedLogEntry[] = [];
  /** By `resource.group`, the fixed objects with those that only its writes need. Each write replays its log, and a definition can have megabytes. */
  readonly #fixedOf = new Map<string, readonly CommittedLogEntry[]>();

  constructor(pool: ObjectPool, { settle, isReduced, createsPrerequisites }: StoreOptions) {
    this.#pool = pool;
    this.#createsPrerequisites = createsPrerequisites;
    this.#settle = settle;
    this.#isReduced = isReduced;
  }

  /** Creates the namespaces, and the objects that admission reads and that never change. Throws the API's errors. */
  async createFixed(
    namespaces: ReadonlySet<string>,
    objects: readonly { resource: ResourceRef; object: KubeObject }[],
  ): Promise<void> {
    const { client, log } = this.#open([], STORY_EPOCH_MS, FIXED_UID);
    await createMissingObjects(client, defaultNamespaceObjects().filter(isDefault), { isChecked: true });
    const create = (resource: ResourceRef, object: KubeObject, namespace?: string) =>
      client.create(resource, object, { ...(namespace !== undefined && { namespace }) }).catch(unlessItExists);
    for (const name of namespaces)
      await create(NAMESPACES, { apiVersion: 'v1', kind: 'Namespace', metadata: { name } });
    for (const { resource, object } of objects) {
      if (readerOf(object) !== undefined) continue;
      await create(resource, object, object.metadata?.namespace);
      // Every namespace exists by now, and admission reads its labels.
      if (resource === NAMESPACES) {
        const { name = '', labels, annotations } = object.metadata ?? {};
        const body = { metadata: { ...(labels && { labels }), ...(annotations && { annotations }) } };
        await client.patch(resource, name, { type: 'merge', body });
      }
    }
    const account = { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: 'default' } };
    for (const name of namespaces) await create(SERVICE_ACCOUNTS, account, name);
    this.#fixed = log.entries;
    for (const { resource, object } of objects) await this.#createForReader(resource, object);
  }

  async #createForReader(resource: ResourceRef, object: KubeObject): Promise<void> {
    const reader = readerOf(object);
    if (reader === undefined) return;
    const { client, log } = this.#open(this.#fixedOf.get(reader) ?? this.#fixed, STORY_EPOCH_MS, FIXED_UID);
    const created = await client.create(resource, object).catch(unlessItExists);
    if (created?.kind === 'CustomResourceDefinition') this.#pool.kinds.define(created);
    this.#fixedOf.set(reader, log.entries);
    this.#servedKinds.set(reader, createServedKinds(readerOfLog(log)));
  }

  /** Returns the stored versions of the fixed objects of these kinds, for a user's reconciler, which may read them. */
  async listFixed(resources: readonly ResourceRef[]): Promise<ObjectVersion[]> {
    const versions = new Map<ObjectSlot, ObjectVersion>();
    for (const entries of [this.#fixed, ...this.#fixedOf.values()]) {
      const { client } = this.#open(entries, STORY_EPOCH_MS, '');
      for (const resource of resources) {
        const kind = this.#pool.kinds.ofResource(resource)!;
        for (const item of (await client.list(resource)).items) {
          const slot = this.#pool.slotOf(kind, item.metadata?.namespace, item.metadata?.name ?? '');
          const object = { apiVersion: kind.apiVersion, kind: kind.kind, ...item };
          versions.getOrInsertComputed(slot, () => this.#pool.version(slot, object, { entries, serial: 0 }));
        }
      }
    }
    return [...versions.values()];
  }

  /** Applies a write to the draft. `isOutdated` says that its `resourceVersion` is old, even if the content is the same. */
  write(draft: StateDraft, write: PooledWrite, isOutdated = false): StoreAnswer {
    const slot = write.slot ?? this.generatedSlot(write, this.freeNameNumber(draft, write, []));
    const { to, answer: alone } = this.outcomeOf(draft, write, { slot, from: draft.stored(slot), isOutdated });
    const answer = (to?.slot.lane === SERVICE_LANE && this.allocations.refusalOf(draft, write, to)) || alone;
    if (answer instanceof Error) draft.events?.push({ type: 'refused', write, reason: answer.message });
    else draft.commit(slot, to);
    return answer;
  }

  /** Returns what a write would make of a version, without storing it. */
  outcomeOf(
    draft: StateDraft,
    write: PooledWrite,
    { slot, from, isOutdated }: { slot: ObjectSlot; from: ObjectVersion | undefined; isOutdated?: boolean },
  ): Applied {
    if (from !== undefined && write.requires !== undefined)
      if (isOutdated === true || write.requires !== from.object.metadata?.resourceVersion)
        return { to: from, answer: CONFLICT };
    const { nowMs } = draft.history.facts;
    const uid = from === undefined ? this.#freeUid(draft, slot) : '';
    const serial = from?.serial ?? writeCountOf(draft, slot);
    const byVersion = remembered(this.#applied, write, () => new Map<ObjectVersion | string, Map<number, Applied>>());
    const byTime = remembered(byVersion, from ?? `${uid} ${serial}`, () => new Map<number, Applied>());
    const learn = <Key>(outcomes: Map<Key, Applied>, key: Key, verdicts: readonly WebhookVerdict[]): never => {
      const attempt = { slot, from, uid, nowMs, serial, verdicts };
      throw new NotLearnedYet(async () => void outcomes.set(key, await this.#apply(write, attempt)));
    };
    let outcome = byTime.get(nowMs) ?? learn(byTime, nowMs, []);
    for (const verdicts: WebhookVerdict[] = []; outcome.open !== undefined;) {
      const { review, after } = outcome.open;
      const verdict = this.webhooks!.ask(draft, review);
      verdicts.push(verdict);
      outcome = after.get(verdict) ?? learn(after, verdict, verdicts);
    }
    return outcome;
  }

  /** Returns what a write that reads other objects would change among these, or its refusal. */
  outcomeAmong(draft: StateDraft, write: Write, tables: readonly ObjectTable[]): ObjectChange[] | Error {
    const { nowMs } = draft.history.facts;
    const key = `${nowMs} ${tables.map(({ id }) => id).join()} ${JSON.stringify(write)}`;
    const known = this.#appliedAmong.get(key);
    if (known !== undefined) return known;
    const versions = tables.flatMap((table) => table.versions);
    throw new NotLearnedYet(
      async () => void this.#appliedAmong.set(key, await this.#applyAmong(write, versions, nowMs)),
    );
  }

  /**
   * Returns the number of the first generated name to which nothing refers. Real names are random and never return.
   * Giving one out again is the same for every observer once it is forgotten, and keeps the number of states finite.
   */
  freeNameNumber(draft: StateDraft, create: PooledWrite, taken: readonly ObjectSlot[]): number {
    if (!this.#isReduced) return countName(draft);
    for (let number = 0; ; number += 1) {
      const slot = this.generatedSlot(create, number);
      if (!taken.includes(slot) && !draft.mentions(slot)) return number;
    }
  }

  generatedSlot(create: PooledWrite, number: number): ObjectSlot {
    const { write, resource } = create;
    assert(write.verb === 'create', 'only a create has no name');
    const name = (): string =>
      generateObjectName(write.object.metadata?.generateName ?? '', generatedNameBytes(number));
    const slots = remembered(this.#generated, create, () => []);
    return (slots[number] ??= this.#pool.slotOf(resource, write.namespace, name()));
  }

  #freeUid(draft: StateDraft, slot: ObjectSlot): string {
    if (!this.#isReduced) return uidOf(slot, countName(draft));
    for (let incarnation = 0; ; incarnation += 1) {
      const uid = uidOf(slot, incarnation);
      if (!draft.mentions(uid)) return uid;
    }
  }

  async #apply(pooled: PooledWrite, { slot, from, uid, nowMs, serial, verdicts }: WriteAttempt): Promise<Applied> {
    const exchange = this.webhooks?.exchangeOf(pooled, verdicts);
    const fixed = this.#fixedOf.get(`${slot.resource.resource}.${slot.resource.group}`) ?? this.#fixed;
    const { client, log } = this.#open(from?.stored.entries ?? fixed, nowMs, uid, { slot, http: exchange?.http });
    // A fixed object that a reconciler has deleted, such as a Namespace, must not come back.
    const key = objectStoreKey(slot.resource, slot.namespace, slot.name);
    if (from === undefined && log.store.get(key) !== undefined)
      log.commit([{ conditions: [], operations: [{ type: 'delete', key }] }]);
    const write = copyOfWrite(pooled.write);
    if ('object' in write && !pooled.isOfController) {
      const decoded = decodedAsOverHttp(write.object, slot.resource);
      if (decoded instanceof Error)
        return { to: from, answer: remembered(this.#errors, decoded.message, () => decoded) };
      write.object = decoded;
    }
    if (from === undefined && this.#createsPrerequisites) await createPrerequisites(client, write);
    for (const one of exchange?.configurations ?? [])
      await client.create(findKindByName(one.apiVersion!, one.kind!)!, one).catch(unlessItExists);
    const { length } = log.entries;
    if (write.verb === 'create') write.object.metadata = { ...write.object.metadata, name: slot.name };
    if (pooled.requires !== undefined) conditionOf(write)!.resourceVersion = from?.stored.resourceVersion ?? '1';
    const [result] = await client.batch([write], {
      ...(this.#pool.countsWrites && { fieldManager: 'kube-controller-manager' }),
      ...pooled.options,
    });
    if (exchange?.open !== undefined)
      return { to: from, answer: NOT_FOUND, open: { review: exchange.open, after: new Map() } };
    assert(result !== undefined, 'a batch has a result for each write');
    if (!result.ok) return { to: from, answer: remembered(this.#errors, result.error.message, () => result.error) };
    // A dry run stores nothing, but its answer is the object that it would have stored.
    if (pooled.options.dryRun === true)
      return { to: from, answer: this.#pool.version(slot, result.object, { entries: [], serial: -1 }) };
    if (log.entries.length === length) return { to: from, answer: from! };
    const to = await this.#readBack({ client, log }, slot, serial);
    // The update that removes the last finalizer is answered with the object as it has left it.
    const isLastUpdate = to === undefined && this.#pool.countsWrites && write.verb !== 'delete';
    const last = isLastUpdate ? this.#pool.version(slot, result.object, { entries: [], serial: serial + 1 }) : from!;
    return { to, answer: to ?? last };
  }

  async #applyAmong(write: Write, versions: readonly ObjectVersion[], nowMs: number): Promise<ObjectChange[] | Error> {
    const keyOf = ({ resource, namespace, name }: ObjectSlot): string => objectStoreKey(resource, namespace, name);
    const filled = new CommittedLog(this.#fixed);
    const operations = versions.map(({ slot, object, stored: { managedFields } }) => ({
      type: 'put' as const,
      key: keyOf(slot),
      ...splitAroundRevision({ ...object, metadata: { ...object.metadata, managedFields } }),
    }));
    filled.commit([{ conditions: [], operations }]);
    const { client, log } = this.#open(filled.entries, nowMs, '');
    const [result] = await client.batch([copyOfWrite(write)]);
    assert(result !== undefined, 'a batch has a result for each write');
    if (!result.ok) return result.error;
    const changes: ObjectChange[] = [];
    for (const from of versions) {
      const { slot } = from;
      if (log.store.get(keyOf(slot))?.modRevision === filled.store.get(keyOf(slot))?.modRevision) continue;
      changes.push({ slot, to: await this.#readBack({ client, log }, slot, from.serial) });
    }
    return changes;
  }

  async #readBack(
    { client, log }: { client: Client; log: CommittedLog },
    slot: ObjectSlot,
    formerSerial: number,
  ): Promise<ObjectVersion | undefined> {
    const where = slot.namespace === undefined ? {} : { namespace: slot.namespace };
    const object = await client
      .get(slot.resource, slot.name, where)
      .catch((error: unknown) => (isApiError(error, 'NotFound') ? undefined : Promise.reject(error as Error)));
    const serial = this.#isReduced && !this.#pool.countsWrites ? 0 : formerSerial + 1;
    return object && this.#pool.version(slot, object, { entries: log.entries, serial });
  }

  #open(
    entries: readonly CommittedLogEntry[],
    nowMs: number,
    uid: string,
    { slot, http }: { slot?: ObjectSlot; http?: WebhookExchange['http'] | undefined } = {},
  ): { client: Client; log: CommittedLog } {
    const log = new CommittedLog(entries);
    const clock = standingClock(() => nowMs, this.#settle);
    // Each Service must get a cluster IP and node ports of its own, although this store has no other.
    const drawn = fnvText(slot?.key ?? '') >>> 0;
    const random: Random = {
      bytes: (length) => new Uint8Array(length),
      below: (bound) => drawn % bound,
      uuid: () => uid,
    };
    const kinds = slot && this.#servedKinds.get(`${slot.resource.resource}.${slot.resource.group}`);
    const registry = createRegistry({
      clock,
      random,
      log: createSimLog(clock),
      proposer: { propose: (transactions) => Promise.resolve(log.commit(transactions)) },
      reader: readerOfLog(log),
      config: { serviceCidr: '10.96.0.0/16', mountsTokens: this.#createsPrerequisites },
      ...(kinds && { kinds }),
      ...(http && { http }),
    });
    return { client: registry.clientFor(API_ONLY_CLUSTER_ADMIN), log };
  }
}

const readerOfLog = ({ store }: CommittedLog) => ({
  ageMs: () => 0,
  local: () => store,
  confirm: () => Promise.resolve(store),
});

const readerOf = ({ kind = '', metadata }: KubeObject): string | undefined =>
  kind === 'CustomResourceDefinition' ? metadata?.name : CLASS_READERS[kind];

const unlessItExists = (error: unknown) =>
  isApiError(error, 'AlreadyExists') ? undefined : Promise.reject(error as Error);

async function createPrerequisites(client: Client, write: Write): Promise<void> {
  const { namespace } = write;
  if (namespace === undefined) return;
  const body = 'object' in write ? write.object : 'patch' in write ? write.patch.body : undefined;
  const { kind, spec } = (body ?? {}) as Partial<Pod>;
  const create = (resource: ResourceRef, object: KubeObject, where = {}) =>
    client
      .create(resource, { apiVersion: 'v1', ...object }, where)
      .catch((error: unknown) => (isApiError(error) ? undefined : Promise.reject(error as Error)));
  await create(NAMESPACES, { kind: 'Namespace', metadata: { name: namespace } });
  const name = spec?.serviceAccountName || 'default';
  if (kind === 'Pod') await create(SERVICE_ACCOUNTS, { kind: 'ServiceAccount', metadata: { name } }, { namespace });
}

/**
 * The registry's own client takes typed objects, and a manifest may have a number for a quantity, as in `cpu: 1`. Go sends
 * null for an empty field of a custom object, which decoding drops.
 */
function decodedAsOverHttp(object: KubeObject, stored: ApiKind): KubeObject | Error {
  const custom = stored.custom !== undefined && stored.kind === object.kind ? stored : undefined;
  const kind = custom ?? findKindByName(object.apiVersion ?? '', object.kind ?? '');
  try {
    return kind === undefined ? object : decodeObjectOfKind(object, kind, { fieldValidation: 'Ignore' }).object;
  } catch (error) {
    if (isApiError(error)) return error;
    throw error;
  }
}

function copyOfWrite(write: Write): Write {
  if (!('resource' in write)) return structuredClone(write);
  const { resource, ...rest } = write;
  return { ...structuredClone(rest), resource };
}

const isDefault = ({ metadata }: KubeObject): boolean => metadata?.name === 'default';

function countName(draft: StateDraft): number {
  draft.history = draft.history.after('name', ({ named }) => ({ named: named + 1 }));
  return draft.history.facts.named;
}

/** Returns a clock whose timers never fire. The search decides when time passes. */
export function standingClock(nowMs: () => number, settle: () => Promise<void>): Clock {
  const later = (fire: () => void): void => void settle().then(fire);
  return {
    wallMs: nowMs,
    monotonicMs: () => nowMs() - STORY_EPOCH_MS,
    after: () => ({ cancel: () => undefined }),
    soon: later,
    endOfTurn: later,
  };
}
