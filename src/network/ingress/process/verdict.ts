/** The result of the access checks for a request: it is either forwarded to a Pod or answered by the proxy itself. */
import type { Field } from '#src/network/ingress/head.ts';
import type { Reply } from './answers.ts';

/** The decision that a request may be forwarded, with the header fields to add to the request and to the response. */
export interface Pass {
  toPod: readonly Field[];
  toClient: readonly Field[];
  /** Must be called when the request is over, since it counts towards a limit. */
  leave?: () => void;
}

export type Verdict = Reply | Pass;
