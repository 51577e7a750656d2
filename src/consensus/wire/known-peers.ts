/** The other nodes as this one knows them: address, links, and the outcome of the last dials. */
import type { Timer } from '#src/base/ports/clock.ts';
import { assert } from '#src/base/fault.ts';
import type { BulkLink } from './bulk-link.ts';
import type { PeerLink } from './peer-link.ts';
import type { NodeName } from '#src/base/ports/peers.ts';

const PEERS_MAX = 10_000;

export interface Peer {
  name: NodeName;
  address: string | undefined;
  /** Its last link showed the certificate of an agent (links.ts). */
  isAgent: boolean;
  link: PeerLink | undefined;
  bulk: Promise<BulkLink> | undefined;
  /** Open links of each kind, those of a process that is being replaced included. */
  open: { peer: number; bulk: number };
  /** Incarnations of processes that wanted to come in while another one of this name was seen to live. */
  copies: string[];
  dialing: boolean;
  failures: number;
  /** Links in a row that ended before the other side had introduced itself. */
  unheard: number;
  /** When the last link was made, monotonic ms. */
  sinceMs: number;
  /** When its last closed link last received data, monotonic ms. */
  heardMs: number | undefined;
  retry: Timer | undefined;
  /** The last reason in the log, so that a repeated one is not logged again and again. */
  loggedReason: string;
  /** Why its last link was refused; empty once one was let in. */
  refusedFor: string;
}

export class KnownPeers extends Map<NodeName, Peer> {
  /** The peer of this name, from now on known. */
  named(name: NodeName): Peer {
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

/** Closes the link of the streams that this node opened, if there is one. */
export function closeBulk({ bulk }: Peer, reason: string): void {
  void bulk?.then(
    (link) => link.close(reason),
    () => undefined,
  );
}
