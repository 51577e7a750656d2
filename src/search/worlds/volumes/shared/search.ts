/**
 * Connects the simulation of a shared volume (world.ts) to the search, as a part of `--world volume`. A step lets the
 * programs work, starts a fault, or lets a few events pass, so that faults hit requests in flight.
 */
import { pause } from '#src/base/loop.ts';
import { FUSE_ROOT_ID } from '#src/volumes/shared/protocol.ts';
import type { SimHost } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import {
  integerRangeValidator,
  objectValidator,
  booleanValidator,
  listValidator,
  optionalValidator,
  enumValidator,
  taggedUnionValidator,
  stringValidator,
} from '#src/base/validators.ts';
import {
  nonNegativeValidator,
  wholeNumberValidator,
  positiveNumberValidator,
  type SimCaseFileSchema,
} from '../../../case-fields.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun, SimStateSummary } from '../../../world.ts';
import { describeSyscall } from './calls.ts';
import { isRegularFileInode } from './ext4.ts';
import { SHARED_VOLUME_FAULTS, SharedVolumeFaultInjector, type SharedVolumeFaultKind } from './faults.ts';
import { LOCKABLE_BYTE_COUNT } from './lock-checker.ts';
import type { SimSharedVolumeNode } from './node.ts';
import { SimSharedVolumeApplication } from './program.ts';
import { pickRandomValue, SHARED_VOLUME_WORKLOADS, type SharedVolumeWorkloadName } from './workload.ts';
import { SharedVolumeSim, type SharedVolumeConditions } from './world.ts';

export interface SharedVolumeSimSetup extends SharedVolumeConditions {
  kind: 'shared';
  faults: SharedVolumeFaultKind[];
}

export type SharedVolumeSimStep =
  /** Each program on these nodes performs `actions` more actions. */
  | { do: 'work'; nodes: string[]; actions: number }
  /** Lets `events` events pass, for at most `ms`. */
  | { do: 'pass'; events: number; ms: number }
  | { do: 'fault'; kind: SharedVolumeFaultKind; nodes: string[]; lastsMs: number }
  /**
   * Ends all faults. Every file must then be usable on every node, and nothing may be left behind once the Pods have
   * exited. The node `gone` loses power permanently, with its open files and locks.
   */
  | { do: 'heal'; gone?: string };

const FAULTS = Object.keys(SHARED_VOLUME_FAULTS) as SharedVolumeFaultKind[];
const WORKLOAD_NAMES = Object.keys(SHARED_VOLUME_WORKLOADS) as SharedVolumeWorkloadName[];
/** The faults that change the file server, or end leases and sessions. */
const COMMON_FAULTS = ['isolated', 'isolated', 'cut', 'power', 'killed-home', 'lost-link', 'leave'] as const;
const NODES_MAX = 4;
/**
 * Fault durations around the protocol's time limits: a lease, the grace period, a session, the timeout of program
 * calls, and a hung file server.
 */
const LASTS_MS = [20, 300, 2000, 5500, 8000, 8000, 15_000, 15_000, 45_000, 80_000, 220_000];
const WAITS_MS = [100, 1000, 7000, 14_000];
const EVENTS_MAX = 1_000_000;
const STEPS_MAX = 40;
/** The time allowed for recovery. It is long because programs wait for locks and pause between their actions. */
const HEAL_MS = 400_000;
const FOR_GOOD_MS = 1e9;
/** The time after which unsynced changes and deferred closes have reached the file server. */
const QUIET_MS = 12_000;
/** The minimum time for which the file server must have been idle at the end of the quiet period. */
const IDLE_MS = 2000;
/** The time after which the kernel's caches have expired and the file server again grants leases on a changed file. */
const LEASE_PAUSE_MS = 1200;

export const SHARED_VOLUME_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    kind: enumValidator(['shared']),
    seed: wholeNumberValidator,
    nodes: integerRangeValidator(1, NODES_MAX),
    workload: enumValidator(WORKLOAD_NAMES),
    hasEpochs: booleanValidator,
    growsMounted: booleanValidator,
    hasCoarseTimes: optionalValidator(booleanValidator),
    hasTinyLimits: optionalValidator(booleanValidator),
    faults: listValidator(enumValidator(FAULTS)),
  }),
  step: () =>
    taggedUnionValidator('do', {
      work: { nodes: listValidator(stringValidator), actions: wholeNumberValidator },
      pass: { events: positiveNumberValidator, ms: nonNegativeValidator },
      fault: {
        kind: enumValidator(FAULTS),
        nodes: listValidator(stringValidator, { min: 1 }),
        lastsMs: nonNegativeValidator,
      },
      heal: { gone: optionalValidator(stringValidator) },
    }),
};

