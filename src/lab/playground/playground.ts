/**
 * The playground is an interactive simulation of a cluster, which a user watches and breaks. This file is one run of
 * it. A browser's worker and `lab replay` run this same code. The run depends only on its script: not on how time is
 * advanced, and not on how often it is looked at.
 * Read next: script.ts, player.ts (real time, steps and going back), scenarios.ts, traffic.ts (messages and timers),
 * worker/ (the ports of a browser).
 */
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { FIRST_KEY_RANGE_READ } from '#src/base/store/view.ts';
import { describeLiveWrite } from '#src/dashboard/live/actions.ts';
import { FAULT_BUTTONS } from '#src/dashboard/live/fault-buttons.ts';
import { ClusterHistory } from '#src/dashboard/live/history.ts';
import type { ClusterScene, LiveAction, LiveFault, LiveWrite, NodeReport } from '#src/dashboard/live/live.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import { expireElectionTimer, readElectionTimer } from '#src/sim/election-timer.ts';
import { FaultInjector } from '#src/sim/fault-injector.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { newestStoreView } from '#src/sim/node.ts';
import { type RaftMessageId, RaftMessageWatch } from '#src/sim/raft-messages.ts';
import { foundPlaygroundCluster, type PlaygroundHost } from './machines.ts';
import { applyObjects, readPastedObjects } from './manifests.ts';
import { describeRaftMessage } from './message-words.ts';
import {
  parsePlaygroundScript,
  PLAYGROUND_FAULTS,
  type PlaygroundAction,
  type PlaygroundScript,
  RUN_MS_MAX,
} from './script.ts';
import { readTraffic } from './read-traffic.ts';
import type { Traffic } from './traffic.ts';

const USER = { user: 'playground', groups: ['system:masters', 'system:authenticated'] };
/** The timeline gets its lines about Pods at multiples of this, so that a replay has the same lines. */
const SAMPLE_MS = 250;
/** The time in which the first Deployment becomes ready, before the run begins. */
const WARM_UP_MS = 5000;
const REQUEST_MS = 10_000;
/** The checks keep every committed entry, so the run must end for its memory to be bounded. */
const WRITES_MAX = 50_000;
const PODS_MAX = 600;
const ALL_PODS = { from: '/registry/core/pods/', to: '/registry/core/pods0', ...FIRST_KEY_RANGE_READ };
const FAULTS_SHOWN_MAX = 40;

export class PlaygroundRun {
  readonly sim: SimCluster;
  /** Why the last request that failed has failed. The next action clears it. */
  refusal: string | undefined;
  readonly #host: PlaygroundHost;
  readonly #target: FaultTarget;
  readonly #messages: RaftMessageWatch;
  readonly #history = new ClusterHistory();
  /** The world's time at which the run's time is 0. */
  readonly #originMs: number;
  #script: PlaygroundScript;
  #injector: FaultInjector;
  #faults: LiveFault[] = [];
  #performed = 0;
  #nowMs = 0;
  #sampled = '';
  /** The last revision that was found to be within the limits. */
  #fittingRevision = 0;

  /** Returns the run at its time 0. */
  static async start(script: PlaygroundScript, host: PlaygroundHost): Promise<PlaygroundRun> {
    const cluster = await foundPlaygroundCluster(script, host);
    const { sim } = cluster;
    const deployed = sim.nodes[0]!.process!.node.reporter()!.write(USER, { type: 'deploy', name: 'hello' });
    await sim.settled('the first Deployment', deployed, WARM_UP_MS);
    const messages = new RaftMessageWatch(sim.network.fabric);
    sim.network.tapFrames(messages);
    await sim.pass(WARM_UP_MS);
    const run = new PlaygroundRun(script, host, { ...cluster, messages });
    await run.advanceTo(0);
    return run;
  }

