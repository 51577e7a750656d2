/**
 * The Node objects of the model checker. They have the labels and size of the simulator's nodes, and the same condition
 * for a lost machine.
 */
import { isNodeUnresponsive } from '#src/api/machine-conditions.ts';
import { MACHINE_LOST_CONDITION } from '#src/api/node-grace.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { HOSTNAME_LABEL } from '#src/api/well-known.ts';
import { type ActorStory, storyNodeName } from './story.ts';

const NODE_SIZE = { cpu: '8', memory: '16Gi', 'ephemeral-storage': '100Gi', pods: '110' };
/** The story of a reconciler also plays on a cluster, whose pretended nodes are large. */
const RECONCILER_NODE_SIZE = { ...NODE_SIZE, cpu: '64', memory: '256Gi', pods: '250' };

/** The labels that all nodes share. */
export const PLATFORM_LABELS: Readonly<Record<string, string>> = {
  'beta.kubernetes.io/arch': 'amd64',
  'beta.kubernetes.io/os': 'linux',
  'kubernetes.io/arch': 'amd64',
  'kubernetes.io/os': 'linux',
};

export const storyNodeAddress = (name: string): string => `10.78.0.${name.replace(/\D/g, '')}`;

const LOST = { type: MACHINE_LOST_CONDITION, status: 'True', reason: 'NodeSilent' };
const judged = new WeakMap<KubeObject, Node>();

/**
 * The model of the leader's verdict: a node that has become unresponsive is lost. It follows from the Node itself, so the
 * controllers get it when they read one, and it needs no step of its own.
 */
export function withMachineVerdict(object: KubeObject): KubeObject {
  const node = object as Node;
  if (object.kind !== 'Node' || !isNodeUnresponsive(node)) return object;
  const conditions = [...(node.status?.conditions ?? []), LOST];
  return judged.getOrInsert(object, { ...node, status: { ...node.status, conditions } });
}

export function buildStoryNodes({ nodes, reconciler }: ActorStory): Node[] {
  const size = reconciler === undefined ? NODE_SIZE : RECONCILER_NODE_SIZE;
  return Array.from({ length: nodes }, (_, index) => {
    const name = storyNodeName(index);
    const addresses = [
      { type: 'InternalIP', address: storyNodeAddress(name) },
      { type: 'Hostname', address: name },
    ];
    return {
      apiVersion: 'v1',
      kind: 'Node',
      metadata: { name, labels: { ...PLATFORM_LABELS, [HOSTNAME_LABEL]: name } },
      status: {
        capacity: size,
        allocatable: size,
        conditions: [{ type: 'Ready', status: 'True' }],
        ...(reconciler !== undefined && { addresses }),
      },
    };
  });
}
