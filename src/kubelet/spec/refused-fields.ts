/** Finds the fields of a Pod that this node does not support, using the tables in src/api/effects/. Pure. */
import { fieldSupportOf } from '#src/api/effects/effects.ts';
import { findTypeSchema } from '#src/api/facts/facts.ts';
import {
  enforcedPodSecurityLevel,
  POD_SECURITY_LEVEL_ANNOTATION,
  processRuntimeRejectionMessage,
} from '#src/api/isolation.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';

const CORE = 'io.k8s.api.core.v1.';

/**
 * A message about the first unsupported field, such as `spec.hostUsers: …`; undefined if the whole Pod is supported.
 */
export function findUnsupportedPodField(pod: Pod, containers: RuntimeInfo['containers']): string | undefined {
  const level = containers === 'hostProcess' ? enforcedPodSecurityLevel(pod) : undefined;
  if (level !== undefined)
    return `metadata.annotations[${POD_SECURITY_LEVEL_ANNOTATION}]: ${processRuntimeRejectionMessage(level)}`;
  return refusedIn(pod.spec, { type: 'PodSpec', path: 'spec', containers });
}

function refusedIn(
  value: unknown,
  at: { type: string; path: string; containers: RuntimeInfo['containers'] },
): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const { containers } = at;
  for (const [name, given] of Object.entries(value)) {
    const effect = fieldSupportOf(at.type, name, containers === 'hostProcess' ? 'process' : 'docker');
    if (effect === undefined || isNothing(given)) continue;
    const path = `${at.path}.${name}`;
    if (effect.is === 'refused' && !effect.except.some((harmless) => deepEqual(harmless, given)))
      return `${path}: ${effect.note}`;
    const field = findTypeSchema(`${CORE}${at.type}`)?.byName.get(name);
    if (effect.is !== 'works' || !field?.type.startsWith(CORE)) continue;
    const type = field.type.slice(CORE.length);
    const parts: [string, unknown][] = Array.isArray(given)
      ? given.map((part: unknown, index) => [`${path}[${index}]`, part])
      : [[path, given]];
    for (const [partPath, part] of parts) {
      const found = refusedIn(part, { type, path: partPath, containers });
      if (found !== undefined) return found;
    }
  }
  return undefined;
}

/** Returns true for an empty field, as sent by clients that serialize every field. */
function isNothing(value: unknown): boolean {
  if (value === undefined || value === null || value === '') return true;
  return typeof value === 'object' && Object.keys(value).length === 0;
}
