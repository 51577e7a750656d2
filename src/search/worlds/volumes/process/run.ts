/**
 * A simulation of the unmodified volume processes of a few nodes, with the controller of the volume records
 * (`--world volume/process`). A run is too expensive to replay for each situation, so each setup gets one random walk.
 * Read next: cluster.ts.
 */
import { FaultScheduler, type SimHost } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import type { GuaranteeViolation, SearchableSimWorld, SimSearchRun } from '../../../world.ts';
import { createSimClaim, EXCLUSIVE_VOLUME_ACTIONS, VOLUME_ACTION_HANDLERS } from './actions.ts';
import { settleAndCheckVolumes } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { VolumeProcessCluster } from './cluster.ts';
import { VOLUME_PROCESS_FAULT_HANDLERS } from './faults.ts';
import { VOLUME_PROCESS_FAULTS, VOLUME_PROCESS_LOADS, VOLUME_SCENARIO_NAMES, VOLUME_USER_ACTIONS } from './setup.ts';
import type { VolumeProcessFault, VolumeProcessSimSetup, VolumeProcessSimStep, VolumeUserAction } from './setup.ts';
import { runVolumeScenario } from './stories.ts';

const LASTS_MS = [20, 300, 2000, 6000, 15_000, 30_000, 80_000];
/** The time limit of a scripted volume scenario, which is longer than all its waits together. */
const STORY_MS = 7_200_000;

type FaultStep = Extract<VolumeProcessSimStep, { do: 'fault' }> & { atMs: number };

const pick = <T>(prng: Prng, values: readonly T[]): T => values[prng.below(values.length)]!;
const some = <T>(prng: Prng, values: readonly T[], count: number): T[] => [
  ...new Set(Array.from({ length: count }, () => pick(prng, values))),
];

export function createVolumeProcessSimWorld(
  createHost: () => SimHost & { close(): void },
  trace?: (line: string) => void,
): SearchableSimWorld<VolumeProcessSimSetup, VolumeProcessSimStep> {
  return {
    name: 'volume',
    marks: [],
    stepsPerSetup: 1,
    drawSetup: (prng) => ({
      kind: 'process',
      seed: prng.uint32(),
      nodes: pick(prng, [2, 3, 3, 4]),
      agents: prng.below(2),
      copies: pick(prng, [1, 2, 2, 2, 3]),
      regions: pick(prng, [2, 2, 3, 3, 3, 4, 16]),
      load: pick(prng, VOLUME_PROCESS_LOADS),
      hasFixedPorts: prng.chance(0.5),
      linkMbitPerSecond: pick(prng, [20, 100, 1000, 10_000]),
      diskMbPerSecond: pick(prng, [50, 500, 3000]),
      // Enable only a few kinds of fault, so that they overlap often.
      faults: [
        ...new Set([...some(prng, VOLUME_PROCESS_FAULTS, 3), pick<VolumeProcessFault>(prng, ['kill', 'power'])]),
      ],
      actions: [
        ...new Set<VolumeUserAction>([
          ...some(prng, VOLUME_USER_ACTIONS, 5),
          pick<VolumeUserAction>(prng, ['snapshot', 'move-pod']),
        ]),
      ],
      // Without it, the copies meet faults with more writes that no flush has covered.
      writesBack: prng.chance(0.5),
    }),
    describe: ({ seed, nodes, copies, load }) =>
      `the volume processes of ${nodes} nodes, ${copies} copies, the load '${load}', seed ${seed}`,
    begin: (setup) => new ProcessRun(createHost(), setup, trace),
  };
}

class ProcessRun implements SimSearchRun<VolumeProcessSimStep> {
  readonly #host: { close(): void };
  readonly #sim: VolumeProcessSim;
  readonly #faults: FaultScheduler<FaultStep>;
  #actions = 0;
  #hasBegun = false;
  /** Whether a fault was scheduled, and no time has passed since. */
  #hasNewFault = false;

