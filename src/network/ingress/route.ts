/**
 * The common form of all rules for traffic from outside: Ingresses with their annotations, and Gateways with their routes.
 * Read next: table.ts (how a table is made), parts.ts (how it changes), match.ts (which route a request takes).
 */

/** Certificate authorities request paths below this one to check that a host name leads here (RFC 8555 §8.3). */
export const CHALLENGE_PATH = '/.well-known/acme-challenge/';
/** The proxy answers requests for this host itself, and does not log them. */
export const SELF_TEST_HOST = 'self-test.kontiki.invalid';

export interface Table {
  /** Sorted by precedence: the first route that matches takes the request. */
  routes: Route[];
  pools: Record<string, Pool>;
  certificates: Certificate[];
  /** Listeners of Gateways; the ports of Ingresses are always open. */
  listeners?: Listener[];
  clientTrusts?: ClientTrust[];
}

/** Adds the part of the Gateways to the table of Ingresses. */
export const joined = (one: Table, other: Partial<Table> = {}): Table => ({
  routes: [...one.routes, ...(other.routes ?? [])],
  pools: { ...one.pools, ...other.pools },
  certificates: [...one.certificates, ...(other.certificates ?? [])],
  listeners: other.listeners ?? [],
  clientTrusts: [...(one.clientTrusts ?? []), ...(other.clientTrusts ?? [])],
});

/** A listener of a Gateway. Several may share a port: the one with the most exact host takes the request. */
export interface Listener {
  /** `NAMESPACE/GATEWAY/LISTENER`; routes and certificates refer to a listener by it. */
  id: string;
  /** The port at which the proxy listens on its node. It may be one of the ports for Ingresses. */
  port: number;
  /** The port that clients use, needed for redirects. It may differ from `port`, for example if the Gateway has an address of its own. */
  publicPort: number;
  /**
   * `tls` forwards connections without reading them; the server name in the TLS handshake chooses the route. `tcp` and `udp` forward all that
   * comes to the port.
   */
  protocol: 'http' | 'https' | 'tls' | 'tcp' | 'udp';
  /** Of protocol `tls`: the proxy decrypts what it forwards. */
  isOpened?: boolean;
  /** `shop.example`, `*.example` (any number of labels), or '' for all. */
  host: string;
}

export interface Route {
  /** The object that the route was made from. */
  from: { kind: string; namespace: string; name: string };
  /** The id of the Gateway listener that serves this route. Without it the route is served at the ports of Ingresses. */
  listener?: string;
  /** `shop.example`, `*.example` (covers one label, or with `listener` any number), or '' for any host. */
  host: string;
  path: PathMatch;
  /** All conditions must hold. */
  conditions?: Condition[];
  /** One backend is drawn by weight. An empty list answers 503, or 500 for a route of a Gateway. */
  backends: Backend[];
  handling: Handling;
}

export interface Backend {
  /** The key of a pool. '' marks a reference that leads nowhere: its share of the requests gets 500. */
  pool: string;
  weight: number;
  /** Header changes for requests to this backend only. */
  requestHeaders?: HeaderChange;
  responseHeaders?: HeaderChange;
}

/** Header names ignore case. */
export interface HeaderChange {
  set?: { name: string; value: string }[];
  /** Each value is appended to the existing one, after a comma. */
  add?: { name: string; value: string }[];
  remove?: string[];
}

export interface PathMatch {
  /** `prefix` compares whole path elements: `/foo` does not cover `/foobar`. `regex` matches from the start and ignores case. */
  type: 'exact' | 'prefix' | 'regex';
  /** The path in the form that `readPath` returns, or a regex. A prefix has no slash at its end: '' covers all paths. */
  value: string;
}

export interface Condition {
  of: 'header' | 'cookie' | 'query' | 'method';
  /** The name of a header is in lower case; a condition on the method has no name. */
  name: string;
  type: 'exact' | 'regex';
  value: string;
}

