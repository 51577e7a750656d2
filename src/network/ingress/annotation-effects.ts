/** The effects of annotations that are too long for their row in annotation-table.ts. Pure. */
import type { AnnotatedSettings, AnnotationContext } from './annotation-settings.ts';
import { parseBasicAuthUsers, parseRevocationLists } from './annotation-values.ts';
import { isFramingField } from './header-changes.ts';
import { parseHeaderSnippet } from './header-snippets.ts';
import type { HeaderEdit, RouteProxySettings } from './route.ts';
import { protectionOfSnippet, type SnippetProtection } from './snippets.ts';

type Effect<T> = (settings: AnnotatedSettings, value: T, context: AnnotationContext) => void;

export function dropRequestHeaders(handling: RouteProxySettings, names: readonly string[] = []): void {
  if (names.length > 0) handling.droppedHeaders = [...(handling.droppedHeaders ?? []), ...names];
}

/** `secretOption` is the annotation that names the Secret, to which its problems belong. */
export const requireBasicLogin =
  (secretOption: string): Effect<unknown> =>
  ({ handling, options: { basic } }, _, { secret, close, ignore, place }) => {
    const found = secret(basic.secret);
    if (found === undefined) return close(`a Secret that exists ${place}`, secretOption);
    const users = parseBasicAuthUsers(found, basic.isMap);
    if (users === undefined) return close("a Secret with lines of htpasswd in its key 'auth'", secretOption);
    // One unsupported hash must not lock out the other users.
    if (users.refused.length > 0)
      ignore(
        `a Secret with hashes of bcrypt, MD5 or SHA for ${users.refused.join(', ')}: they cannot log in`,
        secretOption,
      );
    handling.basic = { realm: basic.realm.replaceAll(/[^ -~]|["\\]/g, ''), users: users.hashes };
  };

export const requireExternalLogin: Effect<string> = ({ handling, options }, url) => {
  const { returnParameter, signInUrl, ...external } = options.external;
  handling.external = { ...external, url };
  if (signInUrl === undefined) return;
  const parameter = `${encodeURIComponent(returnParameter)}=`;
  const back = `${signInUrl.includes('?') ? '&' : '?'}${parameter}$scheme://$http_host$escaped_request_uri`;
  handling.external.signInUrl = [`?${parameter}`, `&${parameter}`].some((one) => signInUrl.includes(one))
    ? signInUrl
    : signInUrl + back;
};

export const requireClientCertificates: Effect<string> = (
  settings,
  name,
  { secret, namespace, place, close, report },
) => {
  const { mode, depth, ...more } = settings.options.clients;
  // Under nginx, the Pod gets these headers from the proxy even then.
  if (mode === 'off') return dropRequestHeaders(settings.handling, ['ssl-client-*']);
  const textOf = (key: string): string => Buffer.from(secret(name)?.data?.[key] ?? '', 'base64').toString();
  const authoritiesPem = textOf('ca.crt');
  const lists = textOf('ca.crl');
  if (!authoritiesPem.includes('-----BEGIN CERTIFICATE-----'))
    return close(`a Secret ${place} with certificates in its key 'ca.crt'`);
  const revocationsPem = parseRevocationLists(lists);
  if (lists !== '' && revocationsPem === undefined)
    return close("a Secret whose key 'ca.crl' has revocation lists in PEM");
  for (const key of Object.keys(secret(name)?.data ?? {}))
    if (key !== 'ca.crl' && (/crl/i.test(key) || textOf(key).includes('-----BEGIN X509 CRL')))
      report(
        'UnsupportedAnnotation',
        `: the revocation list in the key '${key}' has no effect`,
        "put it in the key 'ca.crl'",
      );
  const id = name.includes('/') ? name : `${namespace}/${name}`;
  settings.handling.clients = { trust: id, mode, ...more };
  settings.clientTrust = { id, authoritiesPem, depth, ...(revocationsPem && { revocationsPem }) };
};

/** A path that allows every origin allows no credentials, because any page could otherwise act on behalf of its visitor. */
export const allowOtherOrigins: Effect<boolean> = ({ handling, options: { cors } }, isOn) => {
  if (isOn) handling.cors = { ...cors, hasCredentials: cors.hasCredentials && !cors.origins.includes('*') };
};

export const limitClients =
  (field: 'perSecond' | 'perMinute' | 'connections'): Effect<number> =>
  ({ handling, options }, count) => {
    if (count > 0) handling.limits = { free: [], ...options.limits, ...handling.limits, [field]: count };
  };

export const retryOn: Effect<string[]> = ({ handling, options }, conditions) => {
  handling.retry = Object.assign(options.retry, {
    onError: conditions.includes('error') || conditions.includes('invalid_header'),
    onTimeout: conditions.includes('timeout'),
    statuses: conditions.flatMap((word) => (word.startsWith('http_') ? Number(word.slice('http_'.length)) : [])),
    ...(conditions.includes('non_idempotent') ? { isForAll: true } : {}),
    ...(conditions.includes('off') ? { retriesMax: 0 } : {}),
  });
};

export const setHeadersOfConfigMap: Effect<string> = ({ handling }, name, { configMap, ignore, report, place }) => {
  if (configMap === undefined) return;
  const found = configMap(name);
  if (found === undefined) return ignore(`a ConfigMap that exists ${place}`);
  // Every key of a ConfigMap is a valid name of a header.
  const set = Object.entries(found.data ?? {}).map(([key, value]) => ({ name: key, value }));
  const framing = set.flatMap((header) => (isFramingField(header.name.toLowerCase()) ? header.name : []));
  if (framing.length > 0)
    report(
      'UnsupportedAnnotation',
      `: remove ${framing.join(', ')} from ConfigMap ${name}; only the proxy sets such headers`,
    );
  if (set.length > 0) handling.responseHeaders = { set };
};

export const setUpstreamHost: Effect<string> = ({ handling }, host) => {
  if (host.includes('$'))
    handling.headerEdits = [...(handling.headerEdits ?? []), { of: 'request', name: 'Host', value: host }];
  else handling.upstreamHost = host;
};

export const applySnippet =
  (annotation: 'configuration-snippet' | 'server-snippet'): Effect<string> =>
  (settings, snippet, context) => {
    const { handling } = settings;
    const isOfServer = annotation === 'server-snippet';
    const protection = protectionOfSnippet(annotation, snippet);
    if (isOfServer && Object.keys(protection).length > 0)
      settings.hostProtection = { ...settings.hostProtection, ...protection };
    dropRequestHeaders(handling, protection.droppedHeaders);
    if (protection.closed !== undefined) handling.closed ??= protection.closed;
    if (protection.closedPaths !== undefined)
      handling.closedPaths = [...(handling.closedPaths ?? []), ...protection.closedPaths];
    const edits = parseHeaderSnippet(snippet, { isOfServer });
    if (typeof edits === 'string') reportUnapplied(protection, edits, context);
    else if (edits.length > 0) handling.headerEdits = [...(handling.headerEdits ?? []), ...edits];
  };

/** Any other directive of the login's snippet could change who is admitted. */
export const applyLoginSnippet =
  (annotation: string): Effect<string> =>
  ({ handling, options }, snippet, context) => {
    const edits: HeaderEdit[] | string = parseHeaderSnippet(snippet);
    if (typeof edits === 'string') {
      handling.closed ??= annotation;
      reportUnapplied({ closed: annotation }, edits, context);
    } else if (edits.length > 0) options.external.headerEdits = edits;
  };

const SNIPPET_REPLACEMENT =
  'what it refuses is refused by allowlist-source-range, auth-type or auth-url instead, for single paths in an Ingress of their own';

function reportUnapplied(protection: SnippetProtection, cause: string, { report }: AnnotationContext): void {
  const { closed, closedPaths, droppedHeaders } = protection;
  const whose = closed === undefined ? 'the paths that it protects' : 'its paths';
  const effect =
    droppedHeaders === undefined
      ? 'it has no effect'
      : `its only effect is that requests lose ${droppedHeaders.join(', ')}`;
  if ((closed ?? closedPaths) === undefined) report('UnsupportedAnnotation', ` is not supported: ${effect} (${cause})`);
  else report('NoProtection', ` is not supported: ${whose} answer 503 until ${SNIPPET_REPLACEMENT} (${cause})`);
}
