/** The laboratory's pretended nodes, with the type that stories have for objects. */
import { type NodeBehavior as Behavior, PretendedNodes } from '#src/lab/controllers/pretended-nodes.ts';
import type { Seen } from './cluster.ts';

export { hasEnded, imageOf, isTrue, type NodeShape } from '#src/lab/controllers/pretended-nodes.ts';
export type NodeBehavior = Behavior<Seen>;
export class SimulatedNodes extends PretendedNodes<Seen> {}
