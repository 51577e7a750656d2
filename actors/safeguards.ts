/**
 * The safeguards with which the host lets a controller decide from a cache. A machine assumes that its observation
 * contains every earlier write of its controller, and that nobody else acts in its name. Each safeguard closes one way
 * in which that can be false.
 *
 * The host and the search (src/search/model-checker/) both ask the functions below. An experiment may switch a
 * safeguard off to see which guarantee needs it; a production node has no such setting.
 * Imports: nothing.
 * Read next: controllers/actor-host.ts, controllers/controllers.ts.
 */

export interface HostSafeguards {
  /**
   * A write carries its leader's term, and is applied only within that term. Without it, a write that a former leader
   * has sent can arrive after its successor has decided the same, and a Pod is created twice.
   */
  readonly fence: boolean;
  /**
   * A new leader starts its controllers only when its caches hold all that the store holds. Without it, the successor
   * does not see the last writes of its predecessor, and repeats them.
   */
  readonly catchUp: boolean;
  /**
   * An actor observes again only when the caches hold its own writes. Without it, any other change wakes the actor
   * early, and it repeats the writes that it cannot see yet.
   */
  readonly ownWrites: boolean;
  /**
   * A create whose answer was lost is repeated under the same generated name. Without it, the first attempt and the
   * second can both succeed; `ownWrites` does not help, since the actor never learned of the first.
   */
  readonly createOnce: boolean;
}

export type HostSafeguardName = keyof HostSafeguards;

export const ALL_HOST_SAFEGUARDS: HostSafeguards = { fence: true, catchUp: true, ownWrites: true, createOnce: true };
export const HOST_SAFEGUARD_NAMES = Object.keys(ALL_HOST_SAFEGUARDS) as readonly HostSafeguardName[];

export function hostSafeguardsWithout(names: readonly HostSafeguardName[]): HostSafeguards {
  return { ...ALL_HOST_SAFEGUARDS, ...Object.fromEntries(names.map((name) => [name, false])) };
}

/** Returns the options of a controller's write. The store refuses a write whose `term` has ended. */
export function fenceOfWrite({ fence }: HostSafeguards, term: number): { term?: number } {
  return fence ? { term } : {};
}

/** Returns true if a new leader must wait for its caches before it starts the controllers. */
export function mustCatchUpAsLeader({ catchUp }: HostSafeguards): boolean {
  return catchUp;
}

/** Returns true if an actor may observe its object now. `hasSeenOwnWrites` is what its expectations say. */
export function mayObserve({ ownWrites }: HostSafeguards, hasSeenOwnWrites: boolean): boolean {
  return hasSeenOwnWrites || !ownWrites;
}
