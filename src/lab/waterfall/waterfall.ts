/**
 * A waterfall is a latency breakdown: the time from a user's write to a Pod's first traffic, or to the end of a
 * rollout, as a sequence of waits without gaps. Simulated and real nodes keep the same records
 * (src/node/step-recorder.ts), and this folder evaluates them.
 * Owns: the measures and figures of `pods.waterfall`.
 * Read next: causes.ts (which write led to which), waits.ts (where the time went), figure.ts,
 * ../simulated/waterfall-meter.ts (a run's measures).
 */

/** What an actor can wait for, with the words of the figure's legend. */
export const WAIT_KINDS = {
  commit: 'commit of a write',
  link: 'way of a commit to the next actor',
  read: 'read',
  queue: 'earlier write of the actor',
  runtime: 'engine, volumes and network',
  timer: 'timer',
  work: 'processor',
} as const;
export type WaitKind = keyof typeof WAIT_KINDS;

/** The waits that exist only because each step is stored before the next one begins. */
export const STORED_WAITS: readonly WaitKind[] = ['commit', 'link', 'read', 'queue'];

export interface WaterfallWait {
  actor: string;
  node: string;
  kind: WaitKind;
  /** What the actor has waited for, such as `create Pod`. */
  what: string;
  /** In ms since the user's write was sent. Each wait begins where the one before it ends. */
  fromMs: number;
  toMs: number;
}

export interface Waterfall {
  /** The end of the way: rules that lead to the Pod, or the status that says that the rollout is complete. */
  to: 'traffic' | 'rollout';
  waits: WaterfallWait[];
}

export const waterfallMs = ({ waits }: Waterfall): number => waits.at(-1)?.toMs ?? 0;

export const waitedMs = ({ waits }: Waterfall, kinds: readonly WaitKind[]): number =>
  waits.reduce((sum, { kind, fromMs, toMs }) => sum + (kinds.includes(kind) ? toMs - fromMs : 0), 0);
