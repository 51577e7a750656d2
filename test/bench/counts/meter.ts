/**
 * Counts the work of the servers of a simulated cluster. The product has no counters for this, so the meter wraps `JSON`
 * and a few functions as their modules load. It therefore needs a process of its own, and must be created before the
 * product is imported.
 */
import { registerHooks } from 'node:module';
import type { Wal } from '#src/consensus/wal/wal.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { SimNode } from '#src/sim/node.ts';

export const COUNTERS = [
  'turns',
  'messages in',
  'messages out',
  'syncs',
  'store writes',
  'log bytes',
  'parses',
  'bytes parsed',
  'copies',
  'serializations',
  'bytes serialized',
] as const;

export type Counter = (typeof COUNTERS)[number];
export type WorkCounts = Record<Counter, number>;

const COUNTED_FUNCTIONS = [
  { file: '/src/api/object.ts', name: 'deepCopy', counter: 'copies' },
  { file: '/src/api/decode.ts', name: 'decodeObject', counter: 'copies' },
  { file: '/src/base/strict-json.ts', name: 'parseStrictJson', counter: 'parses' },
] as const;

type AnyFunction = (...given: unknown[]) => unknown;

const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null;

export class WorkMeter {
  /** How often each call stack has parsed, copied or serialized, if that was asked for. */
  readonly sites: Map<string, number> | undefined;
  readonly #counts = new Map<string, WorkCounts>();
  /** The counts of the server whose event is running, including the promises that the event has settled. */
  #running: WorkCounts | undefined;
  #isAttributed = false;
  #isInCountedCall = false;

  constructor({ listsSites }: { listsSites: boolean }) {
    this.sites = listsSites ? new Map() : undefined;
    JSON.parse = this.#counted('parses', JSON.parse as AnyFunction);
    JSON.stringify = this.#counted('serializations', JSON.stringify as AnyFunction) as typeof JSON.stringify;
    globalThis.structuredClone = this.#counted('copies', structuredClone as AnyFunction) as typeof structuredClone;
    Object.assign(globalThis, { countCalls: this.#counted.bind(this) });
    registerHooks({
      load(url, context, next) {
        const loaded = next(url, context);
        const counted = COUNTED_FUNCTIONS.find(({ file }) => url.endsWith(file));
        if (counted === undefined) return loaded;
        const { name, counter } = counted;
        const source = Buffer.from(loaded.source as string).toString();
        return { ...loaded, source: `${source}\n${name} = countCalls('${counter}', ${name});` };
      },
    });
  }

  /** Starts counting on a cluster that is up. */
  attach(cluster: SimCluster): void {
    const { world, network, nodes } = cluster;
    let isEndOfTurn = false;
    const runNext = world.runNext.bind(world);
    world.runNext = () => {
      isEndOfTurn = world.inTurn();
      this.#isAttributed = false;
      return runNext();
    };
    // An event belongs to the first clock that it enters. All clocks of the world, also those of clients, have one class.
    const serverOf = new Map(nodes.map((node) => [node.process!.clock as unknown, this.#addServer(cluster, node)]));
    const enter = (clock: unknown): void => {
      if (this.#isAttributed) return;
      this.#isAttributed = true;
      this.#running = serverOf.get(clock);
      if (this.#running !== undefined && !isEndOfTurn) this.#running.turns += 1;
    };
    const clockMethods = Object.getPrototypeOf(world.clock()) as Record<'run' | 'take', AnyFunction>;
    for (const name of ['run', 'take'] as const) {
      const original = clockMethods[name];
      clockMethods[name] = function (this: unknown, event) {
        enter(this);
        return original.call(this, event);
      };
    }
    network.fabric.observe = ({ from, to }) => {
      const sender = this.#counts.get(from);
      const receiver = this.#counts.get(to);
      if (sender === undefined || receiver === undefined) return;
      sender['messages out'] += 1;
      receiver['messages in'] += 1;
    };
  }

  /** Ends the running event, so that the simulator's own checks are not counted. */
  endEvent(): void {
    this.#running = undefined;
  }

  /** Returns a server's counts so far. Only the difference between two readings has a meaning. */
  read(server: string): WorkCounts {
    return { ...this.#counts.get(server)! };
  }

  #addServer(cluster: SimCluster, { name, process }: SimNode): WorkCounts {
    const counts = Object.fromEntries(COUNTERS.map((counter) => [counter, 0])) as WorkCounts;
    this.#counts.set(name, counts);
    const replica = process!.node.inspect()!;
    const { wal } = replica as unknown as { wal: Wal };
    const append = wal.append.bind(wal);
    wal.append = (batch) => {
      for (const { data } of batch.entries ?? []) counts['log bytes'] += data.length;
      return append(batch);
    };
    cluster.checks.push(() => {
      counts.syncs = wal.stats().syncs;
      counts['store writes'] = replica.store.revision;
    });
    return counts;
  }

  /** Wraps a function. Recursive calls do not count, nor do calls for a plain string or number. */
  #counted(counter: 'parses' | 'copies' | 'serializations', original: AnyFunction): AnyFunction {
    return (...given) => {
      const counts = this.#running;
      if (counts === undefined || this.#isInCountedCall) return original(...given);
      this.#isInCountedCall = true;
      try {
        const result = original(...given);
        if (!isObject(counter === 'parses' ? result : given[0])) return result;
        counts[counter] += 1;
        if (counter === 'parses') counts['bytes parsed'] += (given[0] as string).length;
        if (counter === 'serializations') counts['bytes serialized'] += (result as string).length;
        if (this.sites !== undefined) {
          const site = `${counter}: ${callersOf(new Error('stack'))}`;
          this.sites.set(site, (this.sites.get(site) ?? 0) + 1);
        }
        return result;
      } finally {
        this.#isInCountedCall = false;
      }
    };
  }
}

const CALLERS_MAX = 5;

function callersOf({ stack = '' }: Error): string {
  const places = stack.match(/[\w-]+\.ts:\d+/g) ?? [];
  return places.slice(1, 1 + CALLERS_MAX).join(' < ');
}
