/**
 * The simulator as the target of controller experiments: a store and API server in virtual time. The requests of the
 * controller under test pass through the fault injector, and the other built-in controllers run without faults.
 * Owns: the world of each run, and the controller instances in it.
 * Read next: src/lab/controllers/stage.ts (the interface), gated-client.ts, programs.ts, bare-cluster.ts.
 */
import { IMPOSSIBLE_TRANSITION } from '#actors/controllers/actor-host.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { type Client, type ObjectWatch, writingVerbs } from '#src/client/client.ts';
import type {
  ControllerInstance,
  ControllerLabTarget,
  ControllerRequestGate,
  ControllerTestbed,
} from '#src/lab/controllers/stage.ts';
import { API_ONLY_CLUSTER_ADMIN } from '#src/sim/admin.ts';
import { createSimWorld, simEpochMs, type SimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom, type Prng } from '#src/sim/random.ts';
import type { CommittedLogEntry } from '#src/search/worlds/federation/log.ts';
import { ApiOnlyCluster, type ApiOnlyClusterPorts } from './bare-cluster.ts';
import { createGatedClient, sendUnbatchedWrite } from './gated-client.ts';
import { BUILT_INS, type BuiltInOptions, builtIns, type Process, type Program } from './programs.ts';

const HOUR_MS = 3_600_000;
/**
 * The longest simulated delay of a write. Delays vary from 1 ms up, so that the order of writes differs between seeds.
 */
const TRAVEL_MS_MAX = 4;
/** The time that an instance gets to fill its caches. */
const START_MS = 50;
const FORM_MS = 2000;
/** The event limit of one run. Exceeding it indicates an endless loop. */
const EVENTS_MAX = 5_000_000;
const DEFAULTS = { quietMs: 5000, patienceMs: 120_000 };

export interface ControllerSimulation {
  /** Calls `play` with a function that lets all promises settle. Rejects if there is an unhandled error. */
  withTurns: <T>(play: (settle: () => Promise<void>) => Promise<T>) => Promise<T>;
  signal?: AbortSignal;
  /** The controller under test: a built-in controller's name, 'all', or another program. */
  subject: string | Program;
  /** The built-in controllers that run alongside the subject; by default all others. */
  others?: readonly string[];
  builtIn?: BuiltInOptions;
  /** Called before each run to add whatever else the controller under test needs, such as drivers or other clusters. */
  surround?: ((ground: ControllerSimContext) => Promise<void>) | undefined;
  /** If true, runs start from a cluster in which no controller has run yet. */
  isNew?: boolean;
  registry?: Omit<ApiOnlyClusterPorts, 'clock' | 'log' | 'random'>;
}

export interface ControllerSimContext {
  cluster: ApiOnlyCluster;
  /** Creates a clock, a log and a random source for an additional simulated component. */
  portsOf: (name: string) => Pick<Process, 'clock' | 'log' | 'random'>;
}

export function createSimControllerTarget(simulation: ControllerSimulation): ControllerLabTarget {
  const { withTurns, isNew = false } = simulation;
  let formed: readonly CommittedLogEntry[] | undefined;
  /**
   * The initial writes of the built-in controllers would take much of each run, so they are recorded once and reused.
   */
  const form = (): Promise<readonly CommittedLogEntry[]> => {
    const stage = new SimulatedStage({ ...simulation, others: BUILT_INS, surround: undefined }, -1);
    return withTurns((settle) => stage.run(() => stage.time.sleep(FORM_MS).then(() => stage.api.log.entries), settle));
  };
  return {
    isDeterministic: true,
    models: ['the log', 'clocks', 'the network'],
    defaults: DEFAULTS,
    async withStage({ seed }, play) {
      if (!isNew) formed ??= await form();
      return await withTurns((settle) => new SimulatedStage(simulation, seed, formed).run(play, settle));
    },
  };
}

class SimulatedStage implements ControllerTestbed {
  readonly api: ApiOnlyCluster;
  readonly time: ControllerTestbed['time'];
  readonly #simulation: ControllerSimulation;
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #subject: Program;
  /** The built-in controllers that are not under test. */
  readonly #others: readonly string[];
  #instances = 0;
  /** Rejects the scenario's waits once the controller has thrown. */
  readonly #thrown = Promise.withResolvers<never>();

