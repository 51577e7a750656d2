/** Tests of the two forms of a local-path PersistentVolume. */
import test from 'ava';
import { asLocalPathVolume, LOCAL_PATH_ROOT_ANNOTATION, localPathOf } from '#src/api/local-path.ts';
import type { Node } from '#src/api/objects/node.ts';
import { SERVER_NODE_LABEL } from '#src/api/well-known.ts';

const current: Node = { metadata: { name: 'a', annotations: { [LOCAL_PATH_ROOT_ANNOTATION]: '/volumes' } } };
const oldAgent: Node = { metadata: { name: 'b' } };
const oldServer: Node = { metadata: { name: 'c', labels: { [SERVER_NODE_LABEL]: '' } } };

for (const [where, node, other, path] of [
  ['on a current node', current, oldAgent, '/volumes/pvc-1/data'],
  ['on a node of an earlier release', oldAgent, current, undefined],
  ['beside a server of an earlier release', current, oldServer, undefined],
] as const)
  test(`a local-path volume ${where} has a ${path ? 'local' : 'csi'} source, and is found again`, (t) => {
    const volume = asLocalPathVolume({ metadata: {} }, { handle: 'pvc-1', node, nodes: [node, other] });
    t.is(volume.spec?.local?.path, path);
    t.is(volume.spec?.csi === undefined, path !== undefined);
    t.deepEqual(localPathOf(volume), { node: node.metadata.name, handle: 'pvc-1' });
  });
