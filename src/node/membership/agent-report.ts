/**
 * The periodic reports between agents and servers.
 * Read next: agents.ts, ../agent/servers.ts.
 */
import type { Problem } from '#src/base/ports/problems.ts';
import type { AgentKeys, AgentKeysView } from '#src/cluster/agent-keys.ts';

export const AGENT_REPORT_RPC = 'agent.report';

/** What an agent reports to a server every few seconds. */
export interface AgentReport {
  incarnation: string;
  boots: number;
  runs: string[];
  run: string;
  peerAddress: string;
  apiAddress: string;
  zone: string;
  version: string;
  keys: AgentKeysView;
  /** Whether the agent relays its Pods' connections over peer links, and so needs the addresses of the other agents. */
  isCarrying: boolean;
  ready: boolean;
  /** Why the agent is not ready. */
  unready?: string;
  /** The agent's current problems. Agents of earlier releases do not send this field. */
  problems?: Problem[];
}

/** A server's response to an agent's report: the peer and API addresses of all servers, keyed by member name. */
export interface ServerAddressList {
  /** Whether the responding server knows a leader, which means it is not cut off from the others. */
  isLed?: boolean;
  /** New keys and certificates for the reporting agent; absent if its current ones are still good. */
  keys?: AgentKeys;
  /** A marker that changes whenever replicated volumes change; absent if there are none. */
  volumes?: string;
  /** The peer addresses of the other agents, sent only to an agent that asked for them. */
  agents?: Record<string, string>;
  peers: Record<string, string>;
  apis: Record<string, string>;
}
