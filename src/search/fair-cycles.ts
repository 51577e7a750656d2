/**
 * Finds a run that goes on forever although it is fair. A run is (weakly) fair if no process that can take a step all the
 * time is ignored forever. An actor that retries while its cache is never updated is a cycle, but not a fair one; two
 * controllers that undo each other's writes while everything is delivered are.
 *
 * An endless run stays within one strongly connected component in the end. It can be fair there exactly if each process
 * either has a step within the component, or has no step at all in one of its states: a tour through the whole component
 * then serves every process.
 */
import { assert } from '#src/base/errors.ts';

/** The process of a step that a fair run may take any number of times, or never. */
export const NO_OBLIGATION = -1;

/** A growing list of 32-bit integers, which takes half the memory of an array and is not scanned by the collector. */
export class Int32List {
  length = 0;
  #values = new Int32Array(1024);

  push(value: number): void {
    if (this.length === this.#values.length) {
      const larger = new Int32Array(2 * this.length);
      larger.set(this.#values);
      this.#values = larger;
    }
    this.#values[this.length++] = value;
  }

  at(index: number): number {
    return this.#values[index]!;
  }
}

interface Hop {
  readonly to: number;
  readonly process: number;
}

export interface FairCycle {
  /** The state of the cycle with the lowest number. */
  readonly entry: number;
  /** The steps from `entry` back to it. */
  readonly hops: readonly Hop[];
}

/** The steps that are subject to fairness. States are added in the order of their numbers, from 0. */
export class FairStepGraph {
  /** The steps of state s are those from `#starts[s]` up to `#starts[s + 1]`. */
  readonly #starts = new Int32List();
  readonly #targets = new Int32List();
  readonly #processes = new Int32List();

  constructor() {
    this.#starts.push(0);
  }

  /** Adds a step of the current state. It may lead to a state that is never added. */
  addStep(to: number, process: number): void {
    this.#targets.push(to);
    this.#processes.push(process);
  }

  endState(): void {
    this.#starts.push(this.#targets.length);
  }

  /** Returns the fair cycle with the lowest entry, or undefined if every fair run ends. */
  findFairCycle(): FairCycle | undefined {
    let best: { entry: number; members: ReadonlySet<number> } | undefined;
    for (const component of this.#components()) {
      const entry = component.reduce((least, id) => Math.min(least, id));
      if (entry > (best?.entry ?? Infinity)) continue;
      const members = new Set(component);
      const isServed = ({ process }: Hop): boolean => component.some((id) => this.#serves(id, process, members));
      // A process that has no step at the entry is served there.
      if (this.#hopsOf(entry).every(isServed)) best = { entry, members };
    }
    return best && { entry: best.entry, hops: this.#tour(best.entry, best.members) };
  }

  #hopsOf(id: number): Hop[] {
    const hops: Hop[] = [];
    for (let at = this.#starts.at(id); at < this.#starts.at(id + 1); at += 1)
      hops.push({ to: this.#targets.at(at), process: this.#processes.at(at) });
    return hops;
  }

  #serves(id: number, process: number, members: ReadonlySet<number>): boolean {
    if (process === NO_OBLIGATION) return true;
    const own = this.#hopsOf(id).filter((hop) => hop.process === process);
    return own.length === 0 || own.some(({ to }) => members.has(to));
  }

  /** Builds a cycle through a fair component that serves every process. */
  #tour(entry: number, members: ReadonlySet<number>): Hop[] {
    const tour: Hop[] = [];
    const here = (): number => tour.at(-1)?.to ?? entry;
    for (const { process } of this.#hopsOf(entry)) {
      if (tour.some((hop) => hop.process === process)) continue;
      tour.push(...this.#path(here(), members, (id) => this.#serves(id, process, members)));
      const own = this.#hopsOf(here()).find((hop) => hop.process === process && members.has(hop.to));
      if (own !== undefined) tour.push(own);
    }
    return [...tour, ...this.#path(here(), members, (id) => id === entry)];
  }

  /** Returns the shortest path within a component to a state that `isGoal` accepts. */
  #path(from: number, members: ReadonlySet<number>, isGoal: (id: number) => boolean): Hop[] {
    const cameBy = new Map<number, { from: number; hop: Hop } | undefined>([[from, undefined]]);
    // Iterating over a Map also visits the entries that are added meanwhile.
    const goal = cameBy.keys().find((id) => {
      for (const hop of this.#hopsOf(id))
        if (members.has(hop.to) && !cameBy.has(hop.to)) cameBy.set(hop.to, { from: id, hop });
      return isGoal(id);
    });
    assert(goal !== undefined, 'each state of a component is reachable from each other');
    const path: Hop[] = [];
    for (let last = cameBy.get(goal); last !== undefined; last = cameBy.get(last.from)) path.unshift(last.hop);
    return path;
  }

  /** Yields the strongly connected components that contain a cycle: Tarjan's algorithm, with a stack of its own. */
  *#components(): Generator<number[]> {
    const count = this.#starts.length - 1;
    const FINISHED = 2 ** 31 - 1;
    /** 0 for a state that was not visited yet. */
    const order = new Int32Array(count);
    const low = new Int32Array(count);
    const followed = new Int32Array(count);
    const open: number[] = [];
    let visited = 0;
    for (let root = 0; root < count; root += 1) {
      const path = order[root] === 0 ? [root] : [];
      for (let id = path.at(-1); id !== undefined; id = path.at(-1)) {
        if (order[id] === 0) {
          order[id] = low[id] = ++visited;
          open.push(id);
        }
        const at = this.#starts.at(id) + followed[id]!;
        if (at < this.#starts.at(id + 1)) {
          const to = this.#targets.at(at);
          // A step to a new state is looked at twice: to descend, and after the return.
          if (to < count && order[to] === 0) path.push(to);
          else {
            if (to < count) low[id] = Math.min(low[id]!, low[to]!);
            followed[id]! += 1;
          }
          continue;
        }
        path.pop();
        if (low[id] !== order[id]) continue;
        const component = open.splice(open.lastIndexOf(id));
        for (const member of component) low[member] = FINISHED;
        if (component.length > 1 || this.#hopsOf(id).some(({ to }) => to === id)) yield component;
      }
    }
  }
}
