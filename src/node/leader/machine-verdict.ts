/**
 * Gives each machine one verdict. Pure. machine-monitor.ts collects the evidence and stores the verdicts on the Nodes,
 * where their users read them (src/api/machine-conditions.ts).
 *
 * A verdict is policy, and safety never rests on it: the copies of a volume refuse a replaced writer whatever it says. A
 * wrong one costs a move, and no data.
 */
import type { MachineLoss } from '#src/api/machine-conditions.ts';
import { lostMachineGraceMs } from '#src/api/node-grace.ts';

export type MachineVerdict = { state: 'healthy' } | { state: 'lost'; reason: MachineLoss };

/** An unbroken run of the same observation. */
export interface ObservationRun {
  sinceMs: number;
  count: number;
}

export interface MachineEvidence {
  name: string;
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
}

export interface VerdictContext {
  nowMs: number;
  nodeGraceMs: number;
}

/** A leader that was stalled itself has waited long, but has seen little. */
const FAILED_PROBES_MIN = 4;

export function judgeMachines(
  machines: readonly MachineEvidence[],
  context: VerdictContext,
): Map<string, MachineVerdict> {
  const verdicts = new Map<string, MachineVerdict>();
  for (const machine of machines) {
    const reason = lossOf(machine, context);
    verdicts.set(machine.name, reason === undefined ? { state: 'healthy' } : { state: 'lost', reason });
  }
  return verdicts;
}

/**
 * Silence of the node's process proves little until its Lease expires: it may restart, or wait for a processor. But a
 * kernel answers a connection attempt however busy it is, and the volume process outlives the node's. Their silence counts
 * after `lostMachineGraceMs`, which outlasts a link that is away for a few seconds.
 */
function lossOf(machine: MachineEvidence, { nowMs, nodeGraceMs }: VerdictContext): MachineLoss | undefined {
  const { before, isHeard, isUnresponsive, unanswered, unserved } = machine;
  const hasLasted = (run: ObservationRun | undefined): boolean =>
    run !== undefined && run.count >= FAILED_PROBES_MIN && nowMs - run.sinceMs >= lostMachineGraceMs(nodeGraceMs);
  if (isHeard) return undefined;
  if (hasLasted(unanswered)) return 'MachineSilent';
  // The verdict stands until the node returns, also under a new leader that has seen nothing yet.
  if (isUnresponsive && before.state === 'lost') return before.reason;
  if (hasLasted(unserved)) return 'NoAnswer';
  return isUnresponsive ? 'NodeSilent' : undefined;
}