  private constructor(
    script: PlaygroundScript,
    host: PlaygroundHost,
    { sim, target, messages }: { sim: SimCluster; target: FaultTarget; messages: RaftMessageWatch },
  ) {
    this.sim = sim;
    this.#script = script;
    this.#host = host;
    this.#target = target;
    this.#messages = messages;
    this.#injector = new FaultInjector(target);
    this.#originMs = Math.ceil(sim.world.nowMs());
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  /** The script that leads to this moment. After going back, it also has the actions that are still to come. */
  get script(): PlaygroundScript {
    return { ...this.#script, endMs: this.#nowMs, digest: this.sim.trace.digest(), version: KONTIKI_VERSION };
  }

  /** Why the run cannot go on; undefined while it can. */
  get ending(): string | undefined {
    if (this.sim.violations.length > 0) return 'a check has failed';
    if (this.#nowMs >= RUN_MS_MAX) return 'it has lasted an hour';
    const store = newestStoreView(this.sim.nodes);
    if (store === undefined || store.revision === this.#fittingRevision) return undefined;
    if (store.range(ALL_PODS).count > PODS_MAX) return `it has more than ${PODS_MAX} Pods`;
    if (store.revision > WRITES_MAX) return `it has made more than ${WRITES_MAX} writes`;
    this.#fittingRevision = store.revision;
    return undefined;
  }

  /** A text that changes with any node's role, vote or log. It is much cheaper than a scene. */
  get signature(): string {
    const states = this.sim.nodes.map(({ process }) => {
      const raft = process?.node.inspect()?.raft;
      return (
        raft && [raft.role, raft.currentTerm, raft.votedFor, raft.log.lastIndex, raft.commitIndex, raft.appliedIndex]
      );
    });
    return states.join(' ');
  }

  /** The messages and timers, `aheadMs` after the run's time. Slow motion draws fractions of a millisecond. */
  traffic(aheadMs = 0): Traffic {
    return readTraffic(this.sim, this.#messages.inFlight, this.#originMs + this.#nowMs + aheadMs);
  }

  /**
   * Performs an action now, in place of all that were still to come.
   * @throws InvalidFieldError, YamlParseError; LAB_CLUSTER for a message that has gone, or a timer that does not run
   */
  async act(action: PlaygroundAction): Promise<void> {
    if (action.type === 'apply') readPastedObjects(action.manifest);
    const obstacle = this.#whyImpossible(action);
    if (obstacle !== undefined) throw new KontikiError('LAB_CLUSTER', obstacle, 'never');
    const actions = [...this.#script.actions.slice(0, this.#performed), { atMs: this.#nowMs, action }];
    this.#script = parsePlaygroundScript({ ...this.#script, actions });
    await this.advanceTo(this.#nowMs);
  }

  /** Runs all events and actions up to and including this time, unless the run ends earlier. */
  async advanceTo(toMs: number): Promise<void> {
    assert(Number.isInteger(toMs) && toMs >= this.#nowMs, 'a run at % ms cannot advance to %', this.#nowMs, toMs);
    const { world } = this.sim;
    while (this.ending === undefined) {
      const next = this.#script.actions[this.#performed];
      const sampleMs = (Math.floor(this.#nowMs / SAMPLE_MS) + 1) * SAMPLE_MS;
      await this.#runEventsTo(Math.min(toMs, next?.atMs ?? Infinity, sampleMs));
      const isDue = next?.atMs === this.#nowMs;
      // An action may kill a process, whose last events would be lost with it.
      if (isDue || (this.#nowMs === sampleMs && this.#sampled !== this.signature)) {
        this.#sampled = this.signature;
        this.#history.noteEffects(await this.scene());
      }
      if (isDue && this.ending === undefined) {
        this.#performed += 1;
        world.after(this.#originMs + this.#nowMs - world.nowMs(), () => this.#perform(next.action));
        await this.sim.step();
      } else if (this.#nowMs === toMs) return;
    }
  }

  /** Unlike `sim.until`, it sets no timer, which would be an event of the run. */
  async #runEventsTo(toMs: number): Promise<void> {
    const { world } = this.sim;
    while ((world.nextDueMs() ?? Infinity) <= this.#originMs + toMs) {
      await this.sim.step();
      if (this.ending === undefined) continue;
      this.#nowMs = Math.max(this.#nowMs, Math.ceil(world.nowMs() - this.#originMs));
      return;
    }
    this.#nowMs = toMs;
  }

  async scene(): Promise<ClusterScene> {
    const reports: NodeReport[] = [];
    const silent: Record<string, string> = {};
    for (const { name, process } of this.sim.nodes) {
      const reporter = process?.node.reporter();
      if (reporter !== undefined) reports.push(await reporter.report(this.#history.focusIndex));
      else silent[name] = process === undefined ? 'its process is not running' : 'its process is starting';
    }
    const faultKinds = PLAYGROUND_FAULTS;
    return this.#history.observe({ nowMs: this.#wallMs, reports, silent, faults: this.#faults, faultKinds });
  }

  get #wallMs(): number {
    return this.sim.world.epochMs + this.#originMs + this.#nowMs;
  }

  #whyImpossible(action: PlaygroundAction): string | undefined {
    if (action.type === 'drop' && this.#messages.find(action)?.isDropped !== false)
      return `That message from ${action.from} to ${action.to} is no longer in flight. Pause the run to catch one.`;
    if (action.type === 'timeout' && readElectionTimer(this.sim.node(action.node)).state !== 'running')
      return `${action.node} cannot time out, because its election timer is not running.`;
    return undefined;
  }

  #perform(action: PlaygroundAction): void {
    // A saved action can be impossible too: the script may be edited, or of another release.
    this.refusal = this.#whyImpossible(action);
    if (this.refusal !== undefined) return;
    if (action.type === 'fault') this.#inject(action);
    else if (action.type === 'drop') this.#drop(action);
    else if (action.type === 'timeout') this.#timeOut(action.node);
    else if (action.type === 'apply') this.#request(action.node, 'apply a manifest', () => this.#apply(action));
    else if (action.type === 'heal') {
      this.#injector.heal();
      this.#injector = new FaultInjector(this.#target);
      this.#faults = this.#faults.map((fault) => ({ ...fault, endMs: Math.min(fault.endMs, this.#wallMs) }));
    } else this.#write(action.node, action);
  }

  #drop(id: RaftMessageId): void {
    const message = this.#messages.find(id)!;
    this.#messages.drop(message);
    this.#note(`You drop “${describeRaftMessage(message).text}” from ${id.from} to ${id.to}`);
  }

  #timeOut(node: string): void {
    this.#note(`You make ${node}’s election timer run out`);
    expireElectionTimer(this.sim.node(node));
  }

  #note(text: string): void {
    const { world } = this.sim;
    this.#history.note({ atMs: Math.floor(world.epochMs + world.nowMs()), type: 'user', text });
  }

  #inject({ kind, node, partner = node, forMs, withWrite }: LiveAction & { type: 'fault' }): void {
    const { amount, needsPartner } = FAULT_BUTTONS[kind]!;
    const order = { lastsMs: forMs, amount, restarts: false };
    const others = this.#target.nodes.filter((name) => name !== node && name !== partner);
    const peers = needsPartner && (kind === 'cut' ? [partner] : others);
    for (const victim of kind === 'split' ? [node, partner] : [node]) {
      if (peers === undefined) this.#injector.inject({ ...order, kind: kind as InjectedFaultKind, victims: [victim] });
      else for (const peer of peers) this.#injector.inject({ ...order, kind: 'cut', victims: [victim, peer] });
      const fault = { kind, node: victim, peers, startMs: this.#wallMs, endMs: this.#wallMs + forMs };
      this.#faults = [...this.#faults, fault].slice(-FAULTS_SHOWN_MAX);
    }
    if (withWrite) this.#write(node, { type: 'write' }, { mayFail: true });
  }

  #write(node: string, write: LiveWrite, options?: { mayFail: boolean }): void {
    const { process } = this.sim.node(node);
    const send = async (): Promise<unknown> => {
      if (process?.stage !== 'running' || process.clock.paused) throw noAnswerFrom(node);
      return await process.node.reporter()!.write(USER, write);
    };
    this.#request(node, describeLiveWrite(write), send, options);
  }

  async #apply({ node, manifest }: PlaygroundAction & { type: 'apply' }): Promise<void> {
    const { world } = this.sim;
    const client = new SimApiClient(this.sim, `user-${this.#performed}`);
    client.stayWith(node, REQUEST_MS);
    const refusals = await applyObjects(
      {
        time: { nowMs: () => world.nowMs(), sleep: (ms) => new Promise((resolve) => void world.after(ms, resolve)) },
        async send(method, path, body, type) {
          const answer = await client.send(method, path, body, type, { isOfUser: true });
          if (answer.status === 0) throw noAnswerFrom(node);
          return { code: answer.status, body: answer.body };
        },
      },
      { objects: readPastedObjects(manifest), defaults: this.#host.defaults },
    );
    if (refusals.length > 0) throw new KontikiError('LAB_MANIFEST', refusals.join('; '), 'never');
  }

  #request(node: string, what: string, send: () => Promise<unknown>, { mayFail } = { mayFail: false }): void {
    this.#note(`You ask ${node} to ${what}`);
    send().then(
      () => this.#note(`${node} confirms that your request is committed`),
      (error: unknown) => {
        this.#note(`${node} has not confirmed your request`);
        if (!mayFail) this.refusal = `The request to ${what} has failed: ${errorMessageOf(error)}`;
      },
    );
  }
}

const noAnswerFrom = (node: string): KontikiError =>
  new KontikiError('LAB_CLUSTER', `${node} does not answer`, 'elsewhere');
