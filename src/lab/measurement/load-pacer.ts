/**
 * Paces a measurement's load: decides when clients send requests during warm-up, measurement and drain. The caller
 * supplies the code that sends one.
 */
import { clientGroupsOf, asksReads, asksWrites, type ExperimentWorld } from './experiment.ts';
import type { PhasedLoad } from './phases.ts';
import { askingGroupsOf, createWaitingClients, generateLoadRequests, type LoadRequest } from './requests.ts';

/** The number of writes that are under way at once while the keys are written. */
const PRIMING_WRITERS = 32;
/** The drain gets this many requests at fixed times. A cluster that cannot keep up would otherwise fall ever further behind. */
const DRAIN_REQUESTS_MAX = 1000;

export type ClientRequest = Omit<LoadRequest, 'atMs'>;

export interface LoadSender {
  nowMs(): number;
  after(delayMs: number, fire: () => void): void;
  send(request: ClientRequest, ended: () => void): void;
  /** True if a read needs an object, as a read through the API does. */
  needsKeys: boolean;
}

export class LoadPacer implements PhasedLoad {
  readonly #world: ExperimentWorld;
  readonly #seed: number;
  readonly #sender: LoadSender;
  /** The requests at fixed times that are being sent; undefined after `stop`. */
  #stream: Iterator<LoadRequest, void> | undefined;
  #priming = 0;
  #left = Infinity;

  constructor(world: ExperimentWorld, seed: number, sender: LoadSender) {
    this.#world = world;
    this.#seed = seed;
    this.#sender = sender;
  }

  /** Each member's first write opens its session, which takes a second commit. */
  prime(): void {
    const { members, load } = this.#world;
    const { patience: _none, ...group } = askingGroupsOf(this.#world)[0]!;
    const sessions = clientGroupsOf(load).some(asksWrites) ? group.turns : [];
    const readers = this.#sender.needsKeys ? clientGroupsOf(load).filter(asksReads) : [];
    const keys = new Set(
      readers.flatMap(({ keys, firstKey = 0 }) => Array.from({ length: keys }, (_, at) => firstKey + at)),
    );
    const writes = [
      ...sessions.map((member) => ({ member, key: member })),
      ...keys.values().map((key) => ({ member: key % members, key })),
    ].values();
    const next = (): void => {
      const { value } = writes.next();
      if (value === undefined) this.#priming -= 1;
      else this.#sender.send({ ...value, kind: 'write', group }, next);
    };
    this.#priming = PRIMING_WRITERS;
    for (let writer = 0; writer < PRIMING_WRITERS; writer += 1) next();
  }

  isPrimed(): boolean {
    return this.#priming === 0;
  }

  /** The warm-up has requests of its own, so that those of the window do not depend on its length. */
  warmUp(): void {
    const { load } = this.#world;
    const groups = (load.groups ?? []).map((group) => ({ ...group, changes: [] }));
    this.#follow({ ...load, changes: [], groups }, this.#seed + 2 ** 31 + 1);
    for (const nextRequest of createWaitingClients(this.#world, this.#seed)) {
      const send = (): void => {
        if (this.#stream === undefined) return;
        const request = nextRequest();
        this.#sender.send(request, () => this.#sender.after(request.group.clients!.thinkMs, send));
      };
      this.#sender.after(0, send);
    }
  }

  /** Begins the requests of the window, which go on until `stop`. */
  begin(): void {
    this.#follow(this.#world.load, this.#seed);
  }

  endWindow(): void {
    this.#left = DRAIN_REQUESTS_MAX;
  }

  stop(): void {
    this.#stream = undefined;
  }

  #follow(load: ExperimentWorld['load'], seed: number): void {
    const sender = this.#sender;
    const startedMs = sender.nowMs();
    const stream = generateLoadRequests({ ...this.#world, load, durationMs: Infinity }, seed);
    this.#stream = stream;
    const next = (): void => {
      const { value } = stream.next();
      if (value === undefined) return;
      this.#left -= 1;
      if (this.#left < 0) return;
      sender.after(Math.max(0, startedMs + value.atMs - sender.nowMs()), () => {
        if (this.#stream !== stream) return;
        sender.send(value, () => undefined);
        next();
      });
    };
    next();
  }
}
