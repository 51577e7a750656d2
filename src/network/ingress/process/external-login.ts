/**
 * External authentication: each request is checked by a user's service at the URL in `auth-url`.
 * Read next: gate.ts.
 */
import type { ClientRequest, IncomingMessage } from 'node:http';
import { errorMessageOf } from '#src/base/fault.ts';
import type { createEgressAgents, EgressRequestOptions, EgressRoute } from '#src/drivers/egress/egress.ts';
import { tlsTrustOptions } from '#src/drivers/trust.ts';
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import { applyHeaderChange } from '#src/network/ingress/header-changes.ts';
import { requestHeaderChangeOf } from '#src/network/ingress/header-snippets.ts';
import { expandNginxVariables } from '#src/network/ingress/nginx-variables.ts';
import type { ExternalAuth } from '#src/network/ingress/route.ts';
import type { LocalProxyReply } from './answers.ts';
import { type DownstreamClient, headerField, type ProxyRequest } from './downstream.ts';
import type { PodBalancer } from './balance.ts';
import type { IngressPorts } from './listen.ts';
import type { ProxyAccessDecision, ProxyAccessGranted } from './access-decision.ts';

const ASK_MS_MAX = 10_000;
const CONNECT_MS_MAX = 5000;
/** The maximum number of a Service's Pods that are tried, one after another, if some do not accept the connection. */
const TRIES_MAX = 3;
const SOCKETS_MAX = 64;
/**
 * Matches an `auth-url` whose host is the variable `$host` or `$http_host`, that is, the request's own host. The
 * configured text is tested instead of the expanded URL, because a client could send a fixed authentication host name
 * as its own host.
 */
const HERE = /^https?:\/\/\$(?:http_)?host(?:\/|$)/;

export type ExternalAuthCheck = (
  external: ExternalAuth,
  request: ProxyRequest,
  asker: DownstreamClient,
) => Promise<ProxyAccessDecision>;

export function createExternalAuthCheck({
  balancer,
  ports,
}: {
  balancer: () => PodBalancer;
  /** Returns the ports at which this proxy serves Ingresses. */
  ports: () => IngressPorts;
}): ExternalAuthCheck {
  const ask = createAuthRequester();

  /** Returns the connection options that differ from what the URL names, or the reason why the URL cannot be used. */
  function placeOf(
    url: URL,
    external: ExternalAuth,
    request: ProxyRequest,
    asker: DownstreamClient,
  ): AskOptions | string {
    if (!HERE.test(external.url)) {
      const refusal = (): Error => new Error(`${url.hostname} is a local address of the node, which is not asked`);
      return { route: { guard: { refusal } } };
    }
    // The authentication URL is the requested URL itself, so the authentication request would need authentication too,
    // in an endless loop.
    if (request.target.split('?')[0] === url.pathname) return 'its own path needs a login, too';
    // The client chooses this host name, so the request goes to this proxy's own ports instead of wherever DNS points.
    // The node might not be able to resolve the name either.
    const { http, https } = ports();
    return {
      hostname: asker.origin.localAddress,
      port: url.protocol === 'https:' ? https : http,
      servername: url.hostname,
      rejectUnauthorized: false,
      route: { isInCluster: true },
    };
  }

  async function askPod(url: URL, pool: string, options: AskOptions): Promise<Answer | string> {
    for (let tries = 1; ; tries += 1) {
      const endpoint = balancer().any(pool)?.endpoint;
      if (endpoint === undefined) return 'it has no ready Pod';
      const { host: hostname, port } = endpoint;
      // As for all Pods that are reached over TLS, the certificate is not verified.
      const place = { hostname, port, servername: url.hostname, rejectUnauthorized: false };
      const answer = await ask(url, { ...options, ...place, route: { isInCluster: true } });
      if (!('why' in answer)) return answer;
      if (answer.isUnseen) balancer().missed(endpoint);
      if (!answer.isUnseen || tries === TRIES_MAX) return answer.why;
    }
  }

  async function answerFor(
    url: URL,
    external: ExternalAuth,
    request: ProxyRequest,
    asker: DownstreamClient,
  ): Promise<Answer | string> {
    const usual = Object.entries(headersFor(url, request, asker)).map(([name, value]) => headerField(name, value));
    const change =
      external.headerEdits && requestHeaderChangeOf(external.headerEdits, { request, origin: asker.origin });
    const headers = Object.fromEntries(applyHeaderChange(usual, change).map(({ key, value }) => [key, value]));
    const options = { method: external.method, headers };
    if (external.pool !== undefined) return await askPod(url, external.pool, options);
    const place = placeOf(url, external, request, asker);
    const answer = typeof place === 'string' ? place : await ask(url, { ...options, ...place });
    return typeof answer !== 'string' && 'why' in answer ? answer.why : answer;
  }

  return async (external, request, asker) => {
    const fill = (text: string): string => expandNginxVariables(text, { request, origin: asker.origin });
    const url = new URL(fill(external.url));
    const answer = await answerFor(url, external, request, asker);
    if (typeof answer === 'string')
      return { status: 500, text: '500: who decides about logins does not answer', why: `auth-url: ${answer}` };
    const cookies = answer['set-cookie'].map((value) => headerField('Set-Cookie', value));
    if (answer.status >= 200 && answer.status < 300) {
      const toPod = external.responseHeaders.flatMap((name) => {
        const value = answer.headers[name];
        return typeof value === 'string' ? [headerField(name, value)] : [];
      });
      return { toPod, toClient: cookies } satisfies ProxyAccessGranted;
    }
    return refusalOf(answer, external.signInUrl && fill(external.signInUrl), cookies);
  };
}

