/**
 * Translates Traefik's Middlewares and TLSOptions into Ingress annotations. An unknown type or field is left
 * untranslated, and never guessed at. Pure.
 * Read next: old-routes.ts (the result), traefik.ts (what the proxy concludes from the same objects).
 */
import type { Secret } from '#src/api/objects/namespace.ts';
import { REDIRECT_CODE_ANNOTATION, STRICT_TRANSPORT_ANNOTATION, STRIP_PREFIX_ANNOTATION } from '../own-annotations.ts';
import { doubtAbout } from './doubts.ts';
import { type ClusterExport, exportedTitleOf, otherFieldsOf, recordOf, recordsOf, textOf, textsOf } from './export.ts';
import { annotationsOf, type OldBehavior, type ProtectionKind } from './old-routes.ts';
import { doubtsOfMiddleware, doubtsOfTlsOption } from './traefik-accepted.ts';
import { translateForwardAuth } from './traefik-forward-auth.ts';
import type { TraefikSettings } from './traefik-settings.ts';
import { objectsNamed, referenceOfLink } from './traefik.ts';

type Fields = Record<string, unknown>;

interface Around {
  cluster: ClusterExport;
  /** The namespace of the Middleware, and that of the Ingress. */
  home: string;
  namespace: string;
}

type Translation = Pick<OldBehavior, 'annotations' | 'secret' | 'remains' | 'redirectsHttp'>;

interface MiddlewareType {
  /** What happens without it. */
  loss: string;
  protection?: ProtectionKind;
  mayLockOut?: true;
  /** The fields that `translate` reads. With any other, it is not called. */
  fields?: readonly string[];
  /** Returns the names without their prefix, or why there is no translation. */
  translate?: (fields: Fields, around: Around) => Translation | string;
}

export const SNIPPET = 'configuration-snippet';
const quoted = (text: string): string => `"${text.replaceAll(/["\\]/g, '\\$&')}"`;
const decoded = (base64 = ''): string => Buffer.from(base64, 'base64').toString();

/** An Ingress may name only Secrets of its own namespace, and under other keys than Traefik reads. So it gets a copy. */
function secretCopy({ home, namespace }: Around, name: string, data: Record<string, string>): Secret {
  const encoded = Object.entries(data).map(([key, text]) => [key, Buffer.from(text).toString('base64')] as const);
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { namespace, name: `traefik.${home}.${name}` },
    data: Object.fromEntries(encoded),
  };
}

function translateBasicAuth(
  { secret: given, realm, removeHeader, headerField }: Fields,
  around: Around,
): Translation | string {
  const name = textOf(given) ?? '';
  const { type, data } = around.cluster.find<Secret>('Secret', `${around.home}/${name}`) ?? {};
  if (data === undefined) return `its Secret ${around.home}/${name} was not read`;
  const [only, second] = Object.values(data);
  const isPlain = type === 'kubernetes.io/basic-auth';
  if (!isPlain && second !== undefined) return `its Secret ${around.home}/${name} has several keys`;
  const auth = isPlain ? `${decoded(data['username'])}:{PLAIN}${decoded(data['password'])}` : decoded(only);
  const secret = secretCopy(around, name, { auth });
  const snippet = [
    ...(removeHeader === true ? [] : ['proxy_set_header Authorization $http_authorization;']),
    ...textsOf(headerField).map((field) => `proxy_set_header ${quoted(field)} $remote_user;`),
  ].join('\n');
  const login = {
    'auth-type': 'basic',
    'auth-secret': secret.metadata.name ?? '',
    'auth-realm': textOf(realm) ?? 'traefik',
  };
  return { secret, annotations: { ...login, ...(snippet !== '' && { [SNIPPET]: snippet }) } };
}

const RESPONSE_HEADERS: Readonly<Record<string, (value: unknown) => [name: string, value: string] | false>> = {
  frameDeny: (isOn) => isOn === true && ['X-Frame-Options', 'DENY'],
  customFrameOptionsValue: (value) => ['X-Frame-Options', String(value)],
  contentTypeNosniff: (isOn) => isOn === true && ['X-Content-Type-Options', 'nosniff'],
  browserXssFilter: (isOn) => isOn === true && ['X-XSS-Protection', '1; mode=block'],
  customBrowserXSSValue: (value) => ['X-XSS-Protection', String(value)],
  contentSecurityPolicy: (value) => ['Content-Security-Policy', String(value)],
  referrerPolicy: (value) => ['Referrer-Policy', String(value)],
  permissionsPolicy: (value) => ['Permissions-Policy', String(value)],
};
const HEADER_FIELDS = [
  ...Object.keys(RESPONSE_HEADERS),
  ...[
    'customRequestHeaders',
    'customResponseHeaders',
    'stsSeconds',
    'stsIncludeSubdomains',
    'stsPreload',
    'forceSTSHeader',
  ],
];

