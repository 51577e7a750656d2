/** The state of a simulated node's election timer. It is apart from election-timer.ts, because a page imports it. */
export type ElectionTimer =
  | { state: 'running'; leftMs: number; lengthMs: number }
  /** A leader has no election timer. The core of a node whose disk hangs gets no ticks. */
  | { state: 'leading' | 'down' | 'frozen' | 'diskHangs' };
