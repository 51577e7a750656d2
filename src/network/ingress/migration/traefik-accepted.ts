/**
 * The fields and values that Traefik 2 and 3 are known to accept. Add one only if no value that passes its test can make Traefik drop a
 * router. Pure.
 * Read next: doubts.ts (what becomes of the others).
 */
import type { Secret } from '#src/api/objects/namespace.ts';
import { parseCidr } from '#src/base/cidr.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { isRecord } from '#src/base/is-record.ts';
import { type AcceptedFields, doubtAbout, doubtsOfFields, textMatching, type ValueTest } from './doubts.ts';
import { type ClusterExport, type ExportedObject, exportedTitleOf, recordOf, textOf } from './export.ts';
import type { OldBehavior } from './old-routes.ts';
import { TRAEFIK_PREFIX } from './traefik-annotations.ts';

const isText: ValueTest = (value) => typeof value === 'string';
const isFlag: ValueTest = (value) => typeof value === 'boolean';
const isCount: ValueTest = (value) => Number.isSafeInteger(value) && Number(value) >= 0;
const isPositive: ValueTest = (value) => isCount(value) && value !== 0;
const isName = textMatching(/^[\w.@-]+$/);
const isTextMap: ValueTest = (value) => isRecord(value) && Object.values(value).every(isText);
const listOf =
  (test: ValueTest): ValueTest =>
  (value) =>
    Array.isArray(value) && value.every(test);
const recordWith =
  (accepted: AcceptedFields, required?: readonly string[]): ValueTest =>
  (value) =>
    doubtsOfFields('', value, accepted, required).length === 0;
const all = (test: ValueTest, ...names: string[]): AcceptedFields =>
  Object.fromEntries(names.map((name) => [name, test]));
const isLink = recordWith(all(isName, 'name', 'namespace'), ['name']);
const isRange: ValueTest = (value) =>
  typeof value === 'string' && (isIpv4(value) || isIpv6(value) || parseCidr(value) !== undefined);

type AcceptedType = readonly [accepted: AcceptedFields, required?: readonly string[]];

