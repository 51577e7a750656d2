/**
 * Gives each machine one verdict. Pure. machine-monitor.ts collects the evidence and stores the verdicts on the Nodes,
 * where their users read them (src/api/machine-conditions.ts).
 *
 * A verdict is policy, and safety never rests on it: the copies of a volume refuse a replaced writer whatever it says. A
 * wrong one costs a move, and what that may destroy is limited in actors/early-moves/early-moves.ts.
 */
import type { MachineDegradation, MachineLoss } from '#src/api/machine-conditions.ts';
import { lostMachineGraceMs } from '#src/api/node-grace.ts';
import { backoffMs } from '#src/base/backoff.ts';
import type { SlowDiskRun } from '#src/volumes/records/slow-disks.ts';
import { judgeLinkOf, type LinkReport } from '#src/cluster/link-verdict.ts';
import type { NodeConfig } from '../settings/config.ts';
import type { BrokenPath } from './broken-path.ts';

export type MachineVerdict =
  | { state: 'healthy' }
  | { state: 'degraded'; reason: MachineDegradation }
  | { state: 'lost'; reason: MachineLoss };

/** An unbroken run of the same observation. */
export interface ObservationRun {
  sinceMs: number;
  count: number;
}

export interface MachineEvidence {
  name: string;
  isAgent: boolean;
  /** The verdict that its Node has. */
  before: MachineVerdict;
  /** Whether the leader hears the node's process. */
  isHeard: boolean;
  /** Whether the node controller has stopped waiting for its Lease. */
  isUnresponsive: boolean;
  /** The probes that its kernel has not answered, while a majority of the voters did not hear the node. */
  unanswered?: ObservationRun | undefined;
  /** The same for the probes that its volume process has not accepted, if it wrote a volume. */
  unserved?: ObservationRun | undefined;
  /** The same for the probes in which it has reacted to a small packet, and not to a large one. */
  largeDropped?: ObservationRun | undefined;
  slowDisk?: SlowDiskRun | undefined;
  /** Whether its volume process reports a disk that has stopped answering, which gives no sync times. */
  isDiskHung?: boolean;
  /** Since when this leader has seen that the node's self-test of its Pods' network fails. */
  noPodNetworkSinceMs?: number | undefined;
  /** How often this leader has seen the machine degraded, and when it last had evidence of that. */
  episodes?: { count: number; sinceMs: number } | undefined;
}

export interface VerdictContext {
  nowMs: number;
  nodeGraceMs: number;
  avoidsDegraded: boolean;
  /** False if no machine is lost before its Lease has expired. */
  judgesEarly?: boolean | undefined;
  /** What each voter that answers has measured. */
  linkReports: ReadonlyMap<string, LinkReport>;
  brokenPath?: BrokenPath | undefined;
}

/** A leader that was stalled itself has waited long, but has seen little. */
const FAILED_PROBES_MIN = 4;
const SLOW_FOR_MS = 12_000;
/** The node has tried for 8 s before it reports, and has repaired its own rules. This covers one more test. */
const NO_POD_NETWORK_FOR_MS = 12_000;
const SLOW_MEASUREMENTS_MIN = 3;
/** A disk whose work has moved gives no evidence, so a verdict ends some time after its last. That time doubles with each relapse. */
const DEGRADED_MS = 600_000;
const DEGRADED_MS_MAX = 24 * 3_600_000;
/**
 * After this long without evidence, a verdict gives way to a machine that is sick now. A disk may merely be idle, so it gives
 * way only to a failing network, which harms more.
 */
export const GIVES_WAY_AFTER_MS = 60_000;

export const avoidsDegradedMachines = (
  settings: Pick<NodeConfig, 'avoidDegradedMachines' | 'movePodsEarly'>,
): boolean => settings.avoidDegradedMachines !== false && settings.movePodsEarly !== false;

export function judgeMachines(
  machines: readonly MachineEvidence[],
  context: VerdictContext,
): Map<string, MachineVerdict> {
  const verdicts = new Map<string, MachineVerdict>();
  for (const machine of machines) {
    const reason = lossOf(machine, context);
    verdicts.set(machine.name, reason === undefined ? { state: 'healthy' } : { state: 'lost', reason });
  }
  const isLost = ({ name }: MachineEvidence): boolean => verdicts.get(name)?.state === 'lost';
  // While a server is lost, the cluster needs every machine that it has.
  if (!context.avoidsDegraded || machines.some((machine) => !machine.isAgent && isLost(machine))) return verdicts;
  const degraded = findDegraded(
    machines.filter((machine) => !isLost(machine)),
    context,
  );
  if (degraded !== undefined) verdicts.set(degraded.name, { state: 'degraded', reason: degraded.reason });
  return verdicts;
}