export function createSharedVolumeSimWorld(
  createHost: () => SimHost & { close(): void },
): SearchableSimWorld<SharedVolumeSimSetup, SharedVolumeSimStep> {
  return {
    name: 'volume',
    marks: [],
    // Each setup gets few steps, because the seed decides what programs do, so many setups find more bugs than many
    // walks in one setup.
    stepsPerSetup: 10,
    drawSetup(prng) {
      const workload = pickRandomValue(prng, [...WORKLOAD_NAMES, 'locks', 'hot-file'] as const);
      const hasEpochs = prng.chance(0.6);
      const faults = Array.from({ length: pickRandomValue(prng, [0, 1, 1, 1, 2, 2, 3, 4]) }, () =>
        pickRandomValue(prng, FAULTS),
      );
      if (faults.length > 0 && prng.chance(0.5)) faults.push(pickRandomValue(prng, COMMON_FAULTS));
      return {
        kind: 'shared',
        seed: prng.uint32(),
        nodes: pickRandomValue(prng, [2, 2, 3, 3, 3, NODES_MAX]),
        workload,
        hasEpochs,
        growsMounted: prng.chance(0.2),
        hasCoarseTimes: !hasEpochs && prng.chance(0.7),
        hasTinyLimits: prng.chance(0.3),
        faults: [...new Set(faults)],
      };
    },
    describe: ({ nodes, workload, seed, hasEpochs }) =>
      `a shared volume on ${nodes} nodes${hasEpochs ? '' : ' with older kernels'}, workload ${workload} of seed ${seed}`,
    async begin(setup) {
      const run = new SharedRun(setup, createHost());
      await run.start();
      return run;
    },
  };
}

class SharedRun implements SimSearchRun<SharedVolumeSimStep> {
  readonly #setup: SharedVolumeSimSetup;
  readonly #host: SimHost & { close(): void };
  readonly #sim: SharedVolumeSim;
  readonly #faults: SharedVolumeFaultInjector;
  #steps = 0;
  #isHealed = false;
  #said: string[] = [];

  constructor(setup: SharedVolumeSimSetup, host: SimHost & { close(): void }) {
    this.#setup = setup;
    this.#host = host;
    this.#sim = new SharedVolumeSim(host, setup);
    this.#sim.log = (line) => this.#said.push(line);
    this.#faults = new SharedVolumeFaultInjector(this.#sim);
  }

  async start(): Promise<void> {
    const sim = this.#sim;
    for (const node of sim.nodes.values()) {
      sim.wanting.add(node.name);
      sim.world.after(sim.prng.below(300), () => void sim.boot(node));
    }
    await sim.play(() => this.#demandPods(30_000));
  }

  #demandPods(withinMs: number): Promise<void> {
    const sim = this.#sim;
    const nodes = [...sim.nodes.values()];
    return this.#poll('not every node has the volume', withinMs, () => nodes.every((node) => sim.hasPod(node)));
  }