  constructor(simulation: ControllerSimulation, seed: number, entries?: readonly CommittedLogEntry[]) {
    const { subject, builtIn, registry } = simulation;
    this.#simulation = simulation;
    // Each seed starts at a different hour, which reveals the names and fields that contain times.
    this.#world = createSimWorld(simEpochMs + (seed % 10_000) * HOUR_MS);
    this.#prng = createPrng(seed, 'controllers');
    const ports = this.#portsOf('server');
    this.api = new ApiOnlyCluster({ ...ports, ...registry }, entries);
    this.time = {
      nowMs: () => ports.clock.wallMs(),
      sleep: (ms) => Promise.race([this.#thrown.promise, pause(ports.clock, ms)]),
    };
    const isSubject = (name: string): boolean => subject === 'all' || subject === name;
    this.#subject = typeof subject === 'string' ? builtIns(BUILT_INS.filter(isSubject), builtIn) : subject;
    this.#others = simulation.others ?? BUILT_INS.filter((name) => !isSubject(name));
  }

  async run<T>(play: (stage: ControllerTestbed) => Promise<T>, settle: () => Promise<void>): Promise<T> {
    let isOver = false;
    const played = this.#prepare().then(() => play(this));
    const end = (): void => void (isOver = true);
    played.then(end, end);
    for (let events = 0; !isOver; events += 1) {
      this.#simulation.signal?.throwIfAborted();
      if (events > EVENTS_MAX)
        throw new KontikiError(
          'LAB_STORY',
          `a run has more than ${EVENTS_MAX} events; the controller may be in a loop`,
          'never',
        );
      try {
        this.#world.runNext();
        await settle();
      } catch (error) {
        this.#thrown.reject(new KontikiError('LAB_THREW', `unhandled: ${errorMessageOf(error)}`, 'never', error));
      }
    }
    return await played;
  }

  async #prepare(): Promise<void> {
    const { api } = this;
    this.#thrown.promise.catch(() => undefined); // Callers of `sleep` receive this rejection.
    if (api.log.store.revision <= 1) await api.createNamespaces();
    await this.#simulation.surround?.({ cluster: api, portsOf: (name) => this.#portsOf(name) });
    if (this.#others.length === 0) return;
    api.registry.quotas.start(api.log.term);
    builtIns(
      this.#others,
      this.#simulation.builtIn,
    )({
      ...this.#portsOf('others'),
      clientOf: (user) => unfenced(api.registry.clientFor({ ...API_ONLY_CLUSTER_ADMIN, user })),
      lead: () => api.log.term,
    });
  }

  follow(listener: Parameters<ControllerTestbed['follow']>[0]): Promise<void> {
    return Promise.resolve(this.api.follow(listener));
  }

  async start(gate: ControllerRequestGate): Promise<ControllerInstance> {
    this.#instances += 1;
    const ports = this.#portsOf(`instance ${this.#instances}`);
    const { clock, random } = ports;
    const watches: ObjectWatch[] = [];
    const travel = (): Promise<void> => pause(clock, 1 + random.below(TRAVEL_MS_MAX));
    this.#subject({
      ...ports,
      clientOf: (user, by) =>
        createGatedClient(this.api.registry.clientFor({ ...API_ONLY_CLUSTER_ADMIN, user }), {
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

  #portsOf(name: string): Pick<Process, 'log' | 'random'> & { clock: ReturnType<SimWorld['clock']> } {
    const clock = this.#world.clock();
    const log = createSimLog(clock, ({ message, fields }) => {
      if (message === IMPOSSIBLE_TRANSITION)
        this.#thrown.reject(new KontikiError('LAB_THREW', `${message}: ${JSON.stringify(fields)}`, 'never'));
    });
    return { clock, log, random: createSimRandom(this.#prng.fork(name)) };
  }
}

/**
 * Wraps a client so that its writes carry no term. The controllers that are not under test then keep working when the
 * term changes.
 */
function unfenced(client: Client): Client {
  return {
    ...client,
    ...writingVerbs((write, { term: _term, ...options }) => sendUnbatchedWrite(client, write, options)),
    batch: (writes, { term: _term, ...options } = {}) => client.batch(writes, options),
  };
}
