/**
 * Maintains the alpha and beta metadata of Nodes that other programs register. The deprecated OS and architecture
 * labels are kept equal to the current ones, since old manifests select nodes by them. The TTL annotation tells a
 * kubelet not to cache Secrets.
 */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { CACHE_TTL_ANNOTATION } from '#src/api/well-known.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { createKeyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';

const LABELS = ['kubernetes.io/os', 'kubernetes.io/arch'];

/** A merge patch of the metadata; undefined if nothing is missing. */
function changeOf({ metadata: { labels = {}, annotations = {} } }: Node): object | undefined {
  const stale = LABELS.filter((label) => labels[label] !== undefined && labels[`beta.${label}`] !== labels[label]);
  const hasTtl = annotations[CACHE_TTL_ANNOTATION] !== undefined;
  if (stale.length === 0 && hasTtl) return undefined;
  return {
    labels: Object.fromEntries(stale.map((label) => [`beta.${label}`, labels[label]])),
    annotations: hasTtl ? {} : { [CACHE_TTL_ANNOTATION]: '0' },
  };
}

export function createNodeBetaLabelController(context: ControllerContext): ControlLoop {
  const { nodes } = context.informers;
  const loop = createKeyedLoop(context, {
    name: 'node-labels',
    keys: () =>
      nodes
        .list()
        .filter((node) => changeOf(node) !== undefined)
        .map(objectCacheKey),
    async handle(name, term) {
      const node = nodes.get(undefined, name);
      const metadata = node && changeOf(node);
      if (metadata === undefined) return;
      const body = { metadata };
      await context.write(term, { verb: 'patch', resource: NODES, name, patch: { type: 'merge', body } });
    },
  });
  nodes.onChange((type, node) => {
    if (type !== 'DELETED' && changeOf(node) !== undefined) loop.enqueue(objectCacheKey(node));
  });
  return loop;
}
