/**
 * The types of the Gateway API kinds as their CustomResourceDefinitions define them, with defaults filled in.
 * Read next: gateway.ts.
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';

export const GATEWAY_API_GROUP = 'gateway.networking.k8s.io';
/** The name of the GatewayClass that every cluster starts with. */
export const GATEWAY_CLASS_NAME = 'kontiki';
export const GATEWAY_CONTROLLER_NAME = 'kontiki/gateway';

export interface GatewayApiCondition {
  type: string;
  status: 'True' | 'False' | 'Unknown';
  reason: string;
  message: string;
  observedGeneration?: number;
  lastTransitionTime?: string;
}

export interface GatewayClass extends KubeObject {
  metadata: ObjectMeta;
  spec: { controllerName: string; parametersRef?: { group: string; kind: string; name: string } };
  status?: { conditions?: GatewayApiCondition[]; supportedFeatures?: { name: string }[] };
}

/** A reference to an object. The defaults of `group`, `kind` and `namespace` depend on where the reference appears. */
export interface GatewayObjectReference {
  group?: string;
  kind?: string;
  namespace?: string;
  name: string;
}

export interface ClientCertValidation {
  validation?: { caCertificateRefs: GatewayObjectReference[]; mode?: string };
}

export interface GatewayListener {
  name: string;
  port: number;
  protocol: string;
  hostname?: string;
  tls?: {
    mode?: 'Terminate' | 'Passthrough';
    certificateRefs?: GatewayObjectReference[];
    options?: Record<string, string>;
  };
  allowedRoutes?: {
    kinds?: { group?: string; kind: string }[];
    namespaces?: { from?: 'All' | 'Selector' | 'Same'; selector?: LabelSelector };
  };
}

export interface GatewayAddress {
  type?: string;
  value?: string;
}

export interface ListenerStatus {
  name: string;
  supportedKinds: { group: string; kind: string }[];
  attachedRoutes: number;
  conditions: GatewayApiCondition[];
}

export interface Gateway extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    gatewayClassName: string;
    listeners: GatewayListener[];
    /** Which ListenerSets are accepted; by default none. */
    allowedListeners?: { namespaces?: { from?: 'All' | 'Selector' | 'Same' | 'None'; selector?: LabelSelector } };
    addresses?: GatewayAddress[];
    infrastructure?: {
      labels?: Record<string, string>;
      annotations?: Record<string, string>;
      parametersRef?: { group: string; kind: string; name: string };
    };
    tls?: {
      backend?: { clientCertificateRef?: GatewayObjectReference };
      frontend?: { default: ClientCertValidation; perPort?: { port: number; tls: ClientCertValidation }[] };
    };
  };
  status?: {
    addresses?: GatewayAddress[];
    attachedListenerSets?: number;
    conditions?: GatewayApiCondition[];
    listeners?: ListenerStatus[];
  };
}

/** Additional listeners of a Gateway, which users other than its owner may define. */
export interface ListenerSet extends KubeObject {
  metadata: ObjectMeta;
  spec: { parentRef: GatewayObjectReference; listeners: GatewayListener[] };
  status?: { conditions?: GatewayApiCondition[]; listeners?: ListenerStatus[] };
}

export interface RouteParentReference extends GatewayObjectReference {
  sectionName?: string;
  port?: number;
}

export interface BackendReference extends GatewayObjectReference {
  port?: number;
  weight?: number;
  filters?: RouteFilter[];
}

export interface HeaderModifier {
  set?: { name: string; value: string }[];
  add?: { name: string; value: string }[];
  remove?: string[];
}

export interface PathModifier {
  type: 'ReplaceFullPath' | 'ReplacePrefixMatch';
  replaceFullPath?: string;
  replacePrefixMatch?: string;
}

