/**
 * Faults between nodes: links that are cut in one or both directions, and lost messages. Each method returns a function that ends
 * its fault.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import { filterableMessageTypes } from './fault-draw.ts';
import type { RecordedSimFault } from '../engine.ts';
import type { SimRaftGroup } from './group.ts';

const flapEveryMs = 60;

export class RaftGroupNetworkFaults {
  readonly #group: SimRaftGroup;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  /** Begins a network fault, and returns a function that ends it; undefined for other kinds of fault. */
  begin({ kind, nodes, amount, lastsMs }: RecordedSimFault): (() => void) | undefined {
    const { network, nodes: all } = this.#group;
    const [victim = '', ...others] = nodes;
    const everyone = [...all.keys()];
    const rest = everyone.filter((id) => id !== victim);
    switch (kind) {
      case 'isolate':
        return this.cut(linksInBothDirections([victim], rest));
      case 'freeze-alone':
        return this.#freezeAlone(victim, rest);
      case 'deaf':
        return this.cut(rest.map((id) => [id, victim]));
      case 'mute':
        return this.cut(rest.map((id) => [victim, id]));
      case 'one-way':
        return this.begin({ kind: amount === 1 ? 'deaf' : 'mute', nodes, amount, lastsMs, atMs: 0 });
      case 'cut':
        return this.cut(linksInBothDirections([victim], others));
      case 'split': {
        const outside = everyone.filter((id) => !nodes.includes(id));
        return this.cut(linksInBothDirections(nodes, outside));
      }
      case 'bridge': {
        const middle = Math.floor(others.length / 2);
        return this.cut(linksInBothDirections(others.slice(0, middle), others.slice(middle)));
      }
      case 'flapping':
        return this.flap(linksInBothDirections([victim], rest), lastsMs);
      case 'swizzle':
        return this.swizzle(nodes, everyone, lastsMs);
      case 'filter':
        return this.filter(victim, filterableMessageTypes[amount] ?? '');
      case 'broken-link':
        network.breakLink(victim, others[0] ?? victim);
        return () => undefined;
      case 'no-snapshots':
        network.refuseStreams(victim, true);
        return () => network.refuseStreams(victim, false);
      default:
        return undefined;
    }
  }

  #freezeAlone(victim: NodeId, others: readonly NodeId[]): () => void {
    const process = this.#group.nodes.get(victim)?.process;
    const heal = this.cut(linksInBothDirections([victim], others));
    process?.clock.freeze();
    return () => {
      process?.clock.thaw();
      heal();
    };
  }

  cut(ways: (readonly [NodeId, NodeId])[]): () => void {
    const { network } = this.#group;
    for (const [from, to] of ways) network.cut(from, to);
    return () => {
      for (const [from, to] of ways) network.heal(from, to);
    };
  }

  flap(ways: (readonly [NodeId, NodeId])[], lastsMs: number): () => void {
    const { world } = this.#group;
    const untilMs = world.nowMs() + lastsMs;
    let undo: (() => void) | undefined;
    let over = false;
    const turn = (): void => {
      if (over) return;
      if (undo) {
        undo();
        undo = undefined;
      } else undo = this.cut(ways);
      if (world.nowMs() < untilMs || undo) world.after(flapEveryMs, turn);
    };
    turn();
    return () => {
      over = true;
      undo?.();
    };
  }

  /** FoundationDB's swizzle-clog fault: nodes are isolated one after another, and reconnected in a different order. */
  swizzle(nodes: readonly NodeId[], everyone: readonly NodeId[], lastsMs: number): () => void {
    const { world } = this.#group;
    const undos = new Map<NodeId, () => void>();
    let over = false;
    const stepMs = lastsMs / (2 * nodes.length + 1);
    for (const [i, id] of nodes.entries()) {
      world.after(i * stepMs, () => {
        if (!over)
          undos.set(
            id,
            this.cut(
              linksInBothDirections(
                [id],
                everyone.filter((other) => other !== id),
              ),
            ),
          );
      });
      // The nodes come back in another order: every second one first.
      world.after((nodes.length + ((i * 2) % nodes.length)) * stepMs, () => {
        undos.get(id)?.();
        undos.delete(id);
      });
    }
    return () => {
      over = true;
      for (const undo of undos.values()) undo();
      undos.clear();
    };
  }

  filter(victim: NodeId, type: string): () => void {
    const { network } = this.#group;
    const filter: typeof network.filter = ({ from, to, message }) =>
      (from === victim || to === victim) && (message as { type?: string } | null)?.type === type;
    network.filter = filter;
    return () => {
      if (network.filter === filter) network.filter = undefined;
    };
  }
}

export function linksInBothDirections(
  some: readonly NodeId[],
  others: readonly NodeId[],
): (readonly [NodeId, NodeId])[] {
  return some.flatMap((a) => others.flatMap((b) => [[a, b] as const, [b, a] as const]));
}