  constructor(host: SimHost & { close(): void }, setup: VolumeProcessSimSetup, trace?: (line: string) => void) {
    this.#host = host;
    const sim = (this.#sim = new VolumeProcessCluster<SimVolumeClaim>(host, setup));
    if (trace !== undefined) sim.trace = (line) => trace(`${sim.world.nowMs().toFixed(1)} ${line}`);
    this.#faults = new FaultScheduler(sim.world, {
      begin({ kind, node }) {
        sim.trace?.(`fault: ${kind} ${node}`);
        sim.isCalm = false;
        return VOLUME_PROCESS_FAULT_HANDLERS[kind](sim, sim.node(node));
      },
    });
  }

  get broken(): GuaranteeViolation | undefined {
    const [first] = this.#sim.violations;
    return first && { rule: first.kind, message: first.message };
  }

  *walk(prng: Prng): Generator<VolumeProcessSimStep, void, void> {
    const sim = this.#sim;
    const { faults, actions } = sim.setup;
    yield { do: 'pass', ms: prng.below(3000) };
    // The `bad-requests` scenario runs often, because it is cheap and nothing else reaches the code that rejects
    // requests.
    if (prng.chance(0.25)) yield { do: 'story', story: 'bad-requests' };
    for (let rounds = 1 + prng.below(3); rounds > 0; rounds -= 1) {
      const faultChance = pick(prng, [0, 0.3, 0.6]);
      for (let count = 3 + prng.below(10); count > 0; count -= 1) {
        if (prng.chance(faultChance)) {
          const used = sim.records.local().records.flatMap(({ writer, copies }) => [writer, pick(prng, copies).node]);
          const node = pick(prng, [...used, undefined]) ?? pick(prng, sim.nodes).name;
          const trigger = prng.chance(0.5) && { afterChanges: 1 + prng.below(pick(prng, [4, 20])) };
          yield { do: 'fault', kind: pick(prng, faults), node, lastsMs: pick(prng, LASTS_MS), ...trigger };
        }
        if (prng.chance(0.8)) yield { do: 'act', action: pick(prng, actions) };
        yield { do: 'pass', ms: prng.below(pick(prng, [30, 1000, 1000, 8000])) };
      }
      if (prng.chance(0.3)) yield* this.#failOver(prng);
      yield prng.chance(0.8) ? { do: 'story', story: pick(prng, VOLUME_SCENARIO_NAMES) } : { do: 'heal' };
    }
  }

  /** Cuts a writer off amid the other faults, and moves a Pod. Steps that are drawn singly rarely wait out a lease. */
  *#failOver(prng: Prng): Generator<VolumeProcessSimStep, void, void> {
    const node = this.#sim.records.local().records.find(({ writer }) => writer !== undefined)?.writer;
    if (node === undefined) return;
    const kind = pick<VolumeProcessFault>(prng, ['isolated', 'no-incoming', 'no-outgoing', 'no-cluster']);
    yield { do: 'fault', kind, node, lastsMs: pick(prng, [9000, 30_000, 30_000]) };
    yield { do: 'act', action: 'move-pod' };
    yield { do: 'pass', ms: 20_000 };
  }

  async take(step: VolumeProcessSimStep): Promise<boolean> {
    const sim = this.#sim;
    if (step.do === 'fault' && sim.node(step.node) === undefined) return false;
    let isPossible = true;
    const followsFault = this.#hasNewFault;
    this.#hasNewFault = step.do === 'fault' || (followsFault && step.do === 'act');
    await sim.play(async () => {
      if (!this.#hasBegun) await this.#run('the first volume', () => createSimClaim(sim));
      this.#hasBegun = true;
      sim.trace?.(`step: ${JSON.stringify(step)}`);
      if (step.do === 'pass') await sim.pass(step.ms);
      else if (step.do === 'fault') this.#strike({ ...step, atMs: 0 });
      else if (step.do === 'act') isPossible = this.#act(step.action);
      else {
        // Shrinking may remove the pause after a fault, which would then begin during the check.
        if (followsFault) await sim.pass(1);
        for (const { disk } of sim.nodes) disk.beforeChange = undefined;
        this.#faults.endPresent();
        await this.#run('the check', () => settleAndCheckVolumes(sim, () => this.#actions > 0));
        const claim = this.#drawClaim();
        if (step.do === 'story' && claim !== undefined)
          await this.#run(step.story, () => runVolumeScenario(sim, step.story, claim));
      }
    });
    return isPossible;
  }

  /** Begins the work in an event of the simulation, so that its promises settle in the same order in every run. */
  async #run(what: string, work: () => Promise<unknown>): Promise<void> {
    const sim = this.#sim;
    await sim.settled(what, sim.sleep(0).then(work), STORY_MS);
  }

  #strike(fault: FaultStep): void {
    const sim = this.#sim;
    const { disk } = sim.node(fault.node);
    const happen = (): void => void sim.world.after(0, () => this.#faults.happen(fault));
    let left = fault.afterChanges;
    if (left === undefined) return happen();
    disk.beforeChange = () => {
      left! -= 1;
      if (left! > 0) return;
      disk.beforeChange = undefined;
      happen();
    };
  }

  #drawClaim(isExclusive = false): SimVolumeClaim | undefined {
    const ready = [...this.#sim.claims.values()].filter(
      (claim) => claim.isReady && !claim.isDeleting && !(isExclusive && claim.isChanging),
    );
    return ready.length === 0 ? undefined : this.#sim.pick(ready);
  }

  #act(action: VolumeUserAction): boolean {
    const sim = this.#sim;
    const isExclusive = EXCLUSIVE_VOLUME_ACTIONS.includes(action);
    const claim = this.#drawClaim(isExclusive);
    if (claim === undefined) return false;
    if (isExclusive) claim.isChanging = true;
    this.#actions += 1;
    void sim.sleep(0).then(async () => {
      if (!claim.isDeleting) await VOLUME_ACTION_HANDLERS[action](sim, claim);
      if (isExclusive) claim.isChanging = false;
      this.#actions -= 1;
    });
    return true;
  }

  situation(): undefined {
    return undefined;
  }

  tell(step: VolumeProcessSimStep): string {
    const sim = this.#sim;
    const at = `${sim.world.nowMs().toFixed(1)} ms:`;
    if (step.do === 'act') return `${at} ${step.action} begins`;
    if (step.do === 'fault') {
      const trigger = step.afterChanges === undefined ? '' : `, after ${step.afterChanges} changes on its disk`;
      return `${at} ${step.kind} ${step.node} for ${step.lastsMs} ms${trigger}`;
    }
    const volumes = sim.records.local().records.map(({ id, writer, copies }) => {
      const states = copies.map(({ node, state }) => (state === 'whole' ? node : `${node} (behind)`));
      return `${id} has ${writer === undefined ? 'no writer' : `the writer ${writer}`} and copies on ${states.join(', ')}`;
    });
    const event = { pass: [], heal: ['all faults have ended'], story: step.do === 'story' ? [step.story] : [] }[
      step.do
    ];
    return `${at} ${[...event, ...volumes].join('; ')}`;
  }

  close(): void {
    this.#host.close();
  }
}
