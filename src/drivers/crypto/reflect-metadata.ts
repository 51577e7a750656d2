/**
 * A minimal polyfill of the Reflect metadata proposal. tsyringe, a dependency of @peculiar/x509, calls three of its
 * functions while loading, fails without them, and ships no polyfill. Import this file before @peculiar/x509. The full
 * polyfill that acme-client ships builds on the functions that it finds, and needs three more.
 * Owns: the global it patches.
 * Imports: nothing.
 */
type Metadata = Map<unknown, Map<unknown, unknown>>;

interface ReflectWithMetadata {
  getMetadata?: (key: unknown, target: object) => unknown;
  getOwnMetadata?: (key: unknown, target: object) => unknown;
  defineMetadata?: (key: unknown, value: unknown, target: object) => void;
  hasOwnMetadata?: (key: unknown, target: object) => boolean;
  getOwnMetadataKeys?: (target: object) => unknown[];
  deleteMetadata?: (key: unknown, target: object) => boolean;
}

const byTarget: Metadata = new Map();
const patched = Reflect as ReflectWithMetadata;

patched.defineMetadata ??= (key, value, target) => {
  const own = byTarget.get(target) ?? new Map<unknown, unknown>();
  byTarget.set(target, own.set(key, value));
};
patched.getOwnMetadata ??= (key, target) => byTarget.get(target)?.get(key);
patched.hasOwnMetadata ??= (key, target) => byTarget.get(target)?.has(key) === true;
patched.getOwnMetadataKeys ??= (target) => [...(byTarget.get(target)?.keys() ?? [])];
patched.deleteMetadata ??= (key, target) => byTarget.get(target)?.delete(key) === true;
patched.getMetadata ??= (key, target) => {
  for (let at: object | null = target; at !== null; at = Reflect.getPrototypeOf(at)) {
    const own = byTarget.get(at);
    if (own?.has(key) === true) return own.get(key);
  }
  return undefined;
};
