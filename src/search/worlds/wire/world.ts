/**
 * A simulation of the peer links between three servers, without Raft replicas (`--world wire`). Connections break, stop
 * responding and carry garbage, and processes restart. Whenever no fault is active, every message, request and stream
 * must succeed.
 * Read next: traffic.ts and streams.ts (the workload and its checks), outsiders.ts (admission), nodes.ts.
 */
import type { PeerState } from '#src/base/ports/peers.ts';
import { encodeWireFrame } from '#src/consensus/wire/frames.ts';
import { LINK_SILENCE_MAX_MS, PING_INTERVAL_MS } from '#src/consensus/wire/heartbeat.ts';
import type { SimTcpSocket } from '#src/sim/connection.ts';
import type { SimHost } from '#src/sim/engine.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { integerRangeValidator } from '#src/base/validators.ts';
import { assertGuarantee, createModelBasedWorld, modelBasedCaseSchema, pickWithPrng } from '../../modelled.ts';
import type { ModelBasedTestSetup, ModelBasedTestStep, ModelTestedComponent } from '../../modelled.ts';
import type { SearchableSimWorld } from '../../world.ts';
import { SimWireNodes, type SimWireProcess, wireSimHostAddress } from './nodes.ts';
import {
  checkAgentAdmission,
  checkClientAdmission,
  checkForeignNodeRejected,
  REMOVED_NODE_NAME,
  serveNonMemberRequests,
} from './outsiders.ts';
import { WireStreamWorkload } from './streams.ts';
import { PendingWireExchanges, ROUND_TRIP_MS_MAX, WireTrafficWorkload } from './traffic.ts';

const WEIGHTS = {
  send: 20,
  request: 30,
  stream: 12,
  rest: 30,
  cut: 2,
  break: 2,
  'half-open': 1,
  garble: 2,
  restart: 2,
  forget: 1,
  mend: 6,
  stranger: 2,
  agent: 1,
  client: 2,
};
type Kind = keyof typeof WEIGHTS;

interface WireSizes {
  latencyMs: number;
}

const SERVERS = ['a', 'b', 'c'];
/**
 * The time allowed for recovery: long enough for a dead link to time out, plus the longest pause before the next dial.
 */
const RECOVERY_MS = 25_000;
const NO_FRAMES = [[['m']], [['q', -1, 'ask', 0]], [['h', {}]], ['d', 1, 'text'], 'text'].map((value) =>
  Uint8Array.from(encodeWireFrame(value as never)),
);

export const WIRE_SIM_CASE_SCHEMA = modelBasedCaseSchema(WEIGHTS, { latencyMs: integerRangeValidator(1, 100) });

export const createWireSimWorld = (
  createHost: () => SimHost & { close(): void },
): SearchableSimWorld<ModelBasedTestSetup<WireSizes>, ModelBasedTestStep<Kind>> =>
  createModelBasedWorld<Kind, WireSizes>({
    name: 'wire',
    marks: [],
    weights: WEIGHTS,
    stepsPerWalk: 80,
    drawSizes: (prng) => ({ latencyMs: pickWithPrng([1, 1, 5, 40], prng) }),
    describe: ({ latencyMs }) => `3 servers, ${latencyMs} ms apart`,
    open: (setup) => new Servers(setup, createHost()),
  });

class Servers implements ModelTestedComponent<Kind> {
  readonly #host: SimHost & { close(): void };
  readonly #nodes: SimWireNodes;
  readonly #exchanges = new PendingWireExchanges();
  readonly #traffic: WireTrafficWorkload;
  readonly #streams: WireStreamWorkload;
  readonly #latencyMs: number;
  readonly #processes = new Map<string, SimWireProcess>();
  /** For each process, the links that it was last seen to have and whose closing has not been reported to it. */
  readonly #seen = new Map<SimWireProcess, Set<string>>();
  #isWithdrawn = false;
  /** True if an idle bulk link may be dead. Nothing shows that the peer has lost such a link until a stream uses it. */
  #mayHaveDeadLinks = false;
  #hasHadFault = false;

  constructor({ seed, latencyMs }: ModelBasedTestSetup<WireSizes>, host: SimHost & { close(): void }) {
    this.#host = host;
    this.#latencyMs = latencyMs;
    this.#nodes = new SimWireNodes(host, seed);
    this.#nodes.network.setQuality({ minMs: latencyMs, jitterMs: 0.5, slowChance: 0, slowMs: 0 });
    this.#traffic = new WireTrafficWorkload(this.#nodes, this.#exchanges);
    this.#streams = new WireStreamWorkload(this.#nodes, this.#exchanges);
  }