function translateHeaders(fields: Fields): Translation | string {
  const pairsOf = (value: unknown) => Object.entries(recordOf(value)).map(([name, text]) => [name, textOf(text) ?? '']);
  const toPod = pairsOf(fields['customRequestHeaders']);
  const toClient = [
    ...Object.entries(RESPONSE_HEADERS).flatMap(([field, headerOf]) => {
      const header = fields[field] !== undefined && headerOf(fields[field]);
      return header === false ? [] : [header];
    }),
    ...pairsOf(fields['customResponseHeaders']),
  ];
  const seconds = Number(fields['stsSeconds'] ?? 0);
  const hsts = `max-age=${seconds}${fields['stsIncludeSubdomains'] === true ? '; includeSubDomains' : ''}${fields['stsPreload'] === true ? '; preload' : ''}`;
  if (seconds > 0 && fields['forceSTSHeader'] === true) toClient.push(['Strict-Transport-Security', hsts]);
  if ([...toPod, ...toClient].flat().some((text) => text.includes('$')))
    return 'a header has a $, which a snippet reads as a variable';
  const snippet = [
    ...toPod.map(([name = '', value = '']) => `proxy_set_header ${quoted(name)} ${quoted(value)};`),
    ...toClient.map(([name, value]) => `more_set_headers ${quoted(`${name}: ${value}`)};`),
  ].join('\n');
  return {
    annotations: {
      ...(snippet !== '' && { [SNIPPET]: snippet }),
      ...(seconds > 0 && { [STRICT_TRANSPORT_ANNOTATION]: hsts }),
    },
  };
}

function translateRateLimit({ average, burst = 1, period = '1s' }: Fields): Translation | string {
  const name = { '1s': 'limit-rps', '1': 'limit-rps', '1m': 'limit-rpm', '60s': 'limit-rpm' }[textOf(period) ?? ''];
  const rate = Number(average ?? 0);
  if (name === undefined) return 'its period is neither a second nor a minute';
  if (!(rate > 0)) return { annotations: {} };
  return {
    annotations: {
      [name]: String(rate),
      'limit-burst-multiplier': String(Math.max(1, Math.ceil(Number(burst) / rate))),
    },
    remains: 'a client above the rate limit gets 503 instead of 429, and each server counts for itself',
  };
}

export const httpsRedirectOf = (isPermanent: boolean): Translation => ({
  annotations: { 'force-ssl-redirect': 'true', [REDIRECT_CODE_ANNOTATION]: isPermanent ? '301' : '302' },
  redirectsHttp: true,
});

const NO_LOGIN = 'strangers are served without a login';
const ALLOWLIST: MiddlewareType = {
  loss: 'every address is served',
  protection: 'allowlist',
  fields: ['sourceRange'],
  translate: ({ sourceRange }) =>
    textsOf(sourceRange).length === 0
      ? 'its list is empty'
      : { annotations: { 'allowlist-source-range': textsOf(sourceRange).join() } },
};
const CONFINEMENT: MiddlewareType = { loss: 'visitors reach all paths of the Pod', protection: 'confinement' };
const WHOLE_PATH: MiddlewareType = { loss: 'the Pod gets the whole path', mayLockOut: true };

const MIDDLEWARE_TYPES: ReadonlyMap<string, MiddlewareType> = new Map(
  Object.entries<MiddlewareType>({
    basicAuth: {
      loss: NO_LOGIN,
      protection: 'login',
      fields: ['secret', 'realm', 'removeHeader', 'headerField'],
      translate: translateBasicAuth,
    },
    forwardAuth: {
      loss: NO_LOGIN,
      protection: 'login',
      fields: ['address', 'authResponseHeaders', 'trustForwardHeader', 'maxResponseBodySize'],
      translate: translateForwardAuth,
    },
    digestAuth: { loss: NO_LOGIN, protection: 'login' },
    ipAllowList: ALLOWLIST,
    ipWhiteList: ALLOWLIST,
    passTLSClientCert: { loss: 'a client can forge the header with its certificate', protection: 'clientCertificates' },
    addPrefix: {
      ...CONFINEMENT,
      fields: ['prefix'],
      translate: ({ prefix }) => ({ annotations: { 'rewrite-target': `${textOf(prefix)}$uri` } }),
    },
    replacePath: CONFINEMENT,
    replacePathRegex: CONFINEMENT,
    stripPrefix: {
      ...WHOLE_PATH,
      fields: ['prefixes'],
      translate: ({ prefixes }) => ({ annotations: { [STRIP_PREFIX_ANNOTATION]: textsOf(prefixes).join() } }),
    },
    stripPrefixRegex: WHOLE_PATH,
    redirectScheme: {
      loss: 'plain HTTP is served instead of redirected',
      fields: ['scheme', 'permanent', 'port'],
      translate: ({ scheme, permanent, port = '443' }) =>
        scheme === 'https' && textOf(port) === '443'
          ? httpsRedirectOf(permanent === true)
          : 'it leads to another scheme or port',
    },
    redirectRegex: { loss: 'the Pod answers where visitors were redirected', protection: 'confinement' },
    headers: { loss: 'its headers are not set', fields: HEADER_FIELDS, translate: translateHeaders },
    rateLimit: {
      loss: 'clients have no rate limit',
      fields: ['average', 'burst', 'period'],
      translate: translateRateLimit,
    },
    inFlightReq: { loss: 'requests at once have no limit' },
    buffering: {
      loss: 'uploads have no limit, and are not buffered',
      fields: ['maxRequestBodyBytes', 'memRequestBodyBytes', 'memResponseBodyBytes'],
      translate: ({ maxRequestBodyBytes = 0 }) => ({
        annotations: { 'proxy-body-size': textOf(maxRequestBodyBytes) ?? '0', 'proxy-request-buffering': 'on' },
      }),
    },
    errors: { loss: "visitors get the Pod's own error pages" },
    compress: { loss: 'responses are not compressed' },
    retry: { loss: 'failed requests are retried by other rules' },
    circuitBreaker: { loss: 'a failing Service keeps getting requests' },
    contentType: { loss: 'responses without a Content-Type get none' },
  }),
);

