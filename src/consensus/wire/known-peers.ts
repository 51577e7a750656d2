/** This node's table of other nodes: their addresses, their links, and the outcome of the latest dial attempts. */
import type { Timer } from '#src/base/ports/clock.ts';
import { assert } from '#src/base/errors.ts';
import type { BulkLink } from './bulk-link.ts';
import type { PeerLink } from './peer-link.ts';
import type { NodeName } from '#src/base/ports/peers.ts';

const PEERS_MAX = 10_000;

export interface KnownPeer {
  name: NodeName;
  address: string | undefined;
  /** True if the peer's last link presented an agent's certificate (agent-links.ts). */
  isAgent: boolean;
  link: PeerLink | undefined;
  bulk: Promise<BulkLink> | undefined;
  /** The number of open links of each kind, including those of a process that is being replaced. */
  open: { peer: number; bulk: number };
  /** The incarnations of processes that tried to connect while another process with this name was proven alive. */
  copies: string[];
  dialing: boolean;
  failures: number;
  /** The number of consecutive links that closed before the peer had sent its hello. */
  unheard: number;
  /** When the last link was established, in monotonic ms. */
  sinceMs: number;
  /** When the peer's last closed link last received data, in monotonic ms. */
  heardMs: number | undefined;
  retry: Timer | undefined;
  /** The last failure reason that was logged, so that a repeated reason is not logged again. */
  loggedReason: string;
  /** The reason why the peer's last link was rejected. Empty once a link has been admitted. */
  refusedFor: string;
}

export class KnownPeers extends Map<NodeName, KnownPeer> {
  /** Returns the peer with this name, adding it if it is new. */
  named(name: NodeName): KnownPeer {
    let peer = this.get(name);
    if (!peer) {
      assert(this.size < PEERS_MAX, `more than ${PEERS_MAX} peers`);
      peer = {
        name,
        address: undefined,
        isAgent: false,
        link: undefined,
        bulk: undefined,
        open: { peer: 0, bulk: 0 },
        copies: [],
        dialing: false,
        failures: 0,
        unheard: 0,
        sinceMs: 0,
        heardMs: undefined,
        retry: undefined,
        loggedReason: '',
        refusedFor: '',
      };
      this.set(name, peer);
    }
    return peer;
  }
}

/** Closes the bulk link that this node opened to a peer, if there is one. */
export function closeBulkLink({ bulk }: KnownPeer, reason: string): void {
  void bulk?.then(
    (link) => link.close(reason),
    () => undefined,
  );
}