  /** Waits for a condition, checking it only a few times per second because a check costs more than an event. */
  #poll(what: string, withinMs: number, holds: () => boolean): Promise<void> {
    const { world } = this.#sim;
    let nextMs = 0;
    return this.#sim.demand(what, withinMs, () => world.nowMs() >= nextMs && ((nextMs = world.nowMs() + 100), holds()));
  }

  close(): void {
    this.#host.close();
  }

  get broken(): GuaranteeViolation | undefined {
    const [first] = this.#sim.violations;
    return (
      first && { rule: this.#sim.rule ?? (first.kind === 'liveness' ? 'liveness' : 'mistake'), message: first.message }
    );
  }

  *walk(prng: Prng): Generator<SharedVolumeSimStep, void, void> {
    const { names } = this.#sim;
    const { faults, workload } = this.#setup;
    const work = (): SharedVolumeSimStep => ({
      do: 'work',
      nodes: prng.chance(0.7) ? names : [pickRandomValue(prng, names)],
      actions: pickRandomValue(prng, workload === 'idle' || workload === 'many-files' ? [1, 2, 4] : [2, 4, 8, 16]),
    });
    const events = (most: number): SharedVolumeSimStep => ({ do: 'pass', events: 1 + prng.below(most), ms: 3000 });
    const time = (ms: number): SharedVolumeSimStep => ({ do: 'pass', events: EVENTS_MAX, ms });
    for (let rounds = 1 + prng.below(3); rounds > 0; rounds -= 1) {
      yield work();
      yield events(pickRandomValue(prng, [60, 400, 1500]));
      let lastsMs = 1500;
      for (let left = faults.length === 0 ? 0 : pickRandomValue(prng, [1, 1, 2]); left > 0; left -= 1) {
        const kind = pickRandomValue(prng, faults);
        const victim = (prng.chance(0.45) ? this.#sim.record.writer : undefined) ?? pickRandomValue(prng, names);
        lastsMs = pickRandomValue(prng, workload === 'locks' && prng.chance(0.4) ? [45_000, 80_000] : LASTS_MS);
        yield { do: 'fault', kind, nodes: [victim, pickRandomValue(prng, names)], lastsMs };
        if (prng.chance(0.6)) yield work();
        if (left > 1) yield events(pickRandomValue(prng, [30, 300]));
      }
      if (prng.chance(0.2)) continue;
      // The other nodes work while one node is unreachable, and all nodes work when it is back.
      yield time(0.85 * lastsMs);
      yield work();
      yield time(0.15 * lastsMs + pickRandomValue(prng, WAITS_MS));
    }
    yield work();
    const gone = prng.chance(workload === 'locks' ? 0.5 : 0.15) ? { gone: pickRandomValue(prng, names) } : {};
    yield prng.chance(0.7) ? { do: 'heal', ...gone } : time(15_000);
  }

  async take(step: SharedVolumeSimStep): Promise<boolean> {
    const sim = this.#sim;
    if (this.#isHealed) return false;
    this.#steps += 1;
    this.#said = [];
    this.#isHealed = step.do === 'heal';
    let isPossible = true;
    await sim.play(async () => {
      if (step.do === 'heal') return await this.#heal(step.gone);
      if (step.do === 'pass') {
        let left = step.events;
        return void (await sim.pass(step.ms, () => (left -= 1) < 0));
      }
      await this.#inEvent(() => {
        if (step.do === 'fault') isPossible = this.#faults.start(step.kind, step.nodes, step.lastsMs);
        else this.#work(step.nodes, step.actions);
      });
    });
    return isPossible;
  }

  /** Runs `act` as an event, so that the promises that it starts settle in the same order in every run. */
  async #inEvent(act: () => void): Promise<void> {
    let isDone = false;
    this.#sim.world.after(0, () => {
      isDone = true;
      act();
    });
    await this.#sim.pass(1, () => isDone);
  }

  #work(nodes: readonly string[], actions: number): void {
    for (const worker of this.#sim.workers)
      if (!worker.isEnding && nodes.includes(worker.load.program.client.node)) void this.#sim.work(worker, actions);
  }

  get #living(): SimSharedVolumeNode[] {
    return [...this.#sim.nodes.values()].filter(({ process: running }) => running !== undefined);
  }

  async #heal(gone: string | undefined): Promise<void> {
    const sim = this.#sim;
    await this.#inEvent(() => this.#faults.endAll());
    await this.#poll('a fault has not ended', HEAL_MS, () => this.#faults.kinds.length === 0);
    await this.#demandPods(120_000);
    await this.#inEvent(() => {
      if (gone !== undefined && sim.names.length > 1) this.#faults.start('power', [gone], FOR_GOOD_MS);
      for (const worker of sim.workers) {
        worker.isEnding = true;
        void sim.work(worker, 3);
      }
    });
    const nodes = this.#living;
    await this.#poll('programs have not ended', HEAL_MS, () => sim.workers.every(({ isRunning }) => !isRunning));
    const hasGrown = (): boolean => sim.nodes.get(sim.record.writer ?? '')?.grownBytes === sim.record.bytes;
    await this.#poll('the file system has not grown', 700_000, hasGrown);
    const quietMs = sim.world.nowMs() + QUIET_MS;
    await this.#poll(
      'it has not settled',
      HEAL_MS,
      () => sim.world.nowMs() > Math.max(quietMs, sim.trouble.settledMs + QUIET_MS),
    );
    if (sim.world.nowMs() - sim.calls.backgroundMs < IDLE_MS)
      sim.broke('caching', 'a volume without changes is still synced');
    await this.#finish('the last use of the files', () => this.#useEverything());
    if (this.#setup.hasTinyLimits !== true) await this.#finish('the use of the caches', () => this.#useCaches());
    await sim.pass(100);
    this.#checkLeftOvers();
    await this.#finish('the end of the Pods', () => Promise.all(nodes.map((node) => sim.stopPod(node))));
    const isUnused = (): boolean =>
      nodes.every(({ disk, homes }) => disk === undefined && homes.every(({ hasExited }) => hasExited));
    await this.#poll('the home of a volume that nobody uses still runs', 15_000, isUnused);
  }

  async #finish(what: string, work: () => Promise<unknown>): Promise<void> {
    let isDone = false;
    await this.#inEvent(() => void work().then(() => (isDone = true)));
    await this.#sim.demand(`${what} is not done`, 30_000, () => isDone);
  }

  /** Makes each node read some files and take all their locks. Closing the files may still report lost writes. */
  async #useEverything(): Promise<void> {
    const sim = this.#sim;
    for (const { client } of this.#living) {
      const program = new SimSharedVolumeApplication(client!, sim, { pid: 3, uid: 0 });
      for (const name of ['f0', 'f1', 'f2']) {
        const file = await program.open(await program.lookup(FUSE_ROOT_ID, name), 2);
        await program.read(file, 0, 64);
        for (const kind of ['flock', 'fcntl'] as const)
          await program
            .lock(file, { kind, first: 0, last: LOCKABLE_BYTE_COUNT - 1, isExclusive: true })
            .catch(() => undefined);
        await program.close(file).catch(() => undefined);
      }
    }
  }

  /**
   * Checks the caches: a node that is the only user of a file does not wait for its writes, and a node that has read a
   * file rereads it without contacting the file server.
   */
  async #useCaches(): Promise<void> {
    const sim = this.#sim;
    const [writer, reader = writer] = this.#living.map(
      ({ client }) => new SimSharedVolumeApplication(client!, sim, { pid: 3, uid: 0 }),
    );
    const file = await writer!.open(await writer!.lookup(FUSE_ROOT_ID, 'last'), 2);
    const made = sim.calls.nextId;
    await writer!.getExtended(file.node, 'security.capability', 0);
    await writer!.write(file, 0, 1);
    if ([made, made + 1].some((id) => sim.calls.calls.get(id)!.requests > 0))
      sim.broke('caching', 'a write to a new file has waited for the home');
    await writer!.close(file);
    const get = async (): Promise<void> => {
      await pause(sim.world, LEASE_PAUSE_MS);
      await reader!.lookup(FUSE_ROOT_ID, 'absent');
      const opened = await reader!.open(await reader!.lookup(FUSE_ROOT_ID, 'last'), 0);
      await reader!.read(opened, 0, 1);
      await reader!.close(opened);
    };
    await get();
    const first = sim.calls.nextId;
    await get();
    for (let id = first; id < sim.calls.nextId; id += 1) {
      const call = sim.calls.calls.get(id)!;
      if (call.requests > 0)
        sim.broke('caching', `${describeSyscall(call)} has asked the home about what has not changed`);
    }
  }

  #checkLeftOvers(): void {
    const sim = this.#sim;
    const { opens, inodes } = sim.volume.mounts.at(-1)!;
    for (const node of opens.keys())
      if (isRegularFileInode(inodes.get(node)!))
        sim.broke('leak', `no program has #${node >> 32n} open, but the home has`);
    for (const { name, client, disk, process: running } of this.#living) {
      if (client!.kernel.device.unanswered > 0) sim.broke('leak', `the kernel of ${name} waits for a response`);
      if (disk !== undefined && name !== sim.record.writer)
        sim.broke('leak', `${name} is not the home, but has its file system`);
      if (Object.keys(running!.problems.report.growth ?? {}).length > 0 && name === sim.record.writer)
        sim.broke('leak', `${name} reports that the volume has not grown`);
    }
  }

  situation(): SimStateSummary | undefined {
    if (this.#isHealed || this.#steps > STEPS_MAX) return undefined;
    const { record, workers } = this.#sim;
    const waiting = workers.filter(({ load }) => load.program.client.running.size > 0).length;
    return { name: `${this.#faults.kinds.toSorted().join()} ${Math.min(record.generation, 3)} ${waiting > 0}` };
  }

  tell(step: SharedVolumeSimStep): string {
    const { world, record, calls } = this.#sim;
    const what =
      step.do === 'fault'
        ? `${step.kind} ${step.nodes.join(', ')} for ${step.lastsMs} ms`
        : step.do === 'work'
          ? `each program on ${step.nodes.join(', ')} begins ${step.actions} actions`
          : `${step.do === 'heal' ? 'all faults have ended; ' : ''}${calls.calls.size} calls so far; the home is ${record.writer ?? 'nowhere'}`;
    return [`${world.nowMs().toFixed(1)} ms: ${what}`, ...new Set(this.#said)].join('; ');
  }
}