const CHAINED_MAX = 64;

const unknownBehavior = (loss: string): OldBehavior => ({ loss, protection: 'unknown', isUnknown: true });

/** A route that Traefik refused stays closed. It keeps its place, since its owner most likely meant to protect that path. */
export const refusedByTraefik = (why: string): OldBehavior => ({
  loss: `Traefik refused it, since ${why}`,
  protection: 'unknown',
  isRefused: true,
});

/** Whether a reference from the namespace `home` needs `allowCrossNamespace`, which is off. */
export const isForbiddenLink = ({ name, namespace }: Fields, home: string, settings: TraefikSettings): boolean =>
  !settings.isOn('providers.kubernetescrd.allowcrossnamespace') &&
  ((namespace || home) !== home || textOf(name)?.endsWith('@kubernetescrd') === true);

/** Without one, Traefik may refuse the middleware, and with it the route. */
const NEED_A_VALUE = ['headers', 'addPrefix', 'stripPrefix', 'redirectScheme'];
const isSet = (value: unknown): boolean =>
  typeof value === 'object' ? Object.keys(value ?? {}).length > 0 : Boolean(value);

function behaviorOfType(title: string, [name, given]: [string, unknown], around: Around): OldBehavior {
  const type = MIDDLEWARE_TYPES.get(name);
  if (type === undefined)
    return { loss: `${title} (${name}) has no counterpart, and may keep visitors out`, protection: 'unknown' };
  const fields = recordOf(given);
  const need = type.mayLockOut && { mayLockOut: type.mayLockOut };
  if (NEED_A_VALUE.includes(name) && !Object.values(fields).some(isSet))
    return unknownBehavior(`whether Traefik accepted ${title}: its ${name} sets nothing`);
  const others = otherFieldsOf(fields, type.fields ?? []);
  const translated = others.length > 0 ? `${others.join(', ')} has no counterpart` : type.translate?.(fields, around);
  const protection = type.protection && { protection: type.protection };
  if (type.translate === undefined || typeof translated !== 'object') {
    const why = type.translate !== undefined && typeof translated === 'string' ? translated : 'it has no counterpart';
    // A `headers` middleware also refuses other hosts than those it lists. And the request headers that it sets or clears are
    // those that the Pod believes, such as Remote-User, so without it a visitor could send their own.
    const guard =
      'allowedHosts' in fields || 'customRequestHeaders' in fields ? ({ protection: 'unknown' } as const) : protection;
    return { loss: `${type.loss}: ${title} (${name}) is lost, since ${why}`, ...guard, ...need };
  }
  const annotations = annotationsOf(translated.annotations ?? {});
  return { ...translated, ...protection, ...need, annotations, loss: `${type.loss}: ${title} (${name}) has no effect` };
}

function roleOfType([name, fields]: [string, unknown]): Pick<OldBehavior, 'role'> {
  if (/^(?:addPrefix|stripPrefix|replacePath)/.test(name)) return { role: 'pathChange' };
  const ranges = name === 'errors' ? textsOf(recordOf(fields)['status']).flatMap((text) => text.split(',')) : [];
  const covers401 = (range: string): boolean => {
    const [first = 0, last = first] = range.split('-').map(Number);
    return first <= 401 && last >= 401;
  };
  return ranges.some(covers401) ? { role: 'pageFor401' } : {};
}

