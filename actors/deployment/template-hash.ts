/**
 * Computes the hash of a Pod template. Equal templates must give equal hashes on every node and in every release, since
 * the hash is part of a ReplicaSet's name. It is FNV-1a over canonical JSON, encoded in the alphabet that Kubernetes
 * uses for names (no vowels, so no words). The value differs from Kubernetes' hash; nothing compares the two.
 */
import { withImpliedValues } from '#src/api/always-written.ts';
import type { PodTemplateSpec } from '#src/api/objects/pod.ts';
import { fnvBytes64 } from '#src/base/fnv1a.ts';

const ALPHABET = 'bcdfghjklmnpqrstvwxz2456789';

export function templateHash(template: PodTemplateSpec | undefined, collisionCount = 0): string {
  const text = canonical(withImpliedValues('io.k8s.api.core.v1.PodTemplateSpec', template));
  const hash = fnvBytes64(new TextEncoder().encode(`${text}${collisionCount > 0 ? collisionCount : ''}`));
  // XOR the two halves, because either half of FNV alone is weak for inputs that differ only in the last characters.
  const folded = Number((hash >> 32n) ^ (hash & 0xffffffffn));
  return String(folded)
    .split('')
    .map((digit) => ALPHABET[digit.charCodeAt(0) % ALPHABET.length])
    .join('');
}

/** Serializes a value as JSON with sorted keys and without undefined members. */
function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? 'null';
  const entries = Object.entries(value)
    .filter(([, member]) => member !== undefined)
    .toSorted(([a], [b]) => (a < b ? -1 : 1));
  return `{${entries.map(([key, member]) => `${JSON.stringify(key)}:${canonical(member)}`).join(',')}}`;
}
