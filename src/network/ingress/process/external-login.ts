/**
 * External authentication: a user's service decides about each request. It is named by `auth-url`, or by the filter
 * ExternalAuth of a Gateway's route.
 * Read next: gate.ts, access/login-transport.ts, access/login-signature.ts.
 */
import { type HttpHeaderField, isHopByHopField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import { requestHeaderChangeOf } from '#src/network/ingress/header-snippets.ts';
import { expandNginxVariables } from '#src/network/ingress/nginx-variables.ts';
import type { ExternalAuth, RouteProxySettings } from '#src/network/ingress/route.ts';
import type { ProxyAccessDecision } from './access-decision.ts';
import type { LoginSigner } from './access/login-signature.ts';
import {
  askLoginPod,
  createLoginHostRequester,
  type LoginAnswer,
  type LoginOutcome,
  type LoginPlace,
} from './access/login-transport.ts';
import { type LocalProxyReply, redirectTo } from './answers.ts';
import type { PodBalancer } from './balance.ts';
import { type ConnectionOrigin, headerField, type ProxyRequest } from './downstream.ts';
import { buildForwardedFields } from './forwarded-fields.ts';
import type { IngressPorts } from './listen.ts';
import type { UpstreamPodRequest } from './pod-link.ts';
import { applyRequestHeaderChange } from './pod-request.ts';
import type { PodConnectionPool } from './pods.ts';

/**
 * Matches an `auth-url` whose host is a variable for the request's own host. The configured text is tested instead of the
 * expanded URL, because a client could send a fixed authentication host name as its own host.
 */
const HERE = /^https?:\/\/\$\{?(?:(?:best_)?http_)?host\}?(?:[/?]|$)/i;
/** Matches the fields by which a login service would answer 206 or 304, and so fail the request. */
const CONDITIONAL = /^(?:range|if-.*)$/;

/** The request that a login service decides about. */
export interface LoginQuestion {
  request: ProxyRequest;
  origin: ConnectionOrigin;
  /** The port that the client used. */
  port: number;
  id: string;
  handling: RouteProxySettings;
}

export type ExternalAuthCheck = (external: ExternalAuth, question: LoginQuestion) => Promise<ProxyAccessDecision>;

export function createExternalAuthCheck({
  pods,
  balancer,
  ports,
  signer,
}: {
  signer: LoginSigner;
  pods: PodConnectionPool;
  balancer: () => PodBalancer;
  /** Returns the ports at which this proxy serves Ingresses. */
  ports: () => IngressPorts;
}): ExternalAuthCheck {
  const askHost = createLoginHostRequester();

  /** Returns the connection options that differ from what the URL names, or the reason why the URL cannot be used. */
  function placeOf(
    url: URL,
    external: ExternalAuth,
    { request, origin, handling }: LoginQuestion,
  ): LoginPlace | string {
    // The authentication URL is the requested URL itself, so the authentication request would need authentication too,
    // in an endless loop.
    const isSameHost = HERE.test(external.url) || url.host === request.authority.toLowerCase();
    if (isSameHost && request.target.split('?')[0] === url.pathname) return 'its own path needs a login, too';
    if (!HERE.test(external.url)) {
      const refusal = (): Error => new Error(`${url.hostname} is a local address of the node, which is not asked`);
      return { route: { guard: { refusal } } };
    }
    // The client chooses this host name, so the request goes to this proxy's own ports instead of wherever DNS points.
    // The node might not be able to resolve the name either.
    const { http, https } = handling.entrance?.ports ?? ports();
    return {
      hostname: origin.localAddress,
      port: url.protocol === 'https:' ? https : http,
      servername: url.hostname,
      rejectUnauthorized: false,
      route: { isInCluster: true },
    };
  }

  async function ask(external: ExternalAuth, question: LoginQuestion): Promise<LoginOutcome> {
    const { pool, filter, isForwardAuth = false } = external;
    if (filter !== undefined) {
      const { method, target, authority: host } = question.request;
      const isWanted = (key: string): boolean => filter.requestHeaders.includes(key);
      const sent = loginRequestOf({ method, host, target: filter.pathPrefix + target }, question, { isWanted });
      return await askLoginPod(sent, { pool: pool ?? '', pods, balancer, wantsBody: true });
    }
    const url = new URL(expandNginxVariables(external.url, question));
    const line = { method: external.method, host: url.host, target: url.pathname + url.search };
    const usual = loginRequestOf(line, question, { isWanted: (key) => !CONDITIONAL.test(key), isForwardAuth });
    const { headerEdits } = external;
    const sent = headerEdits ? applyRequestHeaderChange(usual, requestHeaderChangeOf(headerEdits, question)) : usual;
    if (pool !== undefined) return await askLoginPod(sent, { pool, pods, balancer, wantsBody: isForwardAuth });
    const place = placeOf(url, external, question);
    return typeof place === 'string'
      ? place
      : await askHost(url, signer.sign(sent), { ...place, wantsBody: isForwardAuth });
  }

  return async (external, question) => {
    const answer = await ask(external, question);
    if (typeof answer !== 'string') {
      if (external.filter !== undefined) return decideAsGateway(answer, external);
      return (external.isForwardAuth === true ? decideAsTraefik : decideAsNginx)(answer, external, question);
    }
    const why = `${external.filter === undefined ? 'auth-url' : 'ExternalAuth'}: ${answer}`;
    return { status: 500, text: '500: the login service does not answer', why };
  };
}

function loginRequestOf(
  line: Pick<UpstreamPodRequest, 'method' | 'host' | 'target'>,
  question: LoginQuestion,
  { isWanted, isForwardAuth }: { isWanted: (key: string) => boolean; isForwardAuth?: boolean },
): UpstreamPodRequest {
  const { request, origin, id } = question;
  // Login services are written for nginx, Traefik or Envoy, and each of those has its own names for the original request.
  const ofTraefik = [headerField('X-Forwarded-Uri', request.target), headerField('X-Forwarded-Method', request.method)];
  const ofNginx = [
    headerField('X-Original-URL', `${origin.isSecure ? 'https' : 'http'}://${request.authority}${request.target}`),
    headerField('X-Original-URI', request.target),
    headerField('X-Original-Method', request.method),
    headerField('X-Auth-Request-Redirect', request.target),
    headerField('X-Sent-From', 'nginx-ingress-controller'),
  ];
  // oauth2-proxy prefers X-Auth-Request-Redirect, which lacks the host. Where its own redirect begins the login, visitors would end
  // at the host of the callback.
  const more = isForwardAuth === true ? ofTraefik : [...ofNginx, ...ofTraefik];
  const fields = new OutgoingHeaderFields(buildForwardedFields(request, { ...question, more }, isWanted));
  return { ...line, fields, id, length: 0, upgrade: undefined, takesTrailers: false };
}

/** Returns the named fields of an answer. A name that occurs several times gets one field, as in nginx. */
function fieldsNamed(names: readonly string[], { fields }: LoginAnswer): HttpHeaderField[] {
  return names.flatMap((name) => {
    const value = fields.flatMap((one) => (one.key === name ? one.value : [])).join(', ');
    return value === '' || isHopByHopField(name) ? [] : headerField(name, value);
  });
}

const cookiesOf = ({ fields }: LoginAnswer): HttpHeaderField[] => fields.filter(({ key }) => key === 'set-cookie');

function decideAsNginx(
  answer: LoginAnswer,
  { responseHeaders, signInUrl }: ExternalAuth,
  question: LoginQuestion,
): ProxyAccessDecision {
  const { status } = answer;
  if (status >= 200 && status < 300)
    return { toPod: fieldsNamed(responseHeaders, answer), toClient: cookiesOf(answer) };
  if (status !== 401 && status !== 403)
    return { status: 500, text: '500: the login service has a problem', why: `auth-url: it answered ${status}` };
  const reply: LocalProxyReply =
    status === 401 && signInUrl
      ? redirectTo(expandNginxVariables(signInUrl, question), 302)
      : { status, fields: fieldsNamed(['www-authenticate'], answer) };
  return { ...reply, fields: [...(reply.fields ?? []), ...cookiesOf(answer)] };
}

function decideAsTraefik(answer: LoginAnswer, external: ExternalAuth, question: LoginQuestion): ProxyAccessDecision {
  const { status } = answer;
  if (status >= 200 && status < 300) return { toPod: fieldsNamed(external.responseHeaders, answer), toClient: [] };
  if (status < 200 || (status === 401 && external.signInUrl)) return decideAsNginx(answer, external, question);
  // A relative location is meant for the service, and the client would look for it at the site.
  const base = expandNginxVariables(external.url, question);
  const fields = answer.fields.map((field) =>
    field.key === 'location' && !URL.canParse(field.value)
      ? headerField('Location', URL.parse(field.value, base)?.href ?? field.value)
      : field,
  );
  return refusalOf({ ...answer, fields }, `auth-url: it answered ${status}`);
}

function decideAsGateway(answer: LoginAnswer, { responseHeaders }: ExternalAuth): ProxyAccessDecision {
  const { status } = answer;
  if (status === 200) {
    const toPod = responseHeaders.length === 0 ? fieldsWithoutBody(answer) : fieldsNamed(responseHeaders, answer);
    return { toPod, toClient: [] };
  }
  const why = `ExternalAuth: it answered ${status}`;
  // Only 200 admits, and another success must not look like the Pod's.
  return status < 300 ? { status: 403, why } : refusalOf(answer, why);
}

/** Leaves out the fields that describe the body of the login service. */
const fieldsWithoutBody = ({ fields }: LoginAnswer): HttpHeaderField[] =>
  fields.filter(({ key }) => !key.startsWith('content-') && !isHopByHopField(key));

/** Passes the service's own response to the client. */
function refusalOf(answer: LoginAnswer, why: string): LocalProxyReply {
  const { status, fields, body } = answer;
  if (body === undefined) return { status, fields: fieldsWithoutBody(answer), why };
  return { status, fields: fields.filter(({ key }) => key !== 'content-length' && !isHopByHopField(key)), body, why };
}