export interface Pool {
  /** The Service and its port, for logs and metrics. */
  name: string;
  /** `h2c` is HTTP/2 without TLS, `h2` is HTTP/2 over TLS; gRPC needs one of them. */
  protocol: 'http' | 'https' | 'h2c' | 'h2';
  endpoints: { host: string; port: number }[];
  /** A name outside the cluster, for a Service of type ExternalName. The proxy looks up the endpoints itself. */
  external?: { host: string; port: number };
  /** How the certificates of the Pods are checked. By default they are not checked, as in ingress-nginx. */
  trust?: Trust;
}

export interface Trust {
  /** Sent to the Pod as the server name. The certificate must have this name unless `altNames` has an entry. */
  serverName: string;
  /** Certificates in PEM; by default the authorities that the system trusts. */
  authoritiesPem?: string;
  /** The certificate must have one of these names: `DNS:shop.example` or `URI:spiffe://…`. */
  altNames?: string[];
}

export interface Certificate {
  /** `NAMESPACE/NAME` of the Secret; '' for the certificate that the proxy shows where there is no other one at all. */
  secret: string;
  /** It is shown where none is for the name that a client asks for. */
  isDefault?: true;
  names: string[];
  /** The id of the Gateway listener that shows the certificate. Without it the ports of Ingresses show it. */
  listener?: string;
  certificatePem: string;
  keyPem: string;
}

/** The clients of these hosts are asked for a certificate in the TLS handshake. */
export interface ClientTrust {
  /** What the proxy checked, for the routes that need it: `NAMESPACE/NAME` of the Secret, or the id of a listener. */
  id: string;
  names: string[];
  /** The id of a Gateway listener, as for `Certificate`. */
  listener?: string;
  authoritiesPem: string;
  /** The most certificates between that of the client and that of the authority. */
  depth?: number;
  /** Connections of clients without a valid certificate are closed. Otherwise each route decides. */
  isRequired?: true;
}

/** What the proxy does with a request before and while it forwards it. An empty object changes nothing. */
export interface Handling {
  /** A protection that cannot be applied. The route refuses all requests because of it. */
  closed?: string;
  /** Patterns of paths that are closed for the same reason. */
  closedPaths?: string[];
  /** Redirects clients without TLS to the same URL with TLS. */
  httpsOnly?: boolean;
  /** Only clients with a certificate may pass. */
  clients?: {
    /** The id of the ClientTrust by which they were checked. */
    trust: string;
    /** `ask`: any certificate will do, or none; the Pod decides. `optional`: none, or a valid one. */
    mode: 'on' | 'optional' | 'ask';
    /** Where others are sent, instead of an answer with 400. */
    errorPage?: string;
    /** The Pod gets the certificate itself. */
    isPassedOn?: true;
  };
  /** Sent as `Strict-Transport-Security` to clients with TLS, unless the Pod sends one. */
  strictTransport?: string;
  redirect?: { location: string; status: number };
  /** Redirects the client to its own URL with these parts replaced. */
  redirectTo?: { scheme?: string; host?: string; port?: number; path?: PathChange; status: number };
  /** The proxy answers with this text itself, also at the ports of Gateways: it is the answer to a certificate authority's challenge. */
  answer?: { status: number; text: string };
  /** The path to which requests for `/` are redirected. */
  appRoot?: string;
  rewrite?: { pattern: string; replacement: string };
  /** A change of the path, as in a URLRewrite of Gateway API; `upstreamHost` has the host of a URLRewrite. */
  pathChange?: PathChange;
  requestHeaders?: HeaderChange;
  responseHeaders?: HeaderChange;
  /** Each pool gets a copy of its percentage of the requests; the answers to copies are dropped. */
  mirrors?: { pool: string; percent: number }[];
  /** The limit from the client's request to the end of the answer, including all retries. */
  requestTimeoutMs?: number;
  /** The limit for one attempt at one Pod. */
  tryTimeoutMs?: number;
  /** Errors have the form that gRPC clients understand: UNIMPLEMENTED if there is no route, UNAVAILABLE if there is no Pod. */
  isGrpc?: boolean;
  /** The largest body of a request; 0 allows any size. The default is BODY_BYTES_DEFAULT. */
  bodyBytesMax?: number;
  connectTimeoutMs?: number;
  /** The longest pause between two reads from the Pod. */
  readTimeoutMs?: number;
  sendTimeoutMs?: number;
  allow?: string[];
  deny?: string[];
  basic?: { realm: string; users: Record<string, string> };
  /** A client needs an allowed address or a valid login, not both. */
  isAnyEnough?: boolean;
  external?: ExternalAuth;
  cors?: Cors;
  affinity?: Affinity;
  limits?: Limits;
  /** When a request is sent to another Pod; the default is RETRY_DEFAULT. */
  retry?: Retry;
  /** Answers with one of these statuses are replaced by those of another Service. */
  errorPages?: ErrorPages;
  /** The host name that is sent to the Pod. */
  upstreamHost?: string;
  forwardedPrefix?: string;
  isUnlogged?: boolean;
  /** Pods also get fields with an underscore in their names. */
  keepsUnderscores?: boolean;
  /** Pods get the body while it comes, even if its length is not known yet. */
  isBodyStreamed?: boolean;
}