function headersFor(url: URL, request: ProxyRequest, { origin }: DownstreamClient): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const { key, value } of request.fields)
    if (!/^(?:content-.*|range|if-.*|accept-encoding)$/.test(key)) headers[key] = value;
  const scheme = origin.isSecure ? 'https' : 'http';
  return {
    ...headers,
    host: url.host,
    'x-original-url': `${scheme}://${request.authority}${request.target}`,
    'x-original-method': request.method,
    'x-auth-request-redirect': request.target,
    'x-real-ip': origin.address,
    'x-forwarded-for': origin.address,
    'x-forwarded-proto': scheme,
    'x-forwarded-host': request.authority,
    'x-forwarded-uri': request.target,
    'x-forwarded-method': request.method,
  };
}

interface Answer {
  status: number;
  headers: IncomingMessage['headers'];
  'set-cookie': string[];
}

function refusalOf(
  { status, headers }: Answer,
  signInUrl: string | undefined,
  cookies: readonly HttpHeaderField[],
): LocalProxyReply {
  if (status === 401 && signInUrl)
    return { status: 302, text: signInUrl, fields: [headerField('Location', signInUrl), ...cookies] };
  if (status !== 401 && status !== 403) return { status: 500, text: '500: who decides about logins has a problem' };
  const challenge = headers['www-authenticate'];
  return {
    status,
    fields: [...(challenge === undefined ? [] : [headerField('WWW-Authenticate', challenge)]), ...cookies],
  };
}

interface Silence {
  why: string;
  /** True if no connection was established. */
  isUnseen: boolean;
}

type AskOptions = EgressRequestOptions & { route?: EgressRoute };

type Ask = (url: URL, options: AskOptions) => Promise<Answer | Silence>;

/** Creates the function that requests the external URL. Node's HTTP module is loaded at the first call. */
function createAuthRequester(): Ask {
  let agents: ReturnType<typeof createEgressAgents> | undefined;
  return async (url, { route, ...given }) => {
    const isSecure = url.protocol === 'https:';
    const options = isSecure ? { ...given, ...tlsTrustOptions({ serverName: given.servername }) } : given;
    const egress = await import('#src/drivers/egress/egress.ts');
    agents ??= egress.createEgressAgents({ keepAlive: true, maxSockets: SOCKETS_MAX });
    const agent = isSecure ? agents.secure : agents.plain;
    let sent: ClientRequest;
    try {
      sent = egress.sendEgressRequest(url, { ...options, agent, timeout: ASK_MS_MAX }, route);
    } catch (error) {
      return { why: errorMessageOf(error), isUnseen: true };
    }
    return await new Promise((resolve) => {
      let isUnseen = true;
      sent.on('socket', (socket) => {
        isUnseen = socket.connecting;
        if (!isUnseen) return;
        const late = setTimeout(() => sent.destroy(new Error('it took no connection in time')), CONNECT_MS_MAX);
        socket.once('connect', () => (isUnseen = false));
        for (const event of ['connect', 'close']) socket.once(event, () => clearTimeout(late));
      });
      sent.on('response', (response: IncomingMessage) => {
        response.resume();
        const { statusCode = 0, headers } = response;
        resolve({ status: statusCode, headers, 'set-cookie': headers['set-cookie'] ?? [] });
      });
      sent.on('timeout', () => sent.destroy(new Error('it was silent for too long')));
      sent.on('error', (error) => resolve({ why: errorMessageOf(error), isUnseen }));
      sent.on('close', () => resolve({ why: 'it closed the connection', isUnseen }));
      sent.end();
    });
  };
}
