/** Builds and founds the cluster of an experiment with whole simulated nodes, as its file and its variant describe it. */
import { loadStateMachineOverrides } from '#actors/lifecycles.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import { assert } from '#src/base/errors.ts';
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { checkedRules } from '#src/consensus/raft/rule-answers.ts';
import type { Replica, ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import {
  CLIENTS,
  type ExperimentRun,
  nodeTimesOfVariant,
  replicaSettingsOfVariant,
} from '#src/lab/measurement/experiment.ts';
import { firstLeaderOf, keepsSlowLeader, votersMaxOf } from '#src/lab/simulated/fixed-conditions.ts';
import { ExperimentLinks } from '#src/lab/measurement/links.ts';
import type { NodeOptions } from '#src/node/options.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { createSimCluster, type SimCluster } from '#src/sim/cluster.ts';
import type { CoreMaker } from '#src/sim/cores/core.ts';
import { isSimNodeReady, simApiPort } from '#src/sim/node.ts';
import type { ProcessWork } from '#src/sim/process-work.ts';
import { createProcessWork } from '../work.ts';
import {
  createDeterministicRunner,
  type DeterministicRunner,
  wrapDeterministically,
} from '#src/sim/deterministic-code.ts';
import type { ModuleCalls } from '#src/sim/module-calls.ts';
import { BANDWIDTH_MODEL, ExperimentBandwidths } from '../bandwidths.ts';
import { contentTypeOf, type ExperimentApi, placeClients } from '../experiment-api.ts';
import { createSimPolicyRunner } from '../policies.ts';
import { WaterfallMeter } from '../waterfall-meter.ts';
import { createExperimentActors } from './actors.ts';
import { ExperimentReplicas } from './replicas.ts';
import { serverOfAgent } from '#src/lab/measurement/nearness.ts';

const POLICY_FILE = 'policy.ts';
/** The time within which each step of founding the cluster must succeed, over slow links too. */
export const FOUNDING_MS = 120_000;
/** The time that the member named by `leader` gets to take over. The warm-up tries again. */
const HAND_OVER_MS = 10_000;
const HAND_OVER_RETRY_MS = 500;
const WATCH_HEAD_MS = 3000;

/** The exports of the variant's modules. */
export interface VariantModules {
  policy?: unknown;
  lifecycle?: unknown;
  invariants?: unknown;
  /** Gets the calls of `lifecycle`. */
  lifecycleCalls?: ModuleCalls;
  rules?: Partial<RaftRules> | undefined;
  core?: CoreMaker | undefined;
}

export class ExperimentCluster {
  readonly sim: SimCluster;
  readonly links: ExperimentLinks;
  readonly replicas: ExperimentReplicas;
  readonly work: ProcessWork | undefined;
  readonly bandwidths: ExperimentBandwidths | undefined;
  readonly waterfall: WaterfallMeter | undefined;
  /** The failures of the variant's modules. After one the run would measure something else, so it is not counted. */
  readonly moduleFaults = new Set<string>();
  refusedCreates = 0;
  readonly #run: ExperimentRun;
  readonly #modules: VariantModules;
  readonly #ownCode: DeterministicRunner;
  /** The clock of the process that has started its actors last. It is the `Date` of policies and lifecycles. */
  #actorsClock: SimNodeClock | undefined;
  #isFounded = false;
  #api: ExperimentApi | undefined;

  /** @throws LAB_LIFECYCLE. */
  constructor(run: ExperimentRun, modules: VariantModules, settle: () => Promise<void>) {
    const { world, variant, seed } = run;
    this.#run = run;
    this.#modules = modules;
    this.#ownCode = createDeterministicRunner(seed, () => this.sim.world.nowMs());
    const asActor = <T>(act: () => T): T => this.#ownCode(act, this.#actorsClock);
    const onFault = (why: string): void => void this.moduleFaults.add(why);
    const policies = createSimPolicyRunner(asActor);
    if (variant.policy !== undefined) policies.put(POLICY_FILE, modules.policy);
    const hasCore = modules.core !== undefined;
    this.waterfall = world.pods.waterfall && new WaterfallMeter(() => this.sim.world.nowMs());
    this.sim = createSimCluster({
      seed,
      settle,
      policies,
      nodes: world.members,
      agents: world.agents ?? 0,
      serverOfAgent: (agent) => serverOfAgent(agent, world),
      votersMax: hasCore ? undefined : votersMaxOf(run),
      syncMs: world.disk.syncMs,
      diskFlowsOf: (name) => this.bandwidths?.diskOf(name),
      machineOf: () => run.machine,
      upMs: FOUNDING_MS,
      hasShippedSegments: true,
      mutations: variant.mutations as ReplicaPlantedBug[],
      replica: hasCore ? {} : replicaSettingsOfVariant(variant.settings),
      onPolicyFault: (why) => onFault(`the built-in rules placed Pods instead: ${why}`),
      controllers: {
        machines:
          variant.lifecycle === undefined
            ? undefined
            : loadStateMachineOverrides(modules.lifecycle, {
                run: asActor,
                onFault,
                calls: modules.lifecycleCalls ?? {},
              }),
        onRefusal: ({ verb }) => this.#countRefusal(verb),
      },
      stepsOf: (name, clock) => this.waterfall?.recorderOf(name, clock),
      serverOptionsOf: (name, clock) => this.#serverOptions(name, clock),
    });
    this.replicas = new ExperimentReplicas(this.sim, { ownCode: this.#ownCode, onCoreFault: onFault });
    const nodes = [...this.sim.nodes, ...this.sim.agents];
    // A zone without a node for Pods would be a domain of a topology spread that stays empty.
    const zones = new Set(
      (this.sim.agents.length > 0 ? this.sim.agents : nodes).map(({ name }) => world.zones?.[name]),
    );
    for (const { name, config } of nodes) {
      const zone = world.zones?.[name];
      if (zone !== undefined && zones.has(zone)) config.labels = { ...config.labels, [ZONE_LABEL]: zone };
      config.times = { ...config.times, ...nodeTimesOfVariant(variant.settings) };
      // Otherwise Kubernetes' own 300 s would be the one value of a series at which Pods do not wait.
      if ('podEvictionMs' in variant.settings) config.movePodsEarly = false;
      if (variant.policy !== undefined) config.scheduler = { policy: POLICY_FILE };
    }
    const names = new Set(nodes.map(({ name }) => name));
    const { fabric } = this.sim.network;
    this.links = new ExperimentLinks(world, seed);
    this.work = createProcessWork(this.sim.world, { world, seed }, [...names]);
    if (this.work) this.sim.models.add('the cost of work');
    fabric.work = this.work;
    this.bandwidths = ExperimentBandwidths.of(this.sim.world, world);
    if (this.bandwidths) this.sim.models.add(BANDWIDTH_MODEL);
    // Clients pay where they are placed (experiment-api.ts).
    if (world.network.bandwidth)
      fabric.openFlow = (from, to) =>
        names.has(from) && names.has(to) ? this.bandwidths!.openLink(from, to) : undefined;
    if (this.work) this.sim.checks.push(() => this.#chargeApplying());
    fabric.conditions = (from, to) =>
      from !== to && names.has(from) && names.has(to)
        ? this.links.connectionDelayMs(from, to, this.sim.world.nowMs())
        : undefined;
    fabric.isPacketLost = (from, to) =>
      names.has(from) && names.has(to) && this.links.isPacketLost(from, to, this.sim.world.nowMs());
  }

  /** Starts the nodes, puts the core in place, and lets the member that the file names take over. */
  async found(): Promise<void> {
    const { sim, replicas } = this;
    const leader = firstLeaderOf(this.#run.world, this.#run.seed);
    const { core } = this.#modules;
    await sim.up();
    if (core === undefined) {
      const untilMs = sim.world.nowMs() + HAND_OVER_MS;
      while (leader !== undefined && replicas.leader()?.id !== leader && sim.world.nowMs() < untilMs) {
        this.handOverTo(leader);
        await sim.pass(HAND_OVER_RETRY_MS);
      }
    } else await this.#startCore(core);
    this.#isFounded = true;
  }

  /** Tries once. A core cannot hand leadership over. */
  handOverTo(member: string | undefined): void {
    const leader = this.replicas.leader();
    if (member !== undefined && !this.replicas.isForeign && leader?.id !== member)
      leader?.replica.members.transferLeadership(member).catch(() => undefined);
  }

  async #startCore(core: CoreMaker): Promise<void> {
    const { sim, replicas } = this;
    const leader = firstLeaderOf(this.#run.world, this.#run.seed);
    const leaderOf = (id: string): string | undefined => replicas.processOf(id)?.replica?.raft.leader;
    // Kontiki's leader raises the version of the store's commands soon after the founding. A core would never do that.
    const isRaised = (): boolean => {
      const store = replicas.leader()?.replica.store;
      return store !== undefined && store.commandVersion === store.commands.max;
    };
    await sim.demand('the founded cluster has not raised its command version', FOUNDING_MS, isRaised);
    const untilMs = sim.world.nowMs() + HAND_OVER_MS;
    // A core cannot hand leadership over, so the other members let the chosen one win the first election.
    const isHeld = (id: string): boolean =>
      !this.#isFounded &&
      leader !== undefined &&
      id !== leader &&
      sim.world.nowMs() < untilMs &&
      leaderOf(id) !== leader;
    sim.models.add("a core's host");
    // An agent that outlived its server would turn to whichever is back first.
    for (const { name } of sim.agents) sim.crash(name, 'process');
    replicas.switchToCore(core, isHeld);
    const isAgreed = (): boolean => {
      const named = new Set(replicas.members().map(leaderOf));
      return named.size === 1 && !named.has(undefined);
    };
    const isUp = (): boolean => isAgreed() && sim.nodes.every(isSimNodeReady);
    if (await sim.pass(3 * HAND_OVER_MS, () => this.moduleFaults.size > 0 || isUp())) {
      for (const { name } of sim.agents) sim.start(name);
      return await sim.demand(
        'the agents are not ready',
        FOUNDING_MS,
        () => this.moduleFaults.size > 0 || sim.agents.every(isSimNodeReady),
      );
    }
    if (isAgreed())
      sim.report({ kind: 'liveness', message: 'the core has a leader, but the nodes do not become ready' });
    else
      this.moduleFaults.add(
        'whole nodes need a core whose members all name one leader, which runs the controllers; this one did not',
      );
  }

  /** From now on, each node fetches each image once, from a registry that stands with the clients. */
  chargeImages(megabytes: number, present: readonly unknown[]): void {
    for (const { name, engine } of [...this.sim.nodes, ...this.sim.agents]) {
      const pulls = new Map(present.map((image) => [image, Promise.resolve()]));
      const pull = (): Promise<void> =>
        new Promise((done) => {
          const flow = this.bandwidths?.openLink(CLIENTS, name);
          if (flow === undefined) done();
          else flow.send(megabytes * 1e6, done);
        });
      engine.download = (image) => pulls.getOrInsertComputed(image, pull);
    }
  }

  /** Switches it off for good: the end of a fault does not start it again. */
  loseAgent(name: string): void {
    this.sim.node(name).abandoned = true;
    this.sim.crash(name, 'power');
  }

  /** Returns the member whose process has started its actors last; undefined if that process has ended. */
  actorsHost(): string | undefined {
    return this.sim.nodes.find(({ process }) => process !== undefined && process.clock === this.#actorsClock)?.name;
  }

  /** Returns the API for the experiment's clients. The cluster must be up. */
  api(): ExperimentApi {
    return (this.#api ??= this.#createApi());
  }

  #createApi(): ExperimentApi {
    const { sim, work } = this;
    const { nodes, world } = sim;
    const nodeAt = (turn: number) => nodes[turn % nodes.length]!;
    const clients = nodes.map(({ name }) => {
      const client = new SimApiClient(sim, `lab-${name}`);
      client.stayWith(name);
      return client;
    });
    const { http, clock: _clock, ...credentials } = sim.client('lab-watches');
    const near: Omit<ExperimentApi, 'travelBack'> = {
      nowMs: () => world.nowMs(),
      wait: (ms) => new Promise((resolve) => void world.after(ms, resolve)),
      async call(turn, method, path, body, type = contentTypeOf(method), options) {
        // Writes are charged where they are proposed, together with those of controllers (replicas.ts).
        if (work !== undefined && method === 'GET') {
          if (work.isFull(nodeAt(turn).name)) return { status: 429, body: undefined };
          await work.readUnlessPaused(nodeAt(turn).name);
        }
        return await clients[turn % nodes.length]!.send(method, path, body, type, options);
      },
      open: (turn, path) =>
        http.open({
          ...credentials,
          method: 'GET',
          url: `https://${nodeAt(turn).host}:${simApiPort}${path}`,
          timeoutMs: WATCH_HEAD_MS,
        }),
    };
    return placeClients(near, this.#run, this.bandwidths);
  }

  /** A write that the API refuses is never proposed. Its controller pays as for a read, and so for each retry. */
  #countRefusal(verb: string): void {
    if (verb === 'create') this.refusedCreates += 1;
    const host = this.actorsHost();
    if (host !== undefined && this.work?.isFull(host) === false) this.work.read(host, () => undefined);
  }

  #chargeApplying(): void {
    for (const { name, process } of this.sim.nodes)
      this.work?.applyUpTo(name, process?.node.inspect()?.store.revision ?? 0);
  }

  #serverOptions(self: string, clock: SimNodeClock): Partial<NodeOptions> {
    const { rules, core } = this.#modules;
    const ownRules = wrapDeterministically(core === undefined ? (rules ?? {}) : {}, (act) => this.#ownCode(act, clock));
    let replica: Replica | undefined;
    return {
      rules: checkedRules(ownRules, ({ message }) => void this.moduleFaults.add(message)),
      keepsSlowLeader: keepsSlowLeader(this.#run),
      // All members of a core vote, and the node must not try to change that.
      ...(this.replicas.isForeign && { votersMax: this.#run.world.members }),
      createReplica: async (options) => (replica = await this.replicas.create(options, clock)),
      createControllerManager: (setup) => {
        assert(replica !== undefined, 'a server builds its replica before its controllers');
        const onStart = (): void => void (this.#actorsClock = clock);
        return createExperimentActors(setup, {
          variant: this.#run.variant,
          world: this.#run.world,
          self,
          replica,
          onStart,
          isFounded: () => this.#isFounded,
        });
      },
    };
  }
}
