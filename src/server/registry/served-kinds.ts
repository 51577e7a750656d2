/**
 * The served kinds: the built-in ones, and those of the CRDs in the store. They are read from the local state each
 * time, so every node serves what it has applied.
 */
import { ApiError } from '#src/api/api-error.ts';
import { servedKindsOfCrd } from '#src/api/custom/custom-kinds.ts';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import { type ApiKind, type ApiVerb, BUILT_IN_KINDS, findKindByName, findKindByResource } from '#src/api/kinds.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { decodeStoredObject } from './bytes.ts';
import { objectKeyRange, objectStoreKey } from './keys.ts';
import { methodNotAllowed } from './refusals.ts';

export const CRD_RESOURCE_KIND = findKindByResource({
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
}) as ApiKind;

export interface ServedKinds {
  /** All kinds in the local state. The array is the same as long as nothing has changed. */
  all(): readonly ApiKind[];
  /** Finds a kind by the names in a URL, in the local state. */
  find(ref: ResourceRef): ApiKind | undefined;
  /** Like `find`, but a quorum confirms the result if there is no such kind. */
  lookup(ref: ResourceRef): Promise<ApiKind | undefined>;
  /** Finds a kind by apiVersion and kind. */
  of(apiVersion: string, kind: string): ApiKind | undefined;
}

interface Ready {
  value: StoredValue;
  kinds: readonly ApiKind[];
}

/** The deadline for a linearizable read, long enough to outlast one leader election. */
export const LINEARIZABLE_READ_DEADLINE_MS = 10_000;

export function createServedKinds(reader: StoreReader): ServedKinds {
  /** The kinds of each stored CRD, keyed by its store key. */
  const ready = new Map<string, Ready>();
  let whole: { kinds: readonly ApiKind[]; values: readonly StoredValue[] } = { kinds: BUILT_IN_KINDS, values: [] };

  const kindsOf = (key: string, value: StoredValue): readonly ApiKind[] => {
    const known = ready.get(key);
    if (known?.value === value) return known.kinds;
    // A built-in kind takes precedence, so a CRD for the same resource is not served.
    const kinds = servedKindsOfCrd(decodeStoredObject(value) as unknown as CustomResourceDefinition).filter(
      (kind) => findKindByResource(kind) === undefined,
    );
    ready.set(key, { value, kinds });
    return kinds;
  };

  const findIn = (view: StoreView, ref: ResourceRef): ApiKind | undefined => {
    const key = objectStoreKey(CRD_RESOURCE_KIND, undefined, `${ref.resource}.${ref.group}`);
    const value = ref.group === '' ? undefined : view.get(key);
    return value === undefined ? undefined : kindsOf(key, value).find((kind) => kind.version === ref.version);
  };

  const all = (): readonly ApiKind[] => {
    const { items } = reader
      .local()
      .range({ ...objectKeyRange(CRD_RESOURCE_KIND, undefined), ...UNLIMITED_RANGE_READ });
    const values = items.map((item) => item.value);
    const same = values.length === whole.values.length && values.every((value, i) => value === whole.values[i]);
    if (!same) {
      const custom = items.flatMap(({ key, value }) => kindsOf(key, value));
      const stored = new Set(items.map(({ key }) => key));
      for (const key of ready.keys()) if (!stored.has(key)) ready.delete(key);
      whole = { values, kinds: values.length === 0 ? BUILT_IN_KINDS : [...BUILT_IN_KINDS, ...custom] };
    }
    return whole.kinds;
  };

  return {
    all,
    find: (ref) => findKindByResource(ref) ?? findIn(reader.local(), ref),
    async lookup(ref) {
      const known = findKindByResource(ref) ?? findIn(reader.local(), ref);
      if (known !== undefined || ref.group === '') return known;
      // A confirmed read is needed, because another node may have just reported that the CRD is established.
      return findIn(await reader.confirm({ type: 'linearizable' }, { deadlineMs: LINEARIZABLE_READ_DEADLINE_MS }), ref);
    },
    of: (apiVersion, name) =>
      findKindByName(apiVersion, name) ?? all().find((kind) => kind.apiVersion === apiVersion && kind.kind === name),
  };
}

/** Finds the kind for a resource. @throws ApiError 404 if the resource is not served. */
export function requireKind(core: { kinds: ServedKinds }, resource: ResourceRef): ApiKind {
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

/** Requires the kind to support the verb. @throws ApiError 405. */
export function requireVerb(kind: ApiKind, verb: ApiVerb): void {
  if (!kind.verbs.includes(verb))
    throw methodNotAllowed(`the server does not allow this method on the requested resource`);
}
