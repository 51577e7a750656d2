/**
 * Translates the ConfigMap and the flags of an ingress-nginx controller into the annotations of an IngressClass. A key that is in no
 * table here makes its sites unknown. Pure.
 */
import { NEEDLESS_ANNOTATIONS } from '../annotation-table.ts';
import { annotationKeyOf } from '../annotations.ts';
import { REQUEST_HEAD_BYTES_MAX } from '../head.ts';
import { REDIRECT_CODE_ANNOTATION, STRICT_TRANSPORT_ANNOTATION } from '../own-annotations.ts';
import { pathsBlockedBySnippet } from '../snippets.ts';
import type { ControllerFindings, ControllerWorkload } from './controller-workload.ts';
import { commaListOf } from './export.ts';
import { HARMLESS_FLAG, INTERNAL_SETTING, SETTING_DEFAULTS } from './nginx-settings.ts';

/** The keys that mean the same as the annotation of their name. The last two are not supported, and so close the class. */
const SAME_NAME =
  /^(?:proxy-(?:body-size|(?:connect|read|send)-timeout|request-buffering|next-upstream.*)|(?:force-)?ssl-redirect|(?:allow|white|deny)list-source-range|enable-underscores-in-headers|server-snippet|enable-modsecurity|enable-owasp-modsecurity-crs)$/;
const OTHER_NAMES: ReadonlyMap<string, string> = new Map([
  ['location-snippet', 'configuration-snippet'],
  ['add-headers', 'custom-headers'],
  ['block-cidrs', 'denylist-source-range'],
  ['http-redirect-code', REDIRECT_CODE_ANNOTATION],
]);
/** What visitors notice, by the keys that have no counterpart. */
const NOTICED: readonly (readonly [key: RegExp, change: string])[] = [
  [/^(?:use-gzip|enable-brotli)$/, 'responses are not compressed'],
  [
    /^ssl-(?:ciphers|protocols|ecdh-curve)$/,
    "TLS has the proxy's own versions and ciphers; old clients may need the setting ingress.legacyCiphers",
  ],
  [
    /^custom-http-errors$/,
    "visitors get the Pods' own error pages, until each Ingress has custom-http-errors and default-backend",
  ],
  [
    /^proxy-set-headers$/,
    'Pods get these headers from the client, until a configuration-snippet of the class sets them',
  ],
  [/^hide-headers$/, 'visitors get these headers, until a configuration-snippet of the class clears them'],
  [/^limit-(?:req|conn)-status-code$/, 'a client above a limit gets 503'],
  [/^retry-non-idempotent$/, 'a failed POST is not retried, until proxy-next-upstream has non_idempotent'],
  [/^ssl-reject-handshake$/, 'unknown hosts get 404 instead of a failed handshake'],
  [/^compute-full-forwarded-for$/, 'X-Forwarded-For has only the client'],
];
/** The protections that have no counterpart. A Lua plug-in may be one. */
const LOST = /^(?:block-|limit-rate|global-rate-limit|modsecurity|plugins$)/;
const LIMITING_DIRECTIVE = /(?:^|[\s;{}])limit_(?:req|conn|rate)\s/;
/** The keys that are read together with another, or with the Ingresses. */
const READ_ELSEWHERE =
  /^(?:allow-snippet-annotations|annotations-risk-level|strict-validate-path-type|hsts|use-proxy-protocol|use-forwarded-headers|enable-real-ip|proxy-real-ip-cidr)/;
const HEAD_SIZE = /^(?:client-header-buffer-size|large-client-header-buffers|http2-max-(?:field|header)-size)$/;

export interface TranslatedControllerConfig extends ControllerFindings {
  annotations: Record<string, string>;
  /** The protections that are lost. */
  losses: string[];
  /** The data of ingress-nginx's ConfigMap, if it was found. */
  configMap?: Readonly<Record<string, string>>;
  /** Those of `unknowns` that cannot have decided which Ingresses the controller served. */
  unknownEffects?: readonly string[];
}

/** Reads a size, or a count and a size, such as `4 16k`. */
function bytesOfBuffers(text: string): number {
  const [, count = 1, size, unit = ''] = /^(?:(\d+)\s+)?(\d+)([km]?)$/.exec(text.trim().toLowerCase()) ?? [];
  return size === undefined ? Infinity : Number(count) * Number(size) * 1024 ** ['', 'k', 'm'].indexOf(unit);
}