  close(): void {
    this.#host.close();
  }

  async perform(kind: Kind | 'heal', prng: Prng): Promise<string> {
    const nodes = this.#nodes;
    if (this.#processes.size === 0) {
      for (const name of SERVERS) await this.#start(name);
      await this.#mend(ROUND_TRIP_MS_MAX + 2 * PING_INTERVAL_MS);
    }
    const first = prng.below(SERVERS.length);
    const name = SERVERS[first]!;
    const other = SERVERS[(first + 1 + prng.below(SERVERS.length - 1)) % SERVERS.length]!;
    try {
      await this.#act(kind, { name, other }, prng);
      await nodes.rest(0);
      this.#checkLinks();
    } finally {
      // A failed check in a callback stops the clock, so report it in preference to any error that this caused in the
      // step.
      assertGuarantee(nodes.violations.length === 0, 'Delivery', () => nodes.violations[0]!.message);
    }
    return `at ${name}, with ${other}; ${nodes.world.nowMs().toFixed(0)} ms, ${this.#exchanges.size} exchanges under way`;
  }

  async #act(kind: Kind | 'heal', { name, other }: { name: string; other: string }, prng: Prng): Promise<unknown> {
    const nodes = this.#nodes;
    const { network } = nodes;
    const process = this.#processes.get(name)!;
    const to = prng.chance(0.15) ? name : other;
    const ends = network.fabric.endsOf(name).filter(() => prng.chance(0.5));
    const fault = (act: () => unknown) => (): unknown => {
      this.#exchanges.disturb();
      this.#traffic.forgiveMessages();
      this.#hasHadFault = true;
      return act();
    };
    const calm = (act: () => Promise<unknown>) => (): unknown => this.#exchanges.isCalm && act();
    const withdraw = (isWithdrawn: boolean): void => void (this.#isWithdrawn = isWithdrawn);
    const steps: Record<Kind | 'heal', () => unknown> = {
      send: () => this.#traffic.send(process, to, prng),
      request: () => this.#traffic.request(process, to, prng),
      stream: () => this.#streams.open(process, to, prng),
      rest: () => nodes.rest(prng.below(pickWithPrng([3, 100, 1000, 9000], prng))),
      cut: fault(() => network.partition(name, other, { oneWay: prng.chance(0.3) })),
      break: fault(() => ends.forEach((end) => end.spoil())),
      'half-open': fault(() => this.#loseOneSide(ends)),
      garble: fault(() =>
        network.garble(name, Uint8Array.from(pickWithPrng([...NO_FRAMES, [0xc1], [0x90, 0x90]], prng))),
      ),
      restart: fault(() => this.#restart(process, prng)),
      forget: fault(() => this.#forget(process, other)),
      mend: () => this.#mend(RECOVERY_MS),
      stranger: calm(() => checkForeignNodeRejected(nodes, [name, other], prng)),
      agent: calm(() => checkAgentAdmission(nodes, process)),
      client: calm(() => checkClientAdmission(nodes, name, { prng, withdraw })),
      heal: () => this.#checkEnd(),
    };
    return await steps[kind]();
  }

  async #start(name: string): Promise<void> {
    const process = await this.#nodes.start(name, {
      checkAdmission: (caller) => (caller === REMOVED_NODE_NAME ? 'it was removed' : undefined),
      isWithdrawn: () => this.#isWithdrawn,
    });
    this.#processes.set(name, process);
    this.#seen.set(process, new Set());
    this.#traffic.serve(process);
    this.#streams.serve(process);
    serveNonMemberRequests(process);
    process.wire.onDisconnect((peer, reason) => {
      this.#seen.get(process)!.delete(peer);
      const isWrong = this.#exchanges.isCalm && SERVERS.includes(peer);
      this.#nodes.expect(!isWrong, `without a fault ${name} loses its link to ${peer}: ${reason}`);
    });
    for (const peer of SERVERS) process.wire.setAddress(peer, wireSimHostAddress(peer));
  }

  async #restart(process: SimWireProcess, prng: Prng): Promise<void> {
    const nodes = this.#nodes;
    if (prng.chance(0.3)) await nodes.settled('the close of a wire', process.wire.close(), ROUND_TRIP_MS_MAX);
    nodes.crash(process, prng.chance(0.5) ? 'power' : 'process');
    for (const exchange of this.#exchanges) if (exchange.caller === process) this.#exchanges.delete(exchange);
    await nodes.rest(prng.below(pickWithPrng([10, 8000], prng)));
    await this.#start(process.machine);
  }

