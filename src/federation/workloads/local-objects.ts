/** The objects of this cluster that policies and placements concern: a copy of each kind that is in use, and of no other. */
import type { KubeObject } from '#src/api/object.ts';
import { NAMESPACES, type ResourceRef } from '#src/api/resources.ts';
import { createCache, type Cache, type CacheSetup } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import type { OverridePolicy } from '../placement/overrides.ts';
import type { PropagationPolicy } from '../placement/member.ts';
import { keyOfObject, typeOf, type ObjectKey, type TypeName, sameItems, Steady } from './records.ts';
import { isApiError } from '#src/api/api-error.ts';
import {
  CHANGES_ANNOTATION,
  FEDERATION_MANAGER as MANAGER,
  HERE_ANNOTATION,
  HOME_LABEL,
  STATUS_HERE_ANNOTATION,
} from '#src/api/well-known.ts';
import type { Client } from '#src/client/client.ts';
import type { Kind } from '#src/api/kinds.ts';
import { KEEP_ANNOTATION, FORMER_HOME_ANNOTATION } from './copies.ts';
import { ADDED_ANNOTATION, editOf, excessOf, FORM_ANNOTATION, type Step } from './edits.ts';
import { hasOwnObjects, openNamespace, type LocalWriter } from './openings.ts';

export const POLICY_GROUP = 'policy.karmada.io/v1alpha1';
const POLICIES = ['PropagationPolicy', 'ClusterPropagationPolicy'];
const OVERRIDES = ['OverridePolicy', 'ClusterOverridePolicy'];
export const CLUSTER_TYPE = 'cluster.karmada.io/v1alpha1/Cluster';
export const POLICY_TYPES = [...POLICIES, ...OVERRIDES].map((kind) => `${POLICY_GROUP}/${kind}`);
/** A federation spreads at most so many kinds; each costs a copy in memory. */
const KINDS_MAX = 100;

/** A watch that has not delivered all changes after this time has trouble. */
const CATCH_UP_MS = 5_000;

const typesOf = (kinds: readonly string[]): TypeName[] => kinds.map((kind) => `${POLICY_GROUP}/${kind}`);

export class LocalObjects {
  readonly #setup: CacheSetup;
  readonly #cache: Cache;
  readonly #changed: () => void;
  readonly #informers = new Map<TypeName, Informer<KubeObject>>();
  readonly #policies = new Steady<KubeObject[]>(sameItems);
  readonly #overrides = new Steady<KubeObject[]>(sameItems);
  /** Objects that lacked their type when they were listed. */
  readonly #typed = new WeakMap<KubeObject, KubeObject>();

  /** `changed` is called after each change of an object that is watched. */
  constructor(setup: CacheSetup, changed: () => void) {
    this.#setup = setup;
    this.#cache = createCache(setup);
    this.#changed = changed;
  }

