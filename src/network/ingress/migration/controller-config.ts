/**
 * Translates the ConfigMap and the flags of an ingress-nginx controller into the annotations of an IngressClass. A key that is in no
 * table here makes its sites unknown. Pure.
 */
import { NEEDLESS_ANNOTATIONS } from '../annotation-table.ts';
import { annotationKeyOf } from '../annotations.ts';
import { REDIRECT_CODE_ANNOTATION, STRICT_TRANSPORT_ANNOTATION } from '../own-annotations.ts';
import { pathsBlockedBySnippet } from '../snippets.ts';
import type { ControllerFindings, ControllerWorkload } from './controller-workload.ts';
import { commaListOf } from './export.ts';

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
    /^ssl-(?:ciphers|protocols)$/,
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
  [/^compute-full-forwarded-for$/, 'X-Forwarded-For has only the client'],
];
/** The protections that have no counterpart. A Lua plug-in may be one. */
const LOST = /^(?:block-|limit-rate|global-rate-limit|modsecurity|plugins$)/;
const LIMITING_DIRECTIVE = /(?:^|[\s;{}])limit_(?:req|conn|rate)\s/;
/** The keys that concern only nginx itself, and those that are read together with another. */
const OF_NGINX =
  /^(?:allow-snippet-annotations|annotations-risk-level|strict-validate-path-type|worker-|max-worker-|log-format-|(?:error|access)-log-|keep-alive|upstream-keepalive-|ssl-session-|server-tokens|gzip-|brotli-|otel-|otlp-|enable-opentelemetry|client-header-buffer-size|large-client-header-buffers|hsts|use-proxy-protocol|use-forwarded-headers|enable-real-ip|proxy-real-ip-cidr)/;
const HARMLESS_FLAGS =
  /^(?:election-|controller-class|ingress-class|configmap|publish-|validating-webhook|(?:enable-|exclude-socket-)?metrics|watch-ingress-without-class|v$|report-|update-status|health|https?-port|enable-annotation-validation|enable-ssl-passthrough|default-ssl-certificate|(?:tcp|udp)-services-configmap|shutdown-grace-period|maxmind-)/;

export interface TranslatedControllerConfig extends ControllerFindings {
  annotations: Record<string, string>;
  /** The protections that are lost. */
  losses: string[];
}

function isLostProtection(key: string, value: string): boolean {
  if (key !== 'http-snippet') return LOST.test(key);
  return LIMITING_DIRECTIVE.test(value) || Object.keys(pathsBlockedBySnippet(key, value)).length > 0;
}

export function translateControllerConfig(data: Readonly<Record<string, string>>): TranslatedControllerConfig {
  const made: TranslatedControllerConfig = { annotations: {}, losses: [], changes: [], unknowns: [], nodeSettings: [] };
  const { annotations } = made;
  const others: string[] = [];
  for (const [key, value] of Object.entries(data)) {
    // Below its default, this level makes the controller ignore Ingresses with common annotations, such as `auth-url`.
    if (key === 'annotations-risk-level' && !/^(?:High|Critical|)$/.test(value)) others.push(key);
    if (value === '' || OF_NGINX.test(key) || NEEDLESS_ANNOTATIONS.has(key)) continue;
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
    } else if (change === undefined) others.push(key);
    else if (!isOff) made.changes.push(`${change} (${key})`);
  }
  if (others.length > 0) made.unknowns.push(`what these keys of the controller's ConfigMap do: ${others.join(', ')}`);
  if (Object.keys(data).some((key) => key.startsWith('hsts')))
    annotations[STRICT_TRANSPORT_ANNOTATION] = strictTransportOf(data);
  const trusted = commaListOf(data['proxy-real-ip-cidr']).filter((range) => !range.endsWith('/0'));
  const value = trusted.length > 0 && { value: trusted };
  if (data['use-proxy-protocol'] === 'true')
    made.nodeSettings.push({ key: 'proxyProtocolFrom', source: 'use-proxy-protocol', ...value });
  const source = ['use-forwarded-headers', 'enable-real-ip'].find((key) => data[key] === 'true');
  if (source !== undefined) made.nodeSettings.push({ key: 'forwardedFrom', source, ...value });
  return made;
}

function strictTransportOf(data: Readonly<Record<string, string>>): string {
  if (data['hsts'] === 'false') return 'off';
  const subdomains = data['hsts-include-subdomains'] === 'false' ? '' : '; includeSubDomains';
  return `max-age=${data['hsts-max-age'] ?? 31_536_000}${subdomains}${data['hsts-preload'] === 'true' ? '; preload' : ''}`;
}

export function addControllerFlags(made: TranslatedControllerConfig, { flags, title }: ControllerWorkload): void {
  const others = [...flags.keys()].filter((name) => !HARMLESS_FLAGS.test(name) && name !== 'default-backend-service');
  if (others.length > 0) made.unknowns.push(`what these flags of ${title} do: --${others.join(', --')}`);
  if (flags.has('default-backend-service'))
    made.changes.push("requests without a rule get the proxy's own 404 (--default-backend-service)");
  const value = flags.get('default-ssl-certificate');
  if (value !== undefined)
    made.nodeSettings.push({ key: 'defaultCertificate', source: '--default-ssl-certificate', value });
}
