/**
 * Normalizes objects so that runs in different clusters can be compared. Each cluster has its own ports, address ranges
 * and CAs. Wherever a run has not changed such a value, it is replaced with the value from the experiment's first
 * cluster.
 */
import { deepEqual, type KubeObject } from '#src/api/object.ts';

export interface InitialClusterState {
  /** The objects of a new cluster. */
  objects: readonly KubeObject[];
  /** The cluster's CA certificate, which its controllers copy into every namespace and into token Secrets. */
  authorityPem: string;
}

const keyOf = ({ kind, metadata }: KubeObject): string => `${kind}/${metadata?.namespace}/${metadata?.name}`;

/**
 * Returns a function that rewrites an object of the cluster `own` with the initial values of the cluster `standard`.
 */
export function createObjectNormalizer(
  own: InitialClusterState,
  standard: InitialClusterState,
): (object: KubeObject) => KubeObject {
  if (own === standard) return (object) => object;
  const ownObjects = new Map(own.objects.map((object) => [keyOf(object), object]));
  const standardObjects = new Map(standard.objects.map((object) => [keyOf(object), object]));
  const authorities = new Map<unknown, string>([
    [own.authorityPem, standard.authorityPem],
    [btoa(own.authorityPem), btoa(standard.authorityPem)],
  ]);
  return (object) => {
    const before = ownObjects.get(keyOf(object));
    const other = standardObjects.get(keyOf(object));
    if (before === undefined || other === undefined)
      return JSON.parse(
        JSON.stringify(object),
        (_name, value: unknown) => authorities.get(value) ?? value,
      ) as KubeObject;
    const translated = merged(object, before, other) as KubeObject;
    // Keep these fields, which identify objects and their order within this cluster.
    const { uid, resourceVersion, ownerReferences } = object.metadata ?? {};
    return { ...translated, metadata: { ...translated.metadata, uid, resourceVersion, ownerReferences } } as KubeObject;
  };
}

/** Returns `value` with every part that still equals `before` replaced by the corresponding part of `other`. */
function merged(value: unknown, before: unknown, other: unknown): unknown {
  if (deepEqual(value, before)) return other;
  if (![value, before, other].every((one) => typeof one === 'object' && one !== null)) return value;
  const member = (name: string | number, item: unknown): unknown =>
    merged(item, (before as Record<string, unknown>)[name], (other as Record<string, unknown>)[name]);
  if (Array.isArray(value)) return value.map((item, at) => member(at, item));
  return Object.fromEntries(Object.entries(value as object).map(([name, item]) => [name, member(name, item)]));
}