  #loseOneSide(ends: readonly SimTcpSocket[]): void {
    for (const end of ends) end.forget();
    this.#mayHaveDeadLinks = true;
  }

  async #forget({ wire }: SimWireProcess, other: string): Promise<void> {
    wire.setAddress(other, undefined);
    assertGuarantee(
      !wire.states().some(({ name }) => name === other),
      'Links',
      `${other} was forgotten, and is still listed`,
    );
    await this.#nodes.rest(0);
    wire.setAddress(other, wireSimHostAddress(other));
  }

  /** Checks that an unresponsive link is closed in time, and that every closed link is reported. */
  #checkLinks(): void {
    for (const process of this.#processes.values()) {
      const seen = this.#seen.get(process)!;
      for (const { name, connected, heardAgoMs = 0 } of process.wire.states()) {
        const what = `the link from ${process.machine} to ${name}`;
        assertGuarantee(connected || !seen.has(name), 'Links', `${what} has ended unannounced`);
        const isInTime = heardAgoMs <= LINK_SILENCE_MAX_MS + PING_INTERVAL_MS + 1;
        assertGuarantee(!connected || isInTime, 'Links', `${what} is kept after ${heardAgoMs} ms of silence`);
        if (connected) seen.add(name);
      }
    }
  }

  /**
   * Ends all faults, and checks that after `ms` every exchange is complete and every pair of servers has a measured
   * link.
   */
  async #mend(ms: number): Promise<void> {
    const nodes = this.#nodes;
    nodes.network.healAll();
    for (const process of this.#mayHaveDeadLinks ? this.#processes.values() : [])
      for (const to of SERVERS) this.#streams.open(process, to, createPrng(0));
    this.#mayHaveDeadLinks = false;
    await nodes.rest(ms);
    if (nodes.violations.length > 0) return;
    const [open] = [...this.#exchanges].filter(({ caller }) => !caller.clock.revoked);
    assertGuarantee(open === undefined, 'Liveness', `${open?.what} has not ended ${ms} ms after the last fault`);
    for (const process of this.#processes.values()) {
      const states = process.wire.states();
      assertGuarantee(!states.some(({ name }) => name === process.machine), 'Links', `${process.machine} lists itself`);
      for (const peer of this.#processes.values())
        if (peer !== process)
          this.#checkState(
            process,
            peer,
            states.find(({ name }) => name === peer.machine),
          );
    }
    this.#exchanges.isCalm = true;
  }

  #checkState(process: SimWireProcess, peer: SimWireProcess, state: PeerState | undefined): void {
    const { connected, version, isAgent, rttMs = NaN, clockAheadMs = NaN, heardAgoMs = NaN, answers = 0 } = state ?? {};
    const aheadMs = peer.clock.wallMs() - process.clock.wallMs();
    const isRight =
      connected === true &&
      version === 'sim' &&
      isAgent === undefined &&
      answers > 0 &&
      rttMs >= 2 * this.#latencyMs &&
      rttMs < ROUND_TRIP_MS_MAX &&
      Math.abs(clockAheadMs - aheadMs) < 2 * this.#latencyMs + 20 &&
      heardAgoMs < 3 * PING_INTERVAL_MS;
    assertGuarantee(isRight, 'Links', `without a fault ${process.machine} reports ${JSON.stringify(state)}`);
  }

  /** Checks that a closed wire leaves no connection that its peers still use. */
  async #checkEnd(): Promise<void> {
    const nodes = this.#nodes;
    await this.#mend(RECOVERY_MS);
    this.#exchanges.disturb();
    const { wire, machine } = this.#processes.get(SERVERS[1]!)!;
    await nodes.settled('the close of a wire', wire.close(), ROUND_TRIP_MS_MAX);
    await nodes.rest(RECOVERY_MS / 5);
    const left = nodes.network.fabric.endsOf(machine).length;
    // A connection whose handshake was cut off never reached the wire.
    assertGuarantee(left === 0 || this.#hasHadFault, 'Links', `a closed wire keeps ${left} connections`);
    const isUsed = ({ wire: peer }: SimWireProcess): boolean =>
      peer.states().some(({ name, connected }) => name === machine && connected);
    assertGuarantee(![...this.#processes.values()].some(isUsed), 'Links', 'a closed wire still has a link');
    this.#seen.get(this.#processes.get(machine)!)!.clear();
  }
}
