/** The lab's simulated nodes, typed for the objects that scenarios use. */
import { type FakeNodeBehavior, FakeNodes } from '#src/lab/story/pretended-nodes.ts';
import type { Seen } from './cluster.ts';

export { type FakeNodeSpec, firstContainerImage, isObservedPodFinished } from '#src/lab/story/pretended-nodes.ts';
export type NodeBehavior = FakeNodeBehavior<Seen>;
export class SimulatedNodes extends FakeNodes<Seen> {}

export const hasTrueCondition = (object: Seen, type: string): boolean =>
  object.status?.conditions?.some((one) => one.type === type && one.status === 'True') ?? false;