/** Returns the questions about visitors whom the controller admitted, and the proxy would not. */
const stricterLimitsOf = (data: Readonly<Record<string, string>>): string[] =>
  Object.entries(data).flatMap(([key, value]) => {
    if (HEAD_SIZE.test(key) && value !== '' && bytesOfBuffers(value) > REQUEST_HEAD_BYTES_MAX)
      return `whether visitors send over ${REQUEST_HEAD_BYTES_MAX / 1024} KiB of cookies and other headers, which get 431 (${key}: ${value})`;
    const hasOldTls = key === 'ssl-protocols' && /TLSv1(?!\.[23])/.test(value);
    return hasOldTls ? `whether visitors need a version of TLS before 1.2, which the proxy refuses (${key})` : [];
  });

function isLostProtection(key: string, value: string): boolean {
  if (key !== 'http-snippet') return LOST.test(key);
  return LIMITING_DIRECTIVE.test(value) || Object.keys(pathsBlockedBySnippet(key, value)).length > 0;
}

export function translateControllerConfig(data: Readonly<Record<string, string>>): TranslatedControllerConfig {
  const made: TranslatedControllerConfig = { annotations: {}, losses: [], changes: [], unknowns: [], nodeSettings: [] };
  const { annotations } = made;
  const others: string[] = [];
  const unknownEffects = stricterLimitsOf(data);
  for (const [key, value] of Object.entries(data)) {
    // Below its default, this level makes the controller ignore Ingresses with common annotations, such as `auth-url`.
    if (key === 'annotations-risk-level' && !/^(?:High|Critical|)$/.test(value)) others.push(key);
    if (value === '' || value === SETTING_DEFAULTS.get(key) || NEEDLESS_ANNOTATIONS.has(key)) continue;
    if ([INTERNAL_SETTING, READ_ELSEWHERE, HEAD_SIZE].some((names) => names.test(key))) continue;
    const name = SAME_NAME.test(key) ? key : (OTHER_NAMES.get(key) ?? /^global-(auth-.+)/.exec(key)?.[1]);
    const change = NOTICED.find(([pattern]) => pattern.test(key))?.[1];
    const isOff = /^(?:false|0)$/.test(value);
    if (name !== undefined) {
      const before = annotations[annotationKeyOf(name)];
      annotations[annotationKeyOf(name)] = before === undefined ? value : `${before},${value}`;
    } else if (key === 'disable-access-log')
      annotations[annotationKeyOf('enable-access-log')] = String(value !== 'true');
    else if (isLostProtection(key, value)) {
      if (!isOff)
        made.losses.push(`the controller's protection ${key} is lost; move it to the Pods or in front of the proxy`);
    } else if (change !== undefined) {
      if (!isOff) made.changes.push(`${change} (${key})`);
    } else if (SETTING_DEFAULTS.has(key))
      unknownEffects.push(`whether it needs the controller's ${key}: ${value}, which is lost`);
    else others.push(key);
  }
  made.unknowns.push(...unknownEffects);
  if (others.length > 0) made.unknowns.push(`what these keys of the controller's ConfigMap do: ${others.join(', ')}`);
  if (Object.keys(data).some((key) => key.startsWith('hsts')))
    annotations[STRICT_TRANSPORT_ANNOTATION] = strictTransportOf(data);
  const trusted = commaListOf(data['proxy-real-ip-cidr']).filter((range) => !range.endsWith('/0'));
  const value = trusted.length > 0 && { value: trusted };
  if (data['use-proxy-protocol'] === 'true')
    made.nodeSettings.push({ key: 'proxyProtocolFrom', source: 'use-proxy-protocol', ...value });
  const source = ['use-forwarded-headers', 'enable-real-ip'].find((key) => data[key] === 'true');
  if (source !== undefined) made.nodeSettings.push({ key: 'forwardedFrom', source, ...value });
  return { ...made, configMap: data, unknownEffects };
}

function strictTransportOf(data: Readonly<Record<string, string>>): string {
  if (data['hsts'] === 'false') return 'off';
  const subdomains = data['hsts-include-subdomains'] === 'false' ? '' : '; includeSubDomains';
  return `max-age=${data['hsts-max-age'] ?? 31_536_000}${subdomains}${data['hsts-preload'] === 'true' ? '; preload' : ''}`;
}

export function addControllerFlags(made: TranslatedControllerConfig, { flags, title }: ControllerWorkload): void {
  const others = [...flags.keys()].filter((name) => !HARMLESS_FLAG.test(name));
  if (others.length > 0) made.unknowns.push(`what these flags of ${title} do: --${others.join(', --')}`);
  if (flags.has('default-backend-service'))
    made.changes.push("requests without a rule get the proxy's own 404 (--default-backend-service)");
  const value = flags.get('default-ssl-certificate');
  if (value !== undefined)
    made.nodeSettings.push({ key: 'defaultCertificate', source: '--default-ssl-certificate', value });
}
