/**
 * The simulator as the target of experiments on controllers: a bare cluster in virtual time, in which the controller under test
 * runs behind a gate, and the other built-in controllers run undisturbed.
 * Owns: the world of each run, and the instances in it.
 * Read next: src/lab/controllers/stage.ts (the seam), gated-client.ts, programs.ts, bare-cluster.ts.
 */
import { IMPOSSIBLE_TRANSITION } from '#actors/controllers/actor-host.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import { type Client, type ObjectWatch, writingVerbs } from '#src/client/client.ts';
import type { Gate, Instance, Stage, Target } from '#src/lab/controllers/stage.ts';
import { createWorld, simEpochMs, type World } from '#src/lab/sim/clock.ts';
import { createSimLog } from '#src/lab/sim/log.ts';
import { createPrng, createSimRandom, type Prng } from '#src/lab/sim/random.ts';
import type { Entry } from '#src/lab/sim/search/federation/log.ts';
import { ADMIN, BareCluster, type BarePorts } from './bare-cluster.ts';
import { gatedClient, writeAlone } from './gated-client.ts';
import { BUILT_INS, type BuiltInOptions, builtIns, type Process, type Program } from './programs.ts';

const HOUR_MS = 3_600_000;
/** A write takes from 1 ms to this long, so that the order of writes differs between seeds. */
const TRAVEL_MS_MAX = 4;
/** The time of an instance to fill its caches. */
const START_MS = 50;
const FORM_MS = 2000;
/** More events in one run mean an endless loop. */
const EVENTS_MAX = 5_000_000;
const DEFAULTS = { quietMs: 5000, patienceMs: 120_000 };

export interface Simulation {
  /** Calls `play` with a function that lets all promises settle, and rejects with an error that nobody has handled. */
  withTurns: <T>(play: (settle: () => Promise<void>) => Promise<T>) => Promise<T>;
  signal?: AbortSignal;
  /** A built-in controller's name, 'all', or another program. */
  subject: string | Program;
  /** The built-in controllers that run alongside the subject; by default all others. */
  others?: readonly string[];
  builtIn?: BuiltInOptions;
  /** Called before each run, to add what else the subject needs: drivers, other clusters. */
  surround?: ((ground: Ground) => Promise<void>) | undefined;
  /** No controller has run in the cluster before. */
  isNew?: boolean;
  registry?: Omit<BarePorts, 'clock' | 'log' | 'random'>;
}

export interface Ground {
  cluster: BareCluster;
  /** A clock, a log and random numbers for one more part of the world. */
  portsOf: (name: string) => Pick<Process, 'clock' | 'log' | 'random'>;
}

export function simulatedTarget(simulation: Simulation): Target {
  const { withTurns, isNew = false } = simulation;
  let formed: readonly Entry[] | undefined;
  /** What the built-in controllers write in a new cluster would take a good part of each run, so it is written once. */
  const form = (): Promise<readonly Entry[]> => {
    const stage = new SimulatedStage({ ...simulation, others: BUILT_INS, surround: undefined }, -1);
    return withTurns((settle) => stage.run(() => stage.time.sleep(FORM_MS).then(() => stage.api.log.entries), settle));
  };
  return {
    isDeterministic: true,
    defaults: DEFAULTS,
    async withStage({ seed }, play) {
      if (!isNew) formed ??= await form();
      return await withTurns((settle) => new SimulatedStage(simulation, seed, formed).run(play, settle));
    },
  };
}

class SimulatedStage implements Stage {
  readonly api: BareCluster;
  readonly time: Stage['time'];
  readonly #simulation: Simulation;
  readonly #world: World;
  readonly #prng: Prng;
  readonly #subject: Program;
  /** The built-in controllers that are not under test. */
  readonly #others: readonly string[];
  #instances = 0;
  /** Ends the story's waits once the controller has thrown. */
  readonly #thrown = Promise.withResolvers<never>();

