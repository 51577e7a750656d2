/** Decides what a connection from an agent's address says about its client. Read next: ../agents.ts. */
import { hash } from 'node:crypto';
import type { IngressAgents } from '#src/network/ingress/messages.ts';
import type { ConnectionOrigin } from './downstream.ts';
import type { ProxyProtocolHeader } from './proxy-protocol.ts';

export class AgentTrust {
  #addresses: ReadonlySet<string> = new Set();
  #keyHashes: ReadonlySet<string> = new Set();
  #hiding: ReadonlySet<string> = new Set();

  use({ addresses, keyHashes = [], hiding = addresses }: IngressAgents): void {
    this.#addresses = new Set(addresses);
    this.#keyHashes = new Set(keyHashes);
    this.#hiding = new Set(hiding);
  }

  isAgent(address: string): boolean {
    return this.#addresses.has(address);
  }

  /** Returns the origin of a connection from an agent's address. `header` is the one with a key, if it had one. */
  originOf(connection: ConnectionOrigin, header: ProxyProtocolHeader | undefined): ConnectionOrigin {
    if (header?.key !== undefined && this.#keyHashes.has(hash('sha256', header.key)))
      return { ...connection, ...header.client, agentAddress: header.destination ?? connection.address };
    // An unknown key may be that of an agent that has just started, so its client is served, but as a stranger.
    const isHidden = header !== undefined || this.#hiding.has(connection.address);
    return isHidden ? { ...connection, isClientHidden: true } : connection;
  }
}
