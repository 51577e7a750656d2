/**
 * Keeps one server from pruning a backup destination (a place) while another writes to it.
 * A backup outlasts the leader that asked for it, so the
 * next leader's may run beside it, and no manifest names its files yet.
 *
 * Each server first states what it is about to do, and then asks the others, so at least one notices a conflict. A
 * server without an answer may be cut off and still reach the place. Pruning therefore also looks there for signs of such a writer
 * (../prune/other-writers.ts).
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { OtherServersAtPlace } from '../prune/other-writers.ts';

const ACTIVITY_RPC = 'backups.activity';
const ANSWER_MS = 5000;
const POLL_MS = 10_000;
/** How long a backup waits for another server's pruning. One that hangs, as on a dead mount, must not stop backups. */
const WAIT_MS = 1_800_000;

interface Activity {
  place: string;
  doing: 'writing' | 'pruning';
}

interface PlaceTurnsOptions {
  wire: Peers;
  clock: Clock;
  otherServers?: () => string[];
}

export class PlaceTurns {
  readonly #options: PlaceTurnsOptions;
  #own: Activity | undefined;

  constructor(options: PlaceTurnsOptions) {
    this.#options = options;
    options.wire.onRequest(ACTIVITY_RPC, async () => this.#own ?? null);
  }

  /** Waits for the pruning of other servers. Returns true if one may be deleting files even so. */
  async beginWriting(place: string): Promise<boolean> {
    const { clock } = this.#options;
    this.#own = { place, doing: 'writing' };
    const untilMs = clock.monotonicMs() + WAIT_MS;
    for (; ; await pause(clock, POLL_MS)) {
      const { isActive, silent } = await this.#askOthers({ place, doing: 'pruning' });
      if (!isActive || clock.monotonicMs() >= untilMs) return isActive || silent.length > 0;
    }
  }

  /** Asks whether another server writes to the place, so that this one must not prune. */
  async beginPruning(place: string): Promise<OtherServersAtPlace> {
    this.#own = { place, doing: 'pruning' };
    return await this.#askOthers({ place, doing: 'writing' });
  }

  end(): void {
    this.#own = undefined;
  }

  async #askOthers({ place, doing }: Activity): Promise<OtherServersAtPlace> {
    const { wire, otherServers } = this.#options;
    const ask = (server: string): Promise<unknown> =>
      wire.request(server, ACTIVITY_RPC, null, { timeoutMs: ANSWER_MS }).catch(() => undefined);
    const servers = otherServers?.() ?? [];
    const answers = (await Promise.all(servers.map(ask))) as (Activity | null | undefined)[];
    return {
      isActive: answers.some((other) => other?.place === place && other.doing === doing),
      silent: servers.filter((_, at) => answers[at] === undefined).map(nodeNameOfMember),
    };
  }
}
