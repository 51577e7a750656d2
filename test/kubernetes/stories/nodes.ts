/** The lab's simulated nodes, typed for the objects that scenarios use. */
import { type NodeBehavior as Behavior, PretendedNodes } from '#src/lab/controllers/pretended-nodes.ts';
import type { Seen } from './cluster.ts';

export { hasEnded, imageOf, isTrue, type NodeShape } from '#src/lab/controllers/pretended-nodes.ts';
export type NodeBehavior = Behavior<Seen>;
export class SimulatedNodes extends PretendedNodes<Seen> {}
