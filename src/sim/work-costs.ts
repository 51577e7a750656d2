/** What work costs a simulated process, for experiments with the field `work`. */

/** Times in ms of one thread. */
export interface WorkCosts {
  /** For each message between nodes, at its sender and again at its receiver. */
  messageMs: number;
  /** For each 1,000 bytes of a message or of a written value, in each process that handles them. */
  kilobyteMs: number;
  /** For each write of a client, at the member that gets it. A controller's writes count too. */
  requestMs: number;
  /** For each read of a client. Results of 0.7.0 lack it, and a read then costs as much as a write. */
  readMs?: number;
  /** For each write at every other member, which logs and applies it. Results of 0.7.0 lack it, and it is then free. */
  applyMs?: number;
  /** For each turn of a process, however much it takes on: waking, and writing one batch to the log. Absent, it is free. */
  turnMs?: number;
  /** The most requests that a member holds. It refuses further ones at once, which costs nothing. */
  queueMax?: number;
  /** A member takes its newest waiting request first. */
  isLifo?: true;
}

/**
 * The costs of `work: fitted`, measured on real nodes under full load, on a shared virtual machine with two cores.
 * `node test/bench/work-costs.ts` prints these lines for another machine.
 *
 * Without `turnMs`, a fit puts the cost of small batches into `messageMs`, and so overstates what each further member costs.
 */
export const FITTED_WORK_COSTS: Required<Omit<WorkCosts, 'queueMax' | 'isLifo'>> = {
  messageMs: 0.07,
  kilobyteMs: 0.03,
  requestMs: 0.9,
  readMs: 0.27,
  applyMs: 0.33,
  turnMs: 0.65,
};
