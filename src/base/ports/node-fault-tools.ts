/** The port through which a node injects faults into its own links and disk, and into the nodes' processes on its machine. */
import type { NodeFaultRecord } from '../pod-faults.ts';
import type { PodLinkName } from './pod-fault-tools.ts';
import type { TransportLink } from './transport.ts';

export interface NodeFaultCondition {
  kind: 'mute' | 'slow-link' | 'lossy-link' | 'slow-disk' | 'hung-disk' | 'full-disk' | 'disk-errors';
  /** For links: the member at the other end. If absent: all. */
  to?: string;
  /** For links: it applies to what arrives, and not to what is sent. */
  isIncoming?: boolean;
  /** A delay in ms, or a probability. */
  amount?: number;
  jitterMs?: number;
}

export interface NodeProcessFault {
  record: NodeFaultRecord;
  /** `watch` does nothing at first. Like the others, it ends with a start of the node, unless that runs. */
  action: 'pause' | 'kill' | 'watch';
  /** For a lost machine: its volume process dies too, and these links are silent until the end. */
  lost?: { links: PodLinkName[]; containers: number } | undefined;
}

/** Such a fault is kept by a process of its own, so it ends on time even if no node is left. @throws POD_FAULT_REFUSED. */
export interface NodeProcessFaults {
  /** Nothing happens before `begin`. If this node is the victim, that may never return. */
  prepare(fault: NodeProcessFault): Promise<{ begin(): Promise<void>; cancel(): void }>;
  /** The faults in force, and the latest that have ended. */
  list(node: string): NodeFaultRecord[];
  end(node: string, id: string): void;
}

/** Links between servers that no injected fault touches. */
export interface SideLinks {
  /** @throws those of `Transport.connect`. */
  connect(to: { address: string; member: string; timeoutMs: number }): Promise<TransportLink>;
  onAccept(handle: (link: TransportLink) => void): void;
}

export interface NodeFaultTools {
  /** Returns the function that lifts the conditions, and counts the messages or calls that they have affected. */
  impose(conditions: readonly NodeFaultCondition[]): () => number;
  /** Takes nothing new on the ports that the nodes of a machine share, until the returned function is called. */
  leaveSharedPort(): () => void;
  sideLinks: SideLinks;
  /** Only a local cluster has it. */
  processes: NodeProcessFaults | undefined;
}