const changesAuthorization = ({ removeHeader, headerField, customRequestHeaders }: Fields): boolean =>
  removeHeader === true ||
  [...textsOf(headerField), ...Object.keys(recordOf(customRequestHeaders))].some((name) =>
    /^authorization$/i.test(name),
  );

/** Returns what the middlewares with these names do, in their order, for an Ingress in `namespace`. */
export function behaviorsOfMiddlewares(
  references: readonly string[],
  namespace: string,
  { cluster, settings }: { cluster: ClusterExport; settings: TraefikSettings },
): OldBehavior[] {
  const behaviors: OldBehavior[] = [];
  const due = [...references];
  for (let count = 0, reference = due.shift(); reference !== undefined; count += 1, reference = due.shift()) {
    if (count === CHAINED_MAX)
      return [...behaviors, unknownBehavior(`its chain has more than ${CHAINED_MAX} middlewares`)];
    const [found, second] = objectsNamed(reference, 'Middleware', cluster.ofKind('Middleware'));
    if (found === undefined || second !== undefined) {
      behaviors.push(
        unknownBehavior(`the middleware ${reference} ${found ? 'may be one of several' : 'was not found'}`),
      );
      continue;
    }
    const home = found.metadata?.namespace ?? '';
    const links = recordsOf(recordOf(recordOf(found.spec)['chain'])['middlewares']);
    if (otherFieldsOf(recordOf(found.spec), []).length !== 1)
      behaviors.push(refusedByTraefik(`${exportedTitleOf(found)} does not have exactly one type`));
    if (links.some((link) => isForbiddenLink(link, home, settings)))
      behaviors.push(refusedByTraefik(`${exportedTitleOf(found)} names a Middleware of another namespace`));
    behaviors.push(...doubtsOfMiddleware(found, cluster));
    for (const entry of Object.entries(recordOf(found.spec)))
      if (entry[0] === 'chain')
        due.unshift(...[recordOf(entry[1])['middlewares']].flat().map((link) => referenceOfLink(link, home)));
      else
        behaviors.push({
          ...behaviorOfType(exportedTitleOf(found), entry, { cluster, home, namespace }),
          ...roleOfType(entry),
          ...(changesAuthorization(recordOf(entry[1])) && { changesAuthorization: true }),
        });
  }
  return behaviors;
}

/** `reference` is undefined for a route that names no option, and so gets the one called `default`. */
export function behaviorsOfTlsOption(
  reference: string | undefined,
  namespace: string,
  cluster: ClusterExport,
): OldBehavior[] {
  const all = cluster.ofKind('TLSOption');
  const isDefault = reference === undefined || reference === 'default';
  const [found, second] = isDefault
    ? all.filter(({ metadata }) => metadata?.name === 'default')
    : objectsNamed(reference, 'TLSOption', all);
  if (found === undefined && isDefault) return [];
  if (found === undefined || second !== undefined)
    return [unknownBehavior(`the TLS option ${reference ?? 'default'} was not found once`)];
  const title = exportedTitleOf(found);
  const { clientAuth, minVersion = 'VersionTLS12', ...rest } = recordOf(found.spec);
  const tuned = [...(minVersion === 'VersionTLS12' ? [] : ['minVersion']), ...Object.keys(rest)];
  const behaviors = doubtsOfTlsOption(found);
  // Traefik knows that one by its bare name alone.
  if (!isDefault && found.metadata?.name === 'default') behaviors.push(doubtAbout(`the name ${reference}`));
  if (tuned.length > 0)
    behaviors.push({ loss: `TLS has the proxy's own versions and ciphers: ${tuned.join(', ')} of ${title} is lost` });
  if (clientAuth === undefined) return behaviors;
  const loss = `clients need no certificate: ${title} has no effect`;
  const { secretNames, clientAuthType } = recordOf(clientAuth);
  const home = found.metadata?.namespace ?? '';
  const authorities = textsOf(secretNames).map((name) => {
    const { data = {} } = cluster.find<Secret>('Secret', `${home}/${name}`) ?? {};
    return decoded(data['tls.ca'] ?? data['ca.crt']);
  });
  if (clientAuthType !== 'RequireAndVerifyClientCert' || authorities.length === 0 || authorities.includes(''))
    return [...behaviors, { loss, protection: 'clientCertificates' }];
  const secret = secretCopy({ cluster, home, namespace }, `${found.metadata?.name}.ca`, {
    'ca.crt': authorities.join('\n'),
  });
  const annotations = annotationsOf({
    'auth-tls-secret': `${namespace}/${secret.metadata.name}`,
    'auth-tls-verify-depth': '10',
  });
  const remains = 'a client without a certificate gets 400 instead of a failed handshake, also over plain HTTP';
  return [...behaviors, { loss, protection: 'clientCertificates', secret, annotations, remains }];
}