export interface RouteFilter {
  type: string;
  requestHeaderModifier?: HeaderModifier;
  responseHeaderModifier?: HeaderModifier;
  requestMirror?: {
    backendRef: BackendReference;
    percent?: number;
    fraction?: { numerator: number; denominator?: number };
  };
  requestRedirect?: { scheme?: string; hostname?: string; path?: PathModifier; port?: number; statusCode?: number };
  urlRewrite?: { hostname?: string; path?: PathModifier };
  cors?: {
    allowOrigins?: string[];
    allowMethods?: string[];
    allowHeaders?: string[];
    exposeHeaders?: string[];
    allowCredentials?: boolean;
    maxAge?: number;
  };
  extensionRef?: GatewayObjectReference;
  /** It exists only in the experimental definitions. */
  externalAuth?: {
    protocol: string;
    backendRef: BackendReference;
    http?: { path?: string; allowedHeaders?: string[]; allowedResponseHeaders?: string[] };
    forwardBody?: { maxSize?: number };
  };
}

export interface ValueMatch {
  type?: 'Exact' | 'RegularExpression';
  name: string;
  value: string;
}

export interface HttpMatch {
  path?: { type?: 'Exact' | 'PathPrefix' | 'RegularExpression'; value?: string };
  headers?: ValueMatch[];
  queryParams?: ValueMatch[];
  method?: string;
}

export interface GrpcMatch {
  method?: { type?: 'Exact' | 'RegularExpression'; service?: string; method?: string };
  headers?: ValueMatch[];
}

export interface RouteRule<Match> {
  name?: string;
  matches?: Match[];
  filters?: RouteFilter[];
  backendRefs?: BackendReference[];
  timeouts?: { request?: string; backendRequest?: string };
  /** The retry policy, which exists only in the experimental definitions. */
  retry?: { codes?: number[]; attempts?: number; backoff?: string };
}

export interface RouteStatusEntry {
  parentRef: RouteParentReference;
  controllerName: string;
  conditions: GatewayApiCondition[];
}

interface RouteOf<Kind extends string, Match> extends KubeObject {
  kind: Kind;
  metadata: ObjectMeta;
  spec: { parentRefs?: RouteParentReference[]; hostnames?: string[]; rules?: RouteRule<Match>[] };
  status?: { parents?: RouteStatusEntry[] };
}

export type HttpRoute = RouteOf<'HTTPRoute', HttpMatch>;
export type GrpcRoute = RouteOf<'GRPCRoute', GrpcMatch>;
export type TlsRoute = RouteOf<'TLSRoute', never>;
export type TcpRoute = RouteOf<'TCPRoute', never>;
export type UdpRoute = RouteOf<'UDPRoute', never>;
export type AnyGatewayRoute = HttpRoute | GrpcRoute | TlsRoute | TcpRoute | UdpRoute;

export interface ReferenceGrant extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    from: { group: string; kind: string; namespace: string }[];
    to: { group: string; kind: string; name?: string }[];
  };
}

export interface BackendTlsPolicy extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    targetRefs: { group: string; kind: string; name: string; sectionName?: string }[];
    validation: {
      caCertificateRefs?: GatewayObjectReference[];
      wellKnownCACertificates?: string;
      hostname: string;
      subjectAltNames?: { type: 'Hostname' | 'URI'; hostname?: string; uri?: string }[];
    };
  };
  status?: {
    ancestors?: { ancestorRef: RouteParentReference; controllerName: string; conditions: GatewayApiCondition[] }[];
  };
}

export const gatewayObjectKey = ({ metadata }: KubeObject): string =>
  `${metadata?.namespace ?? ''}/${metadata?.name ?? ''}`;

/** Formats a route's kind and key, as in `HTTPRoute default/web`. */
export const routeDisplayName = (route: AnyGatewayRoute): string => `${route.kind} ${gatewayObjectKey(route)}`;

/**
 * Sorts older objects first, then by name. The older object wins a conflict, so a new object never displaces existing
 * ones.
 */
export function compareByAgeThenName(a: KubeObject, b: KubeObject): number {
  const [one, other] = [a, b].map(
    (object) => `${object.metadata?.creationTimestamp ?? ''} ${gatewayObjectKey(object)}`,
  );
  return one === other ? 0 : (one ?? '') < (other ?? '') ? -1 : 1;
}
