/** What work costs a simulated process, for experiments with the field `work`. */

/** Times in ms of one thread. */
export interface WorkCosts {
  /** For each message between nodes, at its sender and again at its receiver. */
  messageMs: number;
  /** For each 1,000 bytes of a message or of a written value, in each process that handles them. */
  kilobyteMs: number;
  /** For each write and each read of a client, at the member that gets it. A controller's writes count too. */
  requestMs: number;
}

/**
 * The costs of `work: fitted`. `node test/bench/work-costs.ts` has measured them on real nodes under full load, on a shared
 * virtual machine with two cores. It prints
 * the three lines for another machine.
 */
export const FITTED_WORK_COSTS: WorkCosts = {
  messageMs: 0.03,
  kilobyteMs: 0.03,
  requestMs: 0.9,
};
