/**
 * The processes in the simulation of peer links: the real link layer (src/consensus/wire/) on the simulated connections
 * that complete simulated nodes use.
 */
import type { CertificateAuthority, Crypto } from '#src/base/ports/crypto.ts';
import type { LinkTlsCredentials, Transport } from '#src/base/ports/transport.ts';
import { createWire, type Wire, type WireOptions } from '#src/consensus/wire/wire.ts';
import { createSimWorld, type SimNodeClock } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom, type Prng } from '#src/sim/random.ts';
import { createSimNetwork, type SimNetwork } from '#src/sim/transport.ts';

export const WIRE_SIM_CLUSTER_ID = 'sim';
export const WIRE_SIM_PORT = 7000;
const WALL_OFFSET_MS_MAX = 5000;

export const wireSimHostAddress = (machine: string): string => `${machine}:${WIRE_SIM_PORT}`;

export interface SimWireProcess {
  readonly machine: string;
  readonly wire: Wire;
  readonly clock: SimNodeClock;
}

export class SimWireNodes extends SynchronousSimRunner {
  readonly world = createSimWorld();
  readonly network: SimNetwork;
  readonly #prng: Prng;
  readonly #crypto: Crypto;
  #authority: Promise<CertificateAuthority> | undefined;
  #starts = 0;

  constructor(host: SimHost, seed: number) {
    super(host);
    this.#prng = createPrng(seed);
    this.network = createSimNetwork({ world: this.world, prng: this.#prng.fork('network') });
    this.#crypto = createSimCrypto({ clock: this.world.clock(), prng: this.#prng.fork('crypto') });
  }

  protected check(): void {
    // Nothing is checked per event, because the callers check their own results.
  }

  async identityOf(commonName: string, organizations: string[] = []): Promise<LinkTlsCredentials> {
    const crypto = this.#crypto;
    const authority = await (this.#authority ??= crypto.createAuthority({ commonName: 'peers', validityDays: 9 }));
    const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName, organizations, validityDays: 9 };
    const certificatePem = await crypto.issueCertificate(authority, { ...spec, usages: ['server', 'client'] });
    return { certificatePem, privateKeyPem, authorityPem: authority.certificatePem };
  }

  /** The ports of a new process on this machine. */
  boot(machine: string): { clock: SimNodeClock; transport: Transport; log: WireOptions['log']; incarnation: string } {
    this.#starts += 1;
    const clock = this.world.clock({ wallOffsetMs: this.#prng.below(WALL_OFFSET_MS_MAX) });
    const transport = this.network.of(machine, clock, machine);
    return { clock, transport, log: createSimLog(clock), incarnation: `start-${this.#starts}` };
  }

  /** Starts a wire on a machine. By default the node has the name of its machine. */
  async start(machine: string, options: Partial<WireOptions> = {}): Promise<SimWireProcess> {
    const ports = this.boot(machine);
    const { self = machine } = options;
    const wire = await createWire({
      ...ports,
      random: createSimRandom(this.#prng.fork(ports.incarnation)),
      self,
      clusterId: WIRE_SIM_CLUSTER_ID,
      version: 'sim',
      boots: this.#starts,
      runs: [ports.incarnation],
      identity: await this.identityOf(self),
      listen: { host: machine, port: WIRE_SIM_PORT },
      ...options,
    });
    return { machine, wire, clock: ports.clock };
  }

  crash({ machine, clock }: SimWireProcess, kind: 'power' | 'process'): void {
    this.network.crash(machine, kind);
    clock.revoke();
  }

  /** Reports a violation without throwing. It is meant for callbacks, which must not throw into the wire. */
  expect(holds: boolean, message: string): void {
    if (!holds) this.report({ kind: 'answer', message });
  }

  /** Lets `ms` pass, stopping early if a check fails. */
  async rest(ms: number): Promise<void> {
    await this.until(() => this.violations.length > 0, ms);
  }
}
