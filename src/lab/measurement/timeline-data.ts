/** The data of a run's timeline, which src/lab/timeline.ts draws and a run's outcome may keep. */

/** All times are in ms since the run began. */
export interface RunTimeline {
  durationMs: number;
  /** `atMs` is the start of a request. */
  requests: readonly TimelineRequest[];
  /** A fault without duration has `toMs` equal to `fromMs`. */
  faults: readonly { fromMs: number; toMs: number; label: string }[];
  /** Marks with the same `lane`, such as "restarts" or "new leader", share a row. */
  marks: readonly { atMs: number; lane: string; label: string }[];
}

export interface TimelineRequest {
  atMs: number;
  latencyMs: number;
  /** `lost` is a write that was acknowledged, and missing later. */
  outcome: 'ok' | 'failed' | 'lost';
}
