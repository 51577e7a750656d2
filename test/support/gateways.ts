/** Builders of Gateway API objects for tests, and of the inputs that the routing table is built from. */
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { GatewayInputs, GatewayPortMapping } from '#src/network/ingress/gateway/facts.ts';
import type {
  AnyGatewayRoute,
  BackendTlsPolicy,
  Gateway,
  GatewayListener,
  GrpcRoute,
  HttpRoute,
  ListenerSet,
  ReferenceGrant,
  TcpRoute,
  TlsRoute,
  UdpRoute,
} from '#src/network/ingress/gateway/objects.ts';

const NAMESPACE = 'web';
let count = 0;
/** Builds metadata. Each object is newer than the previous one. */
const metadata = (name: string, namespace = NAMESPACE) => {
  count += 1;
  const creationTimestamp = new Date(1_800_000_000_000 + 1000 * count).toISOString();
  return { name, namespace, uid: `uid-${count}`, generation: 1, creationTimestamp };
};

export const gateway = (name: string, ...listeners: Partial<GatewayListener>[]): Gateway => ({
  kind: 'Gateway',
  metadata: metadata(name),
  spec: {
    gatewayClassName: 'kontiki',
    listeners: (listeners.length === 0 ? [{}] : listeners).map((one, i) => ({
      name: `l${i}`,
      port: 80,
      protocol: 'HTTP',
      ...one,
    })),
  },
});

export const listenerSet = (
  name: string,
  namespace: string,
  ...listeners: Partial<GatewayListener>[]
): ListenerSet => ({
  metadata: metadata(name, namespace),
  spec: {
    parentRef: { name: 'gate', namespace: NAMESPACE },
    listeners: listeners.map((one, i) => ({ name: `s${i}`, port: 80, protocol: 'HTTP', ...one })),
  },
});

type Spec<T extends { spec: object }> = Partial<T['spec']> & { namespace?: string };
const routeOf =
  <T extends AnyGatewayRoute>(kind: T['kind']) =>
  (name: string, { namespace, ...spec }: Spec<T> = {}): T =>
    ({ kind, metadata: metadata(name, namespace), spec: { parentRefs: [{ name: 'gate' }], ...spec } }) as T;
export const httpRoute = routeOf<HttpRoute>('HTTPRoute');
export const grpcRoute = routeOf<GrpcRoute>('GRPCRoute');
export const tlsRoute = routeOf<TlsRoute>('TLSRoute');
export const tcpRoute = routeOf<TcpRoute>('TCPRoute');
export const udpRoute = routeOf<UdpRoute>('UDPRoute');

export const grant = (
  namespace: string,
  from: ReferenceGrant['spec']['from'][number],
  to: ReferenceGrant['spec']['to'][number],
): ReferenceGrant => ({ metadata: metadata('grant', namespace), spec: { from: [from], to: [to] } });

export const tlsPolicy = (
  name: string,
  service: string,
  validation: Partial<BackendTlsPolicy['spec']['validation']>,
): BackendTlsPolicy => ({
  metadata: metadata(name),
  spec: {
    targetRefs: [{ group: '', kind: 'Service', name: service }],
    validation: { hostname: 'pod.example', ...validation },
  },
});

/** Builds a Service with one endpoint for each of the given local ports. */
export const service = (
  name: string,
  { namespace, appProtocol, pods = [1] }: { namespace?: string; appProtocol?: string; pods?: number[] } = {},
): Service & { pods: number[] } => ({
  metadata: metadata(name, namespace),
  spec: { ports: [{ port: 80, ...(appProtocol === undefined ? {} : { appProtocol }) }] },
  pods,
});

export interface Objects {
  gateways?: Gateway[];
  listenerSets?: ListenerSet[];
  routes?: AnyGatewayRoute[];
  services?: (Service & { pods: number[] })[];
  grants?: ReferenceGrant[];
  policies?: BackendTlsPolicy[];
  /** The data of each Secret, keyed by NAMESPACE/NAME. */
  secrets?: Record<string, Record<string, string>>;
  configMaps?: Record<string, Record<string, string>>;
  namespaceLabels?: Record<string, Record<string, string>>;
  place?: Partial<GatewayPortMapping>;
}

export function factsOf(objects: Objects): GatewayInputs {
  const { routes = [], services = [], secrets = {}, configMaps = {} } = objects;
  const ofKind = <T extends { kind: string }>(kind: string): T[] =>
    routes.filter((route) => route.kind === kind) as unknown as T[];
  const find = (namespace: string, name: string) =>
    services.find((one) => one.metadata.namespace === namespace && one.metadata.name === name);
  return {
    gateways: objects.gateways ?? [gateway('gate')],
    httpRoutes: ofKind('HTTPRoute'),
    grpcRoutes: ofKind('GRPCRoute'),
    tlsRoutes: ofKind('TLSRoute'),
    listenerSets: objects.listenerSets ?? [],
    tcpRoutes: ofKind('TCPRoute'),
    udpRoutes: ofKind('UDPRoute'),
    grants: objects.grants ?? [],
    policies: objects.policies ?? [],
    namespaceLabels: (name) => objects.namespaceLabels?.[name],
    service: find,
    slices: (namespace, name) =>
      (find(namespace, name)?.pods ?? []).map((port): EndpointSlice => ({
        metadata: { name: `${name}-${port}` },
        addressType: 'IPv4',
        endpoints: [{ addresses: ['127.0.0.1'] }],
        ports: [{ name: '', port }],
      })),
    secret(namespace, name): Secret | undefined {
      const data = secrets[`${namespace}/${name}`];
      return (
        data && { metadata: {}, data: Object.fromEntries(Object.entries(data).map(([key, text]) => [key, btoa(text)])) }
      );
    },
    configMap(namespace, name): ConfigMap | undefined {
      const data = configMaps[`${namespace}/${name}`];
      return data && { metadata: {}, data };
    },
    placeOf: () => ({ isShared: true, proxyPort: (port) => port, problemOf: () => undefined, ...objects.place }),
  };
}
