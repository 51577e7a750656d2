/** Probes the machines of silent nodes, to tell a machine that is gone from a process that restarts or is busy. */
import type { Clock } from '#src/base/ports/clock.ts';
import { isProbeRefused, type Prober } from '#src/base/ports/prober.ts';
import { FULL_PACKET_BYTES } from '#src/cluster/large-packets.ts';
import type { MachineEvidence, ObservationRun } from './machine-verdict.ts';

const CONNECT_MS = 500;
/** Enough for a TLS server to see that they are no handshake, and to hang up. */
const SMALL_PACKET_BYTES = 16;
const PROBES_PER_ROUND_MAX = 16;
/** The pause between the probes of an unresponsive node whose machine answers, which may last for days. */
const REST_MS = 10_000;
/** If more nodes fall silent at once, the cause is rather the network. They then keep their grace period. */
const SILENT_NODES_MAX = 2;

export interface MachinePeer {
  name: string;
  /** The HOST:PORT at which the node listens for other nodes. */
  address: string | undefined;
  isAgent: boolean;
  isHeard: boolean;
  heardAgoMs?: number | undefined;
  /** How many of the recent pings were answered late. */
  latePings?: number | undefined;
}

export interface MachineProbeOptions {
  clock: Clock;
  prober: Prober;
  /** Returns the HOST:PORT of the volume process of each node that writes a volume. */
  writers: () => ReadonlyMap<string, string>;
  /** Returns those of the nodes that a majority of the voters does not hear. */
  confirmSilent: (nodes: readonly string[]) => Promise<string[]>;
}

type ProbeRuns = Pick<MachineEvidence, 'unanswered' | 'unserved' | 'largeDropped'>;
type SilentPeer = MachinePeer & Pick<MachineEvidence, 'isUnresponsive'>;

interface Suspect {
  /** It is kept from the first probe, because a fence takes the node's volumes while its Pods still need the verdict. */
  volumeAddress: string | undefined;
  runs: ProbeRuns;
  dueMs: number;
}

export class MachineProbes {
  readonly #options: MachineProbeOptions;
  readonly #suspects = new Map<string, Suspect>();
  /** Whether each agent's address answered while the agent was well. Behind a firewall or NAT, silence says nothing. */
  readonly #agentAnswers = new Map<string, boolean>();

  constructor(options: MachineProbeOptions) {
    this.#options = options;
  }

  runsOf(name: string): ProbeRuns {
    return this.#suspects.get(name)?.runs ?? {};
  }

  forgetRuns(): void {
    this.#suspects.clear();
  }

  /** Tries the addresses of new agents once. Every server does so, since it may lead when the agent is gone. */
  async tryAgents(peers: readonly MachinePeer[]): Promise<void> {
    const answers = this.#agentAnswers;
    const addresses = new Set(peers.map(({ address }) => address));
    for (const address of answers.keys()) if (!addresses.has(address)) answers.delete(address);
    const untried = peers.flatMap(({ address, isAgent, isHeard }) =>
      isAgent && isHeard && address !== undefined && !answers.has(address) ? [address] : [],
    );
    const attempt = async (address: string) => answers.set(address, (await this.#connect(address)) !== 'unanswered');
    await Promise.all(untried.slice(0, PROBES_PER_ROUND_MAX).map(attempt));
  }

  /** Runs one round. The runs of all other nodes end. */
  async probe(silent: readonly SilentPeer[]): Promise<void> {
    const { clock, writers, confirmSilent } = this.#options;
    const nowMs = clock.monotonicMs();
    const unresponsive = silent.filter(({ isUnresponsive }) => isUnresponsive);
    const open = silent.length - unresponsive.length > SILENT_NODES_MAX ? unresponsive : silent;
    const names = new Set(open.map(({ name }) => name));
    for (const name of this.#suspects.keys()) if (!names.has(name)) this.#suspects.delete(name);
    const due = open
      .filter(({ name }) => (this.#suspects.get(name)?.dueMs ?? nowMs) <= nowMs)
      .toSorted((a, b) => Number(a.isUnresponsive) - Number(b.isUnresponsive))
      .slice(0, PROBES_PER_ROUND_MAX);
    if (due.length === 0) return;
    const unheard = await confirmSilent(due.map(({ name }) => name));
    const extended = ({ sinceMs, count }: ObservationRun = { sinceMs: nowMs, count: 0 }) => ({
      sinceMs,
      count: count + 1,
    });
    const probeOne = async (peer: SilentPeer): Promise<void> => {
      const { name, isUnresponsive } = peer;
      const volumeAddress = writers().get(name) ?? this.#suspects.get(name)?.volumeAddress;
      const address = volumeAddress ?? this.provenAddressOf(peer);
      const outcome = address !== undefined && unheard.includes(name) ? await this.#connect(address) : undefined;
      const dropsLarge = outcome === 'accepted' && (await this.#dropsLargePackets(address!));
      const before = this.runsOf(name);
      const isUnserved = volumeAddress !== undefined && (outcome === 'refused' || outcome === 'unanswered');
      const runs = {
        unanswered: outcome === 'unanswered' ? extended(before.unanswered) : undefined,
        unserved: isUnserved ? extended(before.unserved) : undefined,
        largeDropped: dropsLarge ? extended(before.largeDropped) : undefined,
      };
      const dueMs = nowMs + (isUnresponsive && outcome !== 'unanswered' ? REST_MS : 0);
      this.#suspects.set(name, { volumeAddress, runs, dueMs });
    };
    await Promise.all(due.map(probeOne));
  }

  /** Returns the address, if its silence would say anything about the machine. */
  provenAddressOf({ address, isAgent }: MachinePeer): string | undefined {
    return !isAgent || this.#agentAnswers.get(address ?? '') === true ? address : undefined;
  }

  /** The small packet is the control: a process that hangs or waits for a processor reacts to neither. */
  async #dropsLargePackets(address: string): Promise<boolean> {
    const [small, large] = await Promise.all(
      [SMALL_PACKET_BYTES, FULL_PACKET_BYTES].map((bytes) => this.#connect(address, bytes)),
    );
    return small === 'accepted' && large === 'unanswered';
  }

  #connect(address: string, bytes?: number): ReturnType<typeof knockAt> {
    return knockAt(this.#options.prober, address, CONNECT_MS, bytes);
  }
}

/**
 * Returns what a machine's kernel does with a connection attempt, or undefined for an address that cannot be tried. With `bytes`,
 * the attempt is accepted only once the server has reacted to that many.
 */
export async function knockAt(
  prober: Prober,
  address: string,
  timeoutMs: number,
  bytes?: number,
): Promise<'accepted' | 'refused' | 'unanswered' | undefined> {
  const { hostname = '', port = '' } = URL.parse(`tcp://${address}`) ?? {};
  if (port === '') return undefined;
  const target = { type: 'tcp', host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) } as const;
  return await prober.probe(bytes === undefined ? target : { ...target, bytes }, timeoutMs).then(
    () => 'accepted' as const,
    (error: unknown) => (isProbeRefused(error) ? 'refused' : 'unanswered'),
  );
}