/** With a whole URL as its target, a rewrite redirects the client there, as in nginx. */
export const isWholeUrl = (target: string): boolean => /^(?:https?|\$scheme):\/\//i.test(target);

/** `prefix` replaces whole path elements; `from` is the prefix that the route matched. */
export type PathChange = { type: 'full'; value: string } | { type: 'prefix'; from: string; value: string };

export interface ExternalAuth {
  url: string;
  /** The pool of the Service that `url` names, if it names one: nodes do not know the names of the cluster's DNS. */
  pool?: string;
  method: string;
  signInUrl?: string;
  /** Headers that are copied from the answer of `url` into the request, in lower case. */
  responseHeaders: string[];
}

export interface Cors {
  /** `*`, or a list of origins, which may begin with `https://*.`. */
  origins: string[];
  methods: string;
  headers: string;
  exposed?: string;
  hasCredentials: boolean;
  maxAgeSeconds: number;
}

export interface Affinity {
  cookie: string;
  /** By default the path of the rule: Services of one host must not replace each other's cookies. */
  path?: string;
  maxAgeSeconds?: number;
  sameSite?: string;
  isSecure?: boolean;
}

export interface ErrorPages {
  statuses: number[];
  /** The pool that answers instead. */
  pool: string;
  /** The headers that it gets about the request, besides the request's own. */
  fields: { name: string; value: string }[];
}

export interface Retry {
  /** The most retries, after the first try. */
  retriesMax: number;
  /** A Pod that breaks off, or does not take the connection, counts as well. */
  onError: boolean;
  /** A Pod that does not answer in time. */
  onTimeout: boolean;
  statuses: number[];
  /** Requests that may have an effect each time, such as POST, are sent again as well. */
  isForAll?: boolean;
  /** The time from the first try on in which retries begin. */
  withinMs?: number;
  /** The wait before each retry. */
  pauseMs?: number;
  /** The last Pod may get the request again if there is no other one. */
  isForSamePod?: boolean;
}

/** Limits for each client address; each node counts on its own. */
export interface Limits {
  perSecond?: number;
  perMinute?: number;
  burstMultiplier: number;
  connections?: number;
  /** Client addresses without limits. */
  free: string[];
}

/** nginx has no limit for 0 tries; it ends with the last Pod. */
export const RETRIES_MAX = 10;

/** `pauseMs`: the backoff of the route. */
export const routeRetry = (
  { codes = [], attempts = 1 }: { codes?: readonly number[]; attempts?: number },
  pauseMs: number,
): Retry => ({
  retriesMax: Math.min(attempts, RETRIES_MAX),
  onError: true,
  onTimeout: true,
  statuses: [...codes],
  isForSamePod: true,
  ...(pauseMs === 0 ? {} : { pauseMs }),
});
