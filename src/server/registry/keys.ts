/** The keys of objects in the store, and marker keys, whose presence is a condition of other writes. */
import { KINDS, findKind, kindOf, type Kind, type Verb } from '#src/api/kinds.ts';
import type { Key, Value } from '#src/base/store/command.ts';
import { kindsOfDefinition, type Definition } from '#src/api/custom/custom-type.ts';
import { decodeValue } from './bytes.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { Reader, StoreView } from '#src/base/store/view.ts';
import { methodNotAllowed } from './refusals.ts';

function prefixOf(kind: Kind, namespace: string | undefined): string {
  // The core group has an empty name: `pods/` becomes `core/pods/`.
  const isCore = kind.storagePrefix.indexOf('/') === kind.storagePrefix.length - 1;
  const base = `/registry/${isCore ? 'core/' : ''}${kind.storagePrefix}`;
  return namespace === undefined ? base : `${base}${namespace}/`;
}

export function objectKey(kind: Kind, namespace: string | undefined, name: string): Key {
  return prefixOf(kind, kind.namespaced ? (namespace ?? '') : undefined) + name;
}

/** All keys below a slash: '0' is the code unit after '/'. */
export function objectRange(kind: Kind, namespace: string | undefined): { from: Key; to: Key } {
  const from = prefixOf(kind, kind.namespaced ? namespace : undefined);
  return { from, to: `${from.slice(0, -1)}0` };
}

/**
 * Exists while a namespace accepts new objects: every create in it has this key as a condition, and its deletion removes the
 * key.
 */
export function openNamespaceKey(namespace: string): Key {
  return `/kontiki/open-namespaces/${namespace}`;
}

/** Exists while a Service owns this address. */
export function serviceIpKey(ip: string): Key {
  return `/kontiki/service-ips/${ip}`;
}

/** Exists while a Service owns this node port. Each protocol has its own ports. */
export function nodePortKey(protocol: string, port: number): Key {
  return `/kontiki/node-ports/${protocol.toLowerCase()}/${port}`;
}

/** Written with every definition of the group. It stays when the definitions are gone. */
export function definitionNamesKey(group: string): Key {
  return `/kontiki/definition-names/${group}`;
}

/** The smallest key after `key`. */
export function keyAfter(key: Key): Key {
  return `${key}\u0000`;
}

/** The counter for the usage of a resource, in the quota with this uid. */
export function quotaCounterKey(namespace: string, uid: string, resource: string): Key {
  return `/kontiki/quota/${namespace}/${uid}/${resource}`;
}

/** Stands in the place of a resource name: this counter holds the requests for a recount. */
export const QUOTA_RECOUNT = 'recount';

// The kinds that are served: the fixed ones and those of the definitions in the store. They are read from the local state each
// time, so that every node serves what it has applied.

/** Definitions whose kinds are kept; others are computed again at each use. */
const READY_DEFINITIONS_MAX = 1000;

export const DEFINITIONS = findKind({
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
}) as Kind;

export interface ServedKinds {
  /** All kinds in the local state. The array is the same as long as nothing has changed. */
  all(): readonly Kind[];
  /** Finds a kind by the names in a URL, in the local state. */
  find(ref: ResourceRef): Kind | undefined;
  /** As `find`, but a quorum confirms that there is no such kind. */
  lookup(ref: ResourceRef): Promise<Kind | undefined>;
  /** Finds a kind by apiVersion and kind. */
  of(apiVersion: string, kind: string): Kind | undefined;
}

interface Ready {
  value: Value;
  kinds: readonly Kind[];
}

/** Linearizable reads outlast one leader election. */
export const CONFIRM_DEADLINE_MS = 10_000;

export function servedKinds(reader: Reader): ServedKinds {
  const ready = new Map<string, Ready>();
  let whole: { kinds: readonly Kind[]; values: readonly Value[] } = { kinds: KINDS, values: [] };

  const kindsOf = (key: string, value: Value): readonly Kind[] => {
    const known = ready.get(key);
    if (known?.value === value) return known.kinds;
    // A fixed kind has precedence: a definition of the same resource is not served.
    const kinds = kindsOfDefinition(decodeValue(value) as unknown as Definition).filter(
      (kind) => findKind(kind) === undefined,
    );
    ready.delete(key);
    ready.set(key, { value, kinds });
    if (ready.size > READY_DEFINITIONS_MAX) ready.delete(ready.keys().next().value ?? '');
    return kinds;
  };

  const findIn = (view: StoreView, ref: ResourceRef): Kind | undefined => {
    const key = objectKey(DEFINITIONS, undefined, `${ref.resource}.${ref.group}`);
    const value = ref.group === '' ? undefined : view.get(key);
    return value === undefined ? undefined : kindsOf(key, value).find((kind) => kind.version === ref.version);
  };

  const all = (): readonly Kind[] => {
    const { items } = reader.local().range({ ...objectRange(DEFINITIONS, undefined), limit: 0 });
    const values = items.map((item) => item.value);
    const same = values.length === whole.values.length && values.every((value, i) => value === whole.values[i]);
    if (!same) {
      const custom = items.flatMap(({ key, value }) => kindsOf(key, value));
      whole = { values, kinds: values.length === 0 ? KINDS : [...KINDS, ...custom] };
    }
    return whole.kinds;
  };

  return {
    all,
    find: (ref) => findKind(ref) ?? findIn(reader.local(), ref),
    async lookup(ref) {
      const known = findKind(ref) ?? findIn(reader.local(), ref);
      if (known !== undefined || ref.group === '') return known;
      // Another node may have reported just now that the definition is established.
      return findIn(await reader.confirm({ type: 'linearizable' }, { deadlineMs: CONFIRM_DEADLINE_MS }), ref);
    },
    of: (apiVersion, name) =>
      kindOf(apiVersion, name) ?? all().find((kind) => kind.apiVersion === apiVersion && kind.kind === name),
  };
}

// Finds the kind for the name of a resource, and checks its verbs.

/** @throws ApiError 404 when the resource is not served. */
export function requireKind(core: { kinds: ServedKinds }, resource: ResourceRef): Kind {
  const kind = core.kinds.find(resource);
  if (kind !== undefined) return kind;
  throw new ApiError(404, 'NotFound', 'the server could not find the requested resource', {
    details: {
      causes: [
        {
          reason: 'UnexpectedServerResponse',
          message: `no resource ${resource.resource} in ${resource.group}/${resource.version}`,
        },
      ],
    },
  });
}

/** @throws ApiError 405 when the kind does not have the verb. */
export function requireVerb(kind: Kind, verb: Verb): void {
  if (!kind.verbs.includes(verb))
    throw methodNotAllowed(`the server does not allow this method on the requested resource`);
}
