/** Faults that the simulator draws: killed or paused processes, and cut links. */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { SimCluster } from './cluster.ts';
import type { SimNode } from './node.ts';

/**
 * Begins a process or link fault on a node, and returns a function that ends it; undefined for other kinds of fault.
 */
export function beginNodeFault(cluster: SimCluster, kind: InjectedFaultKind, node: SimNode): (() => void) | undefined {
  const { name, process } = node;
  const others = cluster.nodes.filter((one) => one !== node).map((one) => one.name);
  switch (kind) {
    case 'kill':
    case 'power':
      cluster.crash(name, kind === 'kill' ? 'process' : 'power');
      return () => cluster.start(name);
    case 'pause':
      process?.clock.pause();
      return () => process?.clock.resume();
    case 'isolate':
      return cutNodeLinks(cluster, name, others);
    case 'deaf':
      return cutWays(
        cluster,
        others.map((other) => [other, name]),
      );
    case 'mute':
      return cutWays(
        cluster,
        others.map((other) => [name, other]),
      );
    default:
      return undefined;
  }
}

/** Cuts both directions between the node and the others. Returns a function that heals them. */
export function cutNodeLinks(cluster: SimCluster, name: string, others: readonly string[]): () => void {
  return cutWays(
    cluster,
    others.flatMap((other) => [
      [name, other],
      [other, name],
    ]),
  );
}

function cutWays({ network }: SimCluster, ways: readonly (readonly [string, string])[]): () => void {
  for (const [from, to] of ways) network.partition(from, to, { oneWay: true });
  return () => {
    for (const [from, to] of ways) network.healWay(from, to);
  };
}