/** At most one machine is degraded. If several are sick at once, the cause is rather one that they share. */
function findDegraded(
  machines: readonly MachineEvidence[],
  context: VerdictContext,
): { name: string; reason: MachineDegradation } | undefined {
  const isSlowShared =
    machines.filter(({ slowDisk, isDiskHung }) => slowDisk !== undefined || isDiskHung === true).length > 1;
  // Only another machine whose self-test passes shows that the cause is not the cluster's.
  const isNetworkShared =
    machines.length < 2 || machines.filter(({ noPodNetworkSinceMs }) => noPodNetworkSinceMs !== undefined).length > 1;
  const isShared = { SlowDisk: isSlowShared, NoPodNetwork: isNetworkShared } as Partial<
    Record<MachineDegradation, boolean>
  >;
  const sick = machines.flatMap((machine) => {
    const reason = sicknessOf(machine, context);
    return reason === undefined || isShared[reason] === true ? [] : { name: machine.name, reason };
  });
  const culprit = sick.length === 1 ? sick[0] : undefined;
  for (const machine of machines) {
    const { name, before, episodes: { count, sinceMs } = { count: 1, sinceMs: context.nowMs } } = machine;
    if (before.state !== 'degraded') continue;
    const cause = sicknessOf(machine, context);
    const isOfDisk = before.reason === 'SlowDisk';
    const givesWay = culprit !== undefined && !(isOfDisk && culprit.reason === 'SlowDisk');
    const firstMs = givesWay ? GIVES_WAY_AFTER_MS : DEGRADED_MS;
    // A bad link moves more than a slow disk, so only that change of the reason matters.
    if (cause !== undefined || context.nowMs - sinceMs < backoffMs({ firstMs, maxMs: DEGRADED_MS_MAX }, count))
      return { name, reason: isOfDisk ? (cause ?? before.reason) : before.reason };
  }
  return culprit;
}

/** Returns the cause for which there is lasting evidence now. */
export function sicknessOf(
  { name, slowDisk, isDiskHung = false, noPodNetworkSinceMs = Infinity }: MachineEvidence,
  { linkReports, brokenPath, nowMs }: VerdictContext,
): MachineDegradation | undefined {
  const { sinceMs = 0, lastMs = 0, count = 0 } = slowDisk ?? {};
  const isSlow = isDiskHung || (count >= SLOW_MEASUREMENTS_MIN && lastMs - sinceMs >= SLOW_FOR_MS);
  if (brokenPath?.degraded === name) return 'BrokenPath';
  const ofLink = judgeLinkOf(name, linkReports);
  if (ofLink !== undefined) return ofLink;
  if (nowMs - noPodNetworkSinceMs >= NO_POD_NETWORK_FOR_MS) return 'NoPodNetwork';
  return isSlow ? 'SlowDisk' : undefined;
}

/**
 * Silence of the node's process proves little until its Lease expires: it may restart, or wait for a processor. But a
 * kernel answers a connection attempt however busy it is, and the volume process outlives the node's. Their silence counts
 * after `lostMachineGraceMs`, which outlasts a link that is away for a few seconds.
 */
function lossOf(
  machine: MachineEvidence,
  { nowMs, nodeGraceMs, judgesEarly = true }: VerdictContext,
): MachineLoss | undefined {
  const { before, isHeard, isUnresponsive, unanswered, unserved, largeDropped } = machine;
  const hasLasted = (run: ObservationRun | undefined): boolean =>
    run !== undefined && run.count >= FAILED_PROBES_MIN && nowMs - run.sinceMs >= lostMachineGraceMs(nodeGraceMs);
  if (isHeard) return undefined;
  if (!judgesEarly) return isUnresponsive ? 'NodeSilent' : undefined;
  if (hasLasted(unanswered)) return 'MachineSilent';
  if (hasLasted(largeDropped)) return 'LargePacketsLost';
  // The verdict stands until the node returns, also under a new leader that has seen nothing yet.
  if (isUnresponsive && before.state === 'lost') return before.reason;
  if (hasLasted(unserved)) return 'NoAnswer';
  return isUnresponsive ? 'NodeSilent' : undefined;
}