  constructor(simulation: Simulation, seed: number, entries?: readonly Entry[]) {
    const { subject, builtIn, registry } = simulation;
    this.#simulation = simulation;
    // Another hour for each seed shows which names and fields hold times.
    this.#world = createWorld(simEpochMs + (seed % 10_000) * HOUR_MS);
    this.#prng = createPrng(seed, 'controllers');
    const ports = this.#portsOf('server');
    this.api = new BareCluster({ ...ports, ...registry }, entries);
    this.time = {
      nowMs: () => ports.clock.wallMs(),
      sleep: (ms) => Promise.race([this.#thrown.promise, pause(ports.clock, ms)]),
    };
    const isSubject = (name: string): boolean => subject === 'all' || subject === name;
    this.#subject = typeof subject === 'string' ? builtIns(BUILT_INS.filter(isSubject), builtIn) : subject;
    this.#others = simulation.others ?? BUILT_INS.filter((name) => !isSubject(name));
  }

  async run<T>(play: (stage: Stage) => Promise<T>, settle: () => Promise<void>): Promise<T> {
    let isOver = false;
    const played = this.#prepare().then(() => play(this));
    const end = (): void => void (isOver = true);
    played.then(end, end);
    for (let events = 0; !isOver; events += 1) {
      this.#simulation.signal?.throwIfAborted();
      if (events > EVENTS_MAX)
        throw new Fault(
          'LAB_STORY',
          `a run has more than ${EVENTS_MAX} events; the controller may be in a loop`,
          'never',
        );
      try {
        this.#world.runNext();
        await settle();
      } catch (error) {
        this.#thrown.reject(new Fault('LAB_THREW', `unhandled: ${messageOf(error)}`, 'never', error));
      }
    }
    return await played;
  }

  async #prepare(): Promise<void> {
    const { api } = this;
    this.#thrown.promise.catch(() => undefined); // Those who sleep get it.
    if (api.log.store.revision <= 1) await api.createNamespaces();
    await this.#simulation.surround?.({ cluster: api, portsOf: (name) => this.#portsOf(name) });
    if (this.#others.length === 0) return;
    api.registry.quotas.start(api.log.term);
    builtIns(
      this.#others,
      this.#simulation.builtIn,
    )({
      ...this.#portsOf('others'),
      clientOf: (user) => unfenced(api.registry.clientFor({ ...ADMIN, user })),
      lead: () => api.log.term,
    });
  }

  follow(listener: Parameters<Stage['follow']>[0]): Promise<void> {
    return Promise.resolve(this.api.follow(listener));
  }

  async start(gate: Gate): Promise<Instance> {
    this.#instances += 1;
    const ports = this.#portsOf(`instance ${this.#instances}`);
    const { clock, random } = ports;
    const watches: ObjectWatch[] = [];
    const travel = (): Promise<void> => pause(clock, 1 + random.below(TRAVEL_MS_MAX));
    this.#subject({
      ...ports,
      clientOf: (user, by) =>
        gatedClient(this.api.registry.clientFor({ ...ADMIN, user }), {
          gate,
          travel,
          by,
          onWatch: (watch) => watches.push(watch),
        }),
      gate,
      lead: () => this.#lead(),
    });
    await this.time.sleep(START_MS);
    return {
      kill() {
        clock.revoke();
        for (const watch of watches) watch.cancel();
        return Promise.resolve();
      },
    };
  }

  /** A new term fences the writes of all earlier instances. */
  #lead(): number {
    const { log, registry } = this.api;
    log.term += 1;
    registry.quotas.start(log.term);
    return log.term;
  }

  #portsOf(name: string): Pick<Process, 'log' | 'random'> & { clock: ReturnType<World['clock']> } {
    const clock = this.#world.clock();
    const log = createSimLog(clock, ({ message, fields }) => {
      if (message === IMPOSSIBLE_TRANSITION)
        this.#thrown.reject(new Fault('LAB_THREW', `${message}: ${JSON.stringify(fields)}`, 'never'));
    });
    return { clock, log, random: createSimRandom(this.#prng.fork(name)) };
  }
}

/** The controllers that are not under test keep working when the term changes. */
function unfenced(client: Client): Client {
  return {
    ...client,
    ...writingVerbs((write, { term: _term, ...options }) => writeAlone(client, write, options)),
    batch: (writes, { term: _term, ...options } = {}) => client.batch(writes, options),
  };
}
