/** What the gate decides about a request: it passes, or it is answered without a Pod. */
import type { Field } from '#src/network/ingress/head.ts';
import type { Reply } from './answers.ts';

/** The request may pass. These fields are added for the Pod and to the answer. */
export interface Pass {
  toPod: readonly Field[];
  toClient: readonly Field[];
  /** Must be called when the request is over, since it counts towards a limit. */
  leave?: () => void;
}

export type Verdict = Reply | Pass;
