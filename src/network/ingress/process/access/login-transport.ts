/** Sends one request to a login service: to a Pod, over the same connections as any request, or to an outside host. */
import type { ClientRequest, IncomingMessage } from 'node:http';
import { errorMessageOf } from '#src/base/errors.ts';
import type { createEgressAgents, EgressRequestOptions, EgressRoute } from '#src/drivers/egress/egress.ts';
import { tlsTrustOptions } from '#src/drivers/trust.ts';
import { type HttpHeaderField, RESPONSE_HEAD_BYTES_MAX } from '#src/network/ingress/head.ts';
import { fromHttp2Headers } from '../answers.ts';
import type { PodBalancer } from '../balance.ts';
import type { UpstreamLink, UpstreamPodRequest } from '../pod-link.ts';
import type { PodConnectionPool } from '../pods.ts';

/** These are the defaults for a Pod, too. */
const ASK_MS_MAX = 60_000;
const CONNECT_MS_MAX = 5000;
/** The most Pods of a Service that are tried, one after another. */
const TRIES_MAX = 3;
const SOCKETS_MAX = 64;
/** The largest page of a login service that is kept for a refused client. */
const BODY_BYTES_MAX = 64 * 1024;

export interface LoginAnswer {
  status: number;
  fields: readonly HttpHeaderField[];
  /** Absent if it was not wanted, or is too large. */
  body?: Buffer;
}

/** The answer, or why there is none. */
export type LoginOutcome = LoginAnswer | string;

export async function askLoginPod(
  request: UpstreamPodRequest,
  {
    pool,
    pods,
    balancer,
    wantsBody,
  }: { pool: string; pods: PodConnectionPool; balancer: () => PodBalancer; wantsBody: boolean },
): Promise<LoginOutcome> {
  for (let tries = 1; ; tries += 1) {
    const target = balancer().any(pool);
    if (target === undefined) return 'it has no ready Pod';
    const link = pods.take(target.endpoint, target.pool, request.host.replace(/:\d+$/, ''), tries > 1);
    const outcome = await askOver(link, request, wantsBody);
    if (!('why' in outcome)) return outcome;
    if (!link.isConnected) balancer().missed(target.endpoint);
    if (!outcome.mayRetry || tries === TRIES_MAX) return outcome.why;
  }
}

function askOver(
  link: UpstreamLink,
  request: UpstreamPodRequest,
  wantsBody: boolean,
): Promise<LoginAnswer | { why: string; mayRetry: boolean }> {
  return new Promise((resolve) => {
    let answer: LoginAnswer | undefined;
    let isLate = false;
    const slices: Buffer[] = [];
    let bytes = 0;
    const failAfter = (ms: number, why: string): NodeJS.Timeout =>
      setTimeout(() => {
        isLate = link.isConnected;
        link.fail(why);
      }, ms);
    const waitForAnswer = (): NodeJS.Timeout => failAfter(ASK_MS_MAX, 'it was silent for too long');
    let timer = link.isConnected ? waitForAnswer() : failAfter(CONNECT_MS_MAX, 'it took no connection in time');
    link.caller = {
      method: request.method,
      connected() {
        clearTimeout(timer);
        timer = waitForAnswer();
      },
      head({ status, fields }) {
        answer = { status, fields: fields.list };
        if (!wantsBody || status === 200) resolve(answer);
      },
      slice(slice) {
        bytes += slice.length;
        if (wantsBody && bytes <= BODY_BYTES_MAX) slices.push(Buffer.from(slice));
      },
      done() {
        clearTimeout(timer);
        link.release(true);
        if (answer !== undefined) resolve(bytes > BODY_BYTES_MAX ? answer : { ...answer, body: Buffer.concat(slices) });
      },
      failed(why) {
        clearTimeout(timer);
        // A Pod may close a kept connection at any moment.
        resolve(answer ?? { why, mayRetry: !isLate && (link.isUnseen || link.isUsed) });
        link.release(false);
      },
      informed: () => undefined,
      pausing: () => undefined,
      podDrained: () => undefined,
    };
    link.ask(request);
  });
}

export type LoginPlace = EgressRequestOptions & { route?: EgressRoute };

/** Creates the function that asks a host by its URL. Node's HTTP module is loaded at the first call. */
export function createLoginHostRequester(): (
  url: URL,
  request: UpstreamPodRequest,
  options: LoginPlace & { wantsBody?: boolean },
) => Promise<LoginOutcome> {
  let agents: ReturnType<typeof createEgressAgents> | undefined;
  return async (url, { method, host, id, fields }, { route, wantsBody, ...place }) => {
    const isSecure = url.protocol === 'https:';
    const lists = Map.groupBy(fields.list, ({ key }) => key);
    const joined = [...lists].map(
      ([key, all]) => [key, all.map(({ value }) => value).join(key === 'cookie' ? '; ' : ', ')] as const,
    );
    const headers = { ...Object.fromEntries(joined), host, ...(id !== undefined && { 'x-request-id': id }) };
    const trust = isSecure && tlsTrustOptions({ serverName: place.servername });
    const egress = await import('#src/drivers/egress/egress.ts');
    agents ??= egress.createEgressAgents({ keepAlive: true, maxSockets: SOCKETS_MAX });
    const agent = isSecure ? agents.secure : agents.plain;
    const limits = { timeout: ASK_MS_MAX, maxHeaderSize: RESPONSE_HEAD_BYTES_MAX };
    let sent: ClientRequest;
    try {
      sent = egress.sendEgressRequest(url, { method, headers, ...place, ...trust, ...limits, agent }, route);
    } catch (error) {
      return errorMessageOf(error);
    }
    return await new Promise((resolve) => {
      sent.on('socket', (socket) => {
        if (!socket.connecting) return;
        const late = setTimeout(() => sent.destroy(new Error('it took no connection in time')), CONNECT_MS_MAX);
        for (const event of ['connect', 'close']) socket.once(event, () => clearTimeout(late));
      });
      sent.on('response', (response: IncomingMessage) => {
        const answer = { status: response.statusCode ?? 0, fields: fromHttp2Headers(response.headersDistinct) };
        if (wantsBody === true && answer.status >= 300) return resolve(withBody(answer, response));
        response.resume();
        resolve(answer);
      });
      sent.on('timeout', () => sent.destroy(new Error('it was silent for too long')));
      sent.on('error', (error) => resolve(errorMessageOf(error)));
      sent.on('close', () => resolve('it closed the connection'));
      sent.end();
    });
  };
}

async function withBody(answer: LoginAnswer, response: IncomingMessage): Promise<LoginAnswer> {
  const late = setTimeout(() => response.destroy(new Error('its page took too long')), ASK_MS_MAX);
  const slices: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const slice of response as AsyncIterable<Buffer>) {
      bytes += slice.length;
      if (bytes > BODY_BYTES_MAX) return answer;
      slices.push(slice);
    }
    return { ...answer, body: Buffer.concat(slices) };
  } catch {
    return answer; // The refusal holds without its page.
  } finally {
    clearTimeout(late);
  }
}
