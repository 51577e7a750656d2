/** The Node conditions that hold the leader's verdict on a machine (src/node/leader/machine-verdict.ts). Pure. */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { MACHINE_LOST_CONDITION } from './node-grace.ts';
import { findCondition, isConditionTrue } from './object.ts';
import type { Node } from './objects/node.ts';

/** The reasons for which a machine is lost, with their messages. Only the first shows that nothing reaches its Pods. */
export const MACHINE_LOSSES = {
  MachineSilent: 'the machine does not answer: it is off, or cut off from the others',
  LargePacketsLost: 'its network link carries small packets and drops large ones, so it is cut off from the others',
  NoAnswer: 'neither this node nor its volume process answers',
  NodeSilent: "the node's process has not answered for its grace period",
} as const;

export type MachineLoss = keyof typeof MACHINE_LOSSES;

/** Returns why the machine is lost, if it is. An unknown reason counts as the weakest. */
export function machineLossOf(node: Node | undefined): MachineLoss | undefined {
  const { status, reason = '' } = findCondition(node?.status?.conditions, MACHINE_LOST_CONDITION) ?? {};
  if (status !== 'True') return undefined;
  return Object.hasOwn(MACHINE_LOSSES, reason) ? (reason as MachineLoss) : 'NodeSilent';
}

/** The condition of a machine that answers, but has been clearly worse than its peers. Its reason names the cause. */
export const MACHINE_DEGRADED_CONDITION = 'KontikiMachineDegraded';

export const MACHINE_DEGRADATIONS = {
  SlowDisk: 'its disk has been much slower than those of the other machines, with the same writes',
  LossyLink: 'its network link has been losing packets, while the other machines reach each other well',
  FlappingLink: 'its network link has been going down and up, while the other machines reach each other well',
  BrokenPath: `${FIXED_TEXTS.brokenPathTo}another server, while both reach the other servers`,
  NoPodNetwork: 'its Pods have been without a working network, while those of the other machines have one',
} as const;

export type MachineDegradation = keyof typeof MACHINE_DEGRADATIONS;
export type LinkDegradation = Exclude<MachineDegradation, 'SlowDisk' | 'BrokenPath' | 'NoPodNetwork'>;

export const isMachineDegraded = (node: Node | undefined): boolean =>
  isConditionTrue(node?.status?.conditions, MACHINE_DEGRADED_CONDITION);

/** Returns why the machine is degraded, if it is. An unknown reason counts as the one that moves least. */
export function machineDegradationOf(node: Node | undefined): MachineDegradation | undefined {
  const { status, reason = '' } = findCondition(node?.status?.conditions, MACHINE_DEGRADED_CONDITION) ?? {};
  if (status !== 'True') return undefined;
  return Object.hasOwn(MACHINE_DEGRADATIONS, reason) ? (reason as MachineDegradation) : 'SlowDisk';
}

export const hasBadLink = (node: Node | undefined): boolean =>
  (machineDegradationOf(node) ?? 'SlowDisk') !== 'SlowDisk';

/**
 * Returns for how long an evicted Pod's volumes may be unmounted in order behind this node's bad link. Then they are fenced as
 * on a dead machine, which discards what the Pod has written without a sync. A lossy link is slow all the time, so several
 * seconds of such files wait for it, and at 20 % loss they seldom take over 20 s. A longer wait would lengthen the outage.
 */
export const fenceDelayMsOf = (node: Node | undefined): number =>
  machineDegradationOf(node) === 'LossyLink' ? 25_000 : 4000;

/** A condition has no field for the path's other end, so its message names it. */
export const describeBrokenPath = (peer: string): string =>
  MACHINE_DEGRADATIONS.BrokenPath.replace('another server', peer);

/** Returns the node at the other end, if this one is degraded for a broken path. */
export function brokenPathPeerOf(node: Node | undefined): string | undefined {
  if (machineDegradationOf(node) !== 'BrokenPath') return undefined;
  const { message = '' } = findCondition(node?.status?.conditions, MACHINE_DEGRADED_CONDITION) ?? {};
  return message.slice(FIXED_TEXTS.brokenPathTo.length).split(',')[0];
}

/** Whether the node controller has found the node unresponsive, and its kubelet has not reported since. */
export const isNodeUnresponsive = ({ status }: Node): boolean =>
  findCondition(status?.conditions, 'Ready')?.status === 'Unknown';
