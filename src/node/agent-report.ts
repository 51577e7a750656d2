/**
 * The periodic reports between agents and servers.
 * Read next: agents.ts, agent/servers.ts.
 */
import type { Problem } from '#src/base/ports/problems.ts';
import type { AgentKeys, AgentKeysView } from '#src/cluster/agent-keys.ts';

export const REPORT_METHOD = 'agent.report';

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
  /** It carries the connections of its Pods over links, and so wants to know where other agents are. */
  isCarrying: boolean;
  ready: boolean;
  /** Why it is not ready. */
  unready?: string;
  /** Absent from agents of earlier releases. */
  problems?: Problem[];
}

/** Where the servers are: the addresses of their links and of their API, by member. */
export interface Servers {
  /** The server that answers knows a leader: it is not cut off from the others. */
  isLed?: boolean;
  /** New ones for the agent that asks; absent: its own are good. */
  keys?: AgentKeys;
  /** Changes when something about replicated volumes does; absent: there are none. */
  volumes?: string;
  /** The links of other agents, for one that has asked for them. */
  agents?: Record<string, string>;
  peers: Record<string, string>;
  apis: Record<string, string>;
}