  /** Watches these types from now on, and no others. Returns true when all of them have been listed. */
  use(types: Iterable<TypeName>): boolean {
    const wanted = new Set([...types].slice(0, KINDS_MAX));
    const served = new Map(this.#setup.client.kinds().map((kind) => [typeOf(kind), kind]));
    for (const [type, informer] of this.#informers) {
      if (wanted.has(type) && served.has(type)) continue;
      informer.stop();
      this.#informers.delete(type);
    }
    for (const type of wanted) {
      const kind = served.get(type);
      if (kind !== undefined && !this.#informers.has(type)) this.#informers.set(type, this.#begin(kind));
    }
    return [...this.#informers.values()].every((informer) => informer.isSynced());
  }

  /** Waits until the objects are as new as this node's store was at the call. Returns false when that takes too long. */
  async catchUp(): Promise<boolean> {
    const late = Promise.withResolvers<boolean>();
    const timer = this.#setup.clock.after(CATCH_UP_MS, () => late.resolve(false));
    const all = Promise.all([...this.#informers.values()].map((informer) => informer.caughtUp()));
    const isInTime = await Promise.race([all.then(() => true), late.promise]);
    timer.cancel();
    return isInTime;
  }

  #begin(kind: ResourceRef): Informer<KubeObject> {
    const informer = this.#cache.whole(kind);
    informer.onChange(this.#changed);
    informer.start();
    return informer;
  }

  stop(): void {
    for (const informer of this.#informers.values()) informer.stop();
    this.#informers.clear();
  }

  /** Whether all objects of a type are known. */
  has(type: TypeName): boolean {
    return this.#informers.get(type)?.isSynced() === true;
  }

  /** The resource of a type; undefined when this cluster does not serve it. */
  resourceOf(type: TypeName): ResourceRef | undefined {
    return this.#informers.get(type)?.resource;
  }

  /** The same array as long as no policy has changed. */
  policies(): PropagationPolicy[] {
    return this.#policies.of(this.#all(typesOf(POLICIES))) as PropagationPolicy[];
  }

  /** The same array as long as no override has changed. */
  overrides(): OverridePolicy[] {
    return this.#overrides.of(this.#all(typesOf(OVERRIDES))) as OverridePolicy[];
  }

  objects(): Map<ObjectKey, KubeObject> {
    const types = [...this.#informers.keys()].filter((type) => type !== CLUSTER_TYPE && !type.startsWith(POLICY_GROUP));
    return new Map(this.#all(types).map((object) => [keyOfObject(object), object]));
  }

  of<T extends KubeObject>(type: TypeName): T[] {
    return this.#all([type]) as T[];
  }

  #all(types: readonly TypeName[]): KubeObject[] {
    return types.flatMap((type) => {
      const slash = type.lastIndexOf('/');
      const head = { apiVersion: type.slice(0, slash), kind: type.slice(slash + 1) };
      return (this.#informers.get(type)?.list() ?? []).map((object) => this.#withType(object, head));
    });
  }

  #withType(object: KubeObject, head: { apiVersion: string; kind: string }): KubeObject {
    if (object.kind !== undefined && object.apiVersion !== undefined) return object;
    let typed = this.#typed.get(object);
    if (typed === undefined) this.#typed.set(object, (typed = { ...object, ...head }));
    return typed;
  }
}

// Carries out the steps of a plan in this cluster, fenced by the term of its leader.

/** Returns the written copy. Throws what the API says. An object that is gone already is no failure. */
export async function performStep(
  writer: LocalWriter,
  resource: ResourceRef,
  step: Step,
): Promise<KubeObject | undefined> {
  const { client, term } = writer;
  const {
    name = '',
    namespace,
    uid,
    resourceVersion,
    labels,
    annotations,
  } = (step.type === 'mark' ? step.object : step.copy).metadata ?? {};
  const place = namespace === undefined ? {} : { namespace };
  const change = async (metadata: object): Promise<unknown> =>
    await client.patch(
      resource,
      name,
      { type: 'merge', body: { metadata: { uid, ...metadata } } },
      { ...place, term, fieldManager: MANAGER },
    );
  try {
    if (step.type === 'apply') return await applyCopy(writer, resource, step.copy);
    if (step.type === 'delete') {
      // With a Namespace goes all that is in it, also what this cluster has there by itself.
      if (step.copy.kind === 'Namespace' && (await hasOwnObjects(writer, name)))
        return await performStep(writer, resource, { ...step, type: 'release' });
      // People may have just changed it, and the others have to hear of that first.
      const preconditions = { ...(uid && { uid }), ...(resourceVersion && { resourceVersion }) };
      await client.delete(resource, name, { ...place, preconditions, term, propagationPolicy: 'Background' });
    } else if (step.type === 'release') {
      await change({
        labels: { [HOME_LABEL]: null },
        annotations: {
          ...{ [FORM_ANNOTATION]: null, [KEEP_ANNOTATION]: null, [ADDED_ANNOTATION]: null, [CHANGES_ANNOTATION]: null },
          ...(annotations?.[KEEP_ANNOTATION] === 'true' ? {} : { [FORMER_HOME_ANNOTATION]: labels?.[HOME_LABEL] }),
        },
      });
    } else {
      const here = step.here ?? null;
      const { status } = step.object as KubeObject & { status?: object };
      // What has run here alone so far has the status of this cluster.
      const isFirst = annotations?.[HERE_ANNOTATION] === undefined && status !== undefined;
      const own =
        here === null
          ? { [STATUS_HERE_ANNOTATION]: null }
          : isFirst && { [STATUS_HERE_ANNOTATION]: JSON.stringify(status) };
      await change({ annotations: { [HERE_ANNOTATION]: here, ...own } });
    }
  } catch (error) {
    // After a conflict the next round sees the copy as it is now.
    const isLater = step.type === 'delete' && isApiError(error, 'Conflict');
    if (step.type === 'apply' || !(isLater || isApiError(error, 'NotFound'))) throw error;
  }
  return undefined;
}

async function applyCopy(writer: LocalWriter, resource: ResourceRef, copy: KubeObject): Promise<KubeObject> {
  const { client, term, federation } = writer;
  const open = async (name: string): Promise<void> => {
    const home = copy.metadata?.labels?.[HOME_LABEL];
    if (federation !== undefined && home !== undefined) await openNamespace(writer, name, federation, [home]);
  };
  const { name = '', namespace } = copy.metadata ?? {};
  const options = { ...(namespace === undefined ? {} : { namespace }), term, fieldManager: MANAGER, force: true };
  const apply = async (): Promise<KubeObject> =>
    await client.patch(resource, name, { type: 'apply', body: copy }, options);
  if (copy.kind === 'Namespace' && !(await isThere(client, name))) {
    const written = await apply();
    await open(name);
    return written;
  }
  try {
    return await apply();
  } catch (error) {
    if (namespace === undefined || !isApiError(error, 'NotFound')) throw error;
    // A namespace comes with the first object that needs it.
    await client.create(NAMESPACES, { metadata: { name: namespace } }, { term });
    await open(namespace);
    return await apply();
  }
}

async function isThere(client: Client, namespace: string): Promise<boolean> {
  try {
    await client.get(NAMESPACES, namespace);
    return true;
  } catch (error) {
    if (isApiError(error, 'NotFound')) return false;
    throw error;
  }
}

/**
 * An apply leaves what others have written: an older object of this name, or people whose change was taken back since. That goes. What the
 * cluster then adds again is noted, so that the next leader does not take it for a change that is meant for all clusters.
 */
export async function makeExact(
  { client, term }: LocalWriter,
  kind: Kind,
  { form, written }: { form: KubeObject; written: KubeObject },
): Promise<KubeObject> {
  const { name = '', namespace, uid } = written.metadata ?? {};
  const options = { ...(namespace === undefined ? {} : { namespace }), term, fieldManager: MANAGER };
  const change = async (body: KubeObject): Promise<KubeObject> =>
    await client.patch(kind, name, { type: 'merge', body: { ...body, metadata: { uid, ...body.metadata } } }, options);
  let stored = written;
  const excess = excessOf(kind, form, written);
  try {
    if (excess !== undefined) stored = await change(excess);
  } catch (error) {
    // Some fields never change.
    if (!isApiError(error, 'Invalid')) throw error;
  }
  const added = editOf(kind, form, stored);
  const note = added === undefined ? undefined : JSON.stringify(added);
  if (stored.metadata?.annotations?.[ADDED_ANNOTATION] === note) return stored;
  return await change({ metadata: { annotations: { [ADDED_ANNOTATION]: note ?? null } } } as unknown as KubeObject);
}

/** Writes the status of an object at home, which is that of all clusters. */
export async function writeStatus(
  writer: LocalWriter,
  resource: ResourceRef,
  object: KubeObject,
  status: object,
): Promise<void> {
  await writer.client.update(resource, { ...object, status } as KubeObject, {
    subresource: 'status',
    term: writer.term,
  });
}

const bindingResource = (binding: KubeObject): ResourceRef => ({
  group: 'work.karmada.io',
  version: 'v1alpha2',
  resource: binding.kind === 'ResourceBinding' ? 'resourcebindings' : 'clusterresourcebindings',
});

export async function writeBinding({ client, term }: LocalWriter, binding: KubeObject): Promise<void> {
  const { name = '', namespace } = binding.metadata ?? {};
  const options = { ...(namespace === undefined ? {} : { namespace }), term, fieldManager: MANAGER, force: true };
  const { status, ...fields } = binding as KubeObject & { status?: object };
  const resource = bindingResource(binding);
  const stored = await client.patch<KubeObject>(resource, name, { type: 'apply', body: fields }, options);
  await client.update(resource, { ...stored, status } as KubeObject, { subresource: 'status', term });
}

/**
 * Gives an object at home the changes that were made to its copies, and returns it. The change was worked out for this version of the object.
 */
export async function writeEdit(
  { client, term }: LocalWriter,
  resource: ResourceRef,
  object: KubeObject,
  change: object,
): Promise<KubeObject> {
  const { name = '', namespace, resourceVersion } = object.metadata ?? {};
  const options = { ...(namespace === undefined ? {} : { namespace }), term, fieldManager: MANAGER };
  const body = { ...change, metadata: { ...(change as KubeObject).metadata, resourceVersion } };
  return await client.patch(resource, name, { type: 'merge', body }, options);
}
