/**
 * An ordinary rotation leaves connections open. After a theft that is wrong: a link or a watch that was opened with a
 * stolen key would outlive the key. So the change that distrusts stolen roots also raises a counter in the trust bundle,
 * and each process that sees the counter rise closes all its connections. Rightful peers and clients connect again.
 */
import type { NodeKeys } from './identity.ts';

/** Returns a function that tells whether the counter in `keys` has changed since its last call. */
export function watchCompromises(keys: Pick<NodeKeys, 'trust'>): () => boolean {
  let seen = keys.trust.compromises;
  return () => {
    const before = seen;
    seen = keys.trust.compromises;
    return seen !== before;
  };
}
