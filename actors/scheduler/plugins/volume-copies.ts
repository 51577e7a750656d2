/** Prefers nodes that have an in-sync copy of the Pod's replicated volumes, because they read from their own disk. */
import { NODE_SCORE_MAX, type SchedulerPlugin } from '../framework.ts';

export const volumeCopyLocalityPlugin: SchedulerPlugin = {
  name: 'VolumeCopies',
  score({ claims }, { storage }) {
    if (claims.length === 0 || storage.wholeCopies === undefined) return undefined;
    const copies = claims.flatMap((claim) => {
      const slash = claim.indexOf('/');
      const name = storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.volumeName ?? '';
      const volume = name === '' ? undefined : storage.volume(name);
      const nodes = volume && storage.wholeCopies?.(volume);
      return nodes === undefined ? [] : [nodes];
    });
    if (copies.length === 0) return undefined;
    return {
      score: ({ name }) =>
        Math.floor((NODE_SCORE_MAX * copies.filter((nodes) => nodes.includes(name)).length) / copies.length),
    };
  },
};