const ALLOWLIST: AcceptedType = [{ sourceRange: listOf(isRange) }, ['sourceRange']];
const MIDDLEWARES = new Map(
  Object.entries<AcceptedType>({
    chain: [{ middlewares: listOf(isLink) }, ['middlewares']],
    basicAuth: [{ secret: isName, realm: isText, removeHeader: isFlag, headerField: isText }, ['secret']],
    forwardAuth: [
      {
        address: textMatching(/^https?:\/\/\S+$/),
        authResponseHeaders: listOf(isText),
        trustForwardHeader: isFlag,
        maxResponseBodySize: isPositive,
      },
      ['address'],
    ],
    ipAllowList: ALLOWLIST,
    ipWhiteList: ALLOWLIST,
    addPrefix: [{ prefix: textMatching(/^\//) }, ['prefix']],
    stripPrefix: [{ prefixes: listOf(isText) }, ['prefixes']],
    redirectScheme: [{ scheme: textMatching(/^https?$/), permanent: isFlag, port: textMatching(/^\d+$/) }, ['scheme']],
    headers: [
      {
        ...all(isFlag, 'frameDeny', 'contentTypeNosniff', 'browserXssFilter'),
        ...all(isFlag, 'stsIncludeSubdomains', 'stsPreload', 'forceSTSHeader'),
        ...all(isText, 'customFrameOptionsValue', 'customBrowserXSSValue'),
        ...all(isText, 'contentSecurityPolicy', 'referrerPolicy', 'permissionsPolicy'),
        ...all(isTextMap, 'customRequestHeaders', 'customResponseHeaders'),
        stsSeconds: isCount,
      },
    ],
    rateLimit: [{ ...all(isCount, 'average', 'burst'), period: textMatching(/^[1-9]\d{0,4}[smh]$/) }],
    inFlightReq: [{ amount: isPositive }, ['amount']],
    buffering: [
      all(isCount, 'maxRequestBodyBytes', 'memRequestBodyBytes', 'maxResponseBodyBytes', 'memResponseBodyBytes'),
    ],
    compress: [{ minResponseBodyBytes: isCount }],
    retry: [{ attempts: isPositive }, ['attempts']],
  }),
);

/** Traefik rewrites such a name in some references and not in others, and drops a router whose reference it cannot find. */
const doubtsOfName = (object: ExportedObject): OldBehavior[] =>
  /\.|--/.test(`${object.metadata?.namespace}-${object.metadata?.name}`)
    ? [doubtAbout(`the name of ${exportedTitleOf(object)}`)]
    : [];

export function doubtsOfMiddleware(middleware: ExportedObject, cluster: ClusterExport): OldBehavior[] {
  const ofFields = Object.entries(recordOf(middleware.spec)).flatMap(([name, fields]) => {
    const owner = `${exportedTitleOf(middleware)} (${name})`;
    const type = MIDDLEWARES.get(name);
    if (type === undefined) return doubtAbout(owner);
    const key = `${middleware.metadata?.namespace}/${textOf(recordOf(fields)['secret'])}`;
    if (name === 'basicAuth' && !hasAcceptedUsers(cluster.find<Secret>('Secret', key)))
      return doubtAbout(`the users in Secret ${key}`);
    return doubtsOfFields(owner, fields, ...type);
  });
  return [...doubtsOfName(middleware), ...ofFields];
}

function hasAcceptedUsers({ type, data = {} }: Partial<Secret> = {}): boolean {
  const decoded = (base64 = ''): string => Buffer.from(base64, 'base64').toString();
  const text =
    type === 'kubernetes.io/basic-auth'
      ? `${decoded(data['username'])}:${decoded(data['password'])}`
      : decoded(Object.values(data)[0]);
  return text
    .trim()
    .split(/\s*\n\s*/)
    .every((line) => /^[^:]+:[^:]+$/.test(line));
}

const TLS_OPTION: AcceptedFields = {
  minVersion: textMatching(/^VersionTLS1[0-3]$/),
  maxVersion: textMatching(/^VersionTLS13$/),
  cipherSuites: listOf(
    textMatching(
      /^TLS_(?:ECDHE_(?:RSA|ECDSA)_WITH_)?(?:AES_128_GCM_SHA256|AES_256_GCM_SHA384|CHACHA20_POLY1305_SHA256)$/,
    ),
  ),
  curvePreferences: listOf(textMatching(/^(?:CurveP(?:256|384|521)|X25519)$/)),
  clientAuth: recordWith({ secretNames: listOf(isName), clientAuthType: textMatching(/^RequireAndVerifyClientCert$/) }),
};

export const doubtsOfTlsOption = (option: ExportedObject): OldBehavior[] => [
  ...doubtsOfName(option),
  ...doubtsOfFields(exportedTitleOf(option), option.spec ?? {}, TLS_OPTION),
];

const SERVICE: AcceptedFields = {
  ...all(isName, 'name', 'namespace'),
  kind: textMatching(/^Service$/),
  // Traefik takes any text for the name of a port, also "80".
  port: (value) => isPositive(value) || textMatching(/^[a-z\d-]*[a-z][a-z\d-]*$/)(value),
  scheme: textMatching(/^(?:https?|h2c)$/),
  strategy: textMatching(/^RoundRobin$/),
  weight: isPositive,
  passHostHeader: isFlag,
  nativeLB: (value) => value === false,
};
const ROUTE: AcceptedFields = {
  kind: textMatching(/^Rule$/),
  // Traefik reads a rule as an expression of Go, in which a line break or an escape can be an error.
  match: textMatching(/^[ -[\]-~]+\n?$/),
  priority: Number.isSafeInteger,
  syntax: textMatching(/^v[23]$/),
  middlewares: listOf(isLink),
  observability: recordWith(all(isFlag, 'accessLogs', 'metrics', 'tracing')),
  services: listOf(isRecord),
};
const SPEC: AcceptedFields = {
  routes: listOf(isRecord),
  entryPoints: listOf(isName),
  ingressClassName: isName,
  tls: recordWith({
    ...all(isName, 'secretName', 'certResolver'),
    options: isLink,
    domains: listOf(recordWith({ main: isText, sans: listOf(isText) })),
  }),
};

/** `route` is one of the `routes` in an IngressRoute's `spec`. */
export const doubtsOfTraefikRoute = (spec: unknown, route: Record<string, unknown>): OldBehavior[] => [
  ...doubtsOfFields('its spec', spec, SPEC),
  ...doubtsOfFields('its route', route, ROUTE),
  ...[route['services']].flat().flatMap((service) => doubtsOfFields('its service', service, SERVICE)),
];

const isNameList = textMatching(/^[\w.@-]+(?:, ?[\w.@-]+)*$/);
const isFlagText = textMatching(/^(?:true|false)$/);
const ANNOTATIONS: AcceptedFields = {
  ...all(isNameList, 'router.entrypoints', 'router.middlewares'),
  ...all(isName, 'router.tls.options', 'router.tls.certresolver'),
  ...all(isText, ...[0, 1, 2, 3].flatMap((i) => [`router.tls.domains.${i}.main`, `router.tls.domains.${i}.sans`])),
  ...all(isFlagText, 'router.tls', ...['accesslogs', 'metrics', 'tracing'].map((one) => `router.observability.${one}`)),
  'router.priority': textMatching(/^-?\d{1,15}$/),
  'service.serversscheme': textMatching(/^(?:https?|h2c)$/),
  ...all(textMatching(/^false$/), 'service.nativelb', 'service.nodeportlb'),
};

/** For an Ingress or a Service. */
export function doubtsOfTraefikAnnotations(owner: string, annotations: Record<string, string> = {}): OldBehavior[] {
  const own = Object.entries(annotations).flatMap(([key, value]) =>
    key.startsWith(TRAEFIK_PREFIX) ? [[key.slice(TRAEFIK_PREFIX.length), value] as const] : [],
  );
  return doubtsOfFields(owner, Object.fromEntries(own), ANNOTATIONS);
}

/** The path of an Ingress becomes part of a rule, where Traefik 2 reads braces as a pattern. */
export const doubtsOfTraefikPath = (path: string): OldBehavior[] =>
  /^(?:\/[\w./~%@:+-]*)?$/.test(path) ? [] : [doubtAbout(`the path ${path}`)];
