/** How the clients of an experiment reach the API of whole nodes, simulated or real. */
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import type { ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { CLIENT_HEAD_BYTES, type ExperimentBandwidths } from './bandwidths.ts';

/** `turn` is the index of a member, modulo the number of members. */
export interface ExperimentApi {
  nowMs(): number;
  wait(ms: number): Promise<void>;
  /** Sends a request; without `type`, a PATCH is a merge patch. Status 0 means no response. Never rejects. */
  call(
    turn: number,
    method: string,
    path: string,
    body?: unknown,
    type?: string,
    /** A story's request may be refused with any 4xx, which is then no fault of the cluster. `end` is that of a group of clients. */
    options?: { isOfUser: boolean; end?: string; timeoutMs?: number },
  ): Promise<{ status: number; body: unknown }>;
  /** Sends a GET whose response is a stream, as a watch is. Rejects if the member does not respond. */
  open(turn: number, path: string): Promise<HttpStreamingResponse>;
  /** Waits for as long as an answer of this member travels to the clients. Events of a stream still have to do that. */
  travelBack(turn: number): Promise<void>;
}

export const contentTypeOf = (method: string): string =>
  method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';

/**
 * Puts the clients at their place. The delay is added here, outside the network, because a simulated client opens a
 * connection for each request, and would pay for two round trips where a real client pays for one.
 */
export function placeClients(
  api: Omit<ExperimentApi, 'travelBack'>,
  { world, seed }: { world: ExperimentWorld; seed: number },
  bandwidths?: ExperimentBandwidths,
): ExperimentApi {
  const links = new ExperimentLinks(world, seed);
  /** Only the clients of `load` have an `end`. The watches and steps of a story are instruments, and use no bandwidth. */
  const travel = async (
    turn: number,
    way: 'request' | 'answer',
    { end, body }: { end?: string | undefined; body?: unknown } = {},
  ): Promise<void> => {
    const member = `n${(turn % world.members) + 1}`;
    const flow = end === undefined ? undefined : bandwidths?.clientFlow({ member, end }, way);
    if (flow !== undefined)
      await new Promise<void>((sent) => flow.send(CLIENT_HEAD_BYTES + (JSON.stringify(body)?.length ?? 0), sent));
    const delayMs = links.clientDelayMs({ member, end }, way, api.nowMs());
    if (delayMs > 0) await api.wait(delayMs);
  };
  return {
    ...api,
    async call(turn, ...request) {
      const [, , body, , options] = request;
      await travel(turn, 'request', { end: options?.end, body });
      const answer = await api.call(turn, ...request);
      await travel(turn, 'answer', { end: options?.end, body: answer.body });
      return answer;
    },
    travelBack: (turn) => travel(turn, 'answer'),
  };
}
