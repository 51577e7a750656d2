/** Keeps the deprecated labels for operating system and architecture equal to the current ones: old manifests select nodes by them. */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { objectKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { keyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';

const LABELS = ['kubernetes.io/os', 'kubernetes.io/arch'];

function changesOf({ metadata: { labels = {} } }: Node): [string, string | undefined][] {
  const stale = LABELS.filter((label) => labels[label] !== undefined && labels[`beta.${label}`] !== labels[label]);
  return stale.map((label) => [`beta.${label}`, labels[label]]);
}

export function keepBetaLabels(context: ControllerContext): ControlLoop {
  const { nodes } = context.informers;
  const loop = keyedLoop(context, {
    name: 'node-labels',
    keys: () =>
      nodes
        .list()
        .filter((node) => changesOf(node).length > 0)
        .map(objectKey),
    async handle(name, term) {
      const node = nodes.get(undefined, name);
      const changes = node === undefined ? [] : changesOf(node);
      if (changes.length === 0) return;
      const body = { metadata: { labels: Object.fromEntries(changes) } };
      await context.write(term, { verb: 'patch', resource: NODES, name, patch: { type: 'merge', body } });
    },
  });
  nodes.onChange((type, node) => {
    if (type !== 'DELETED' && changesOf(node).length > 0) loop.look(objectKey(node));
  });
  return loop;
}
