/** Translates the ConfigMap of an ingress-nginx controller into the annotations of an IngressClass. Pure. */
import { NEEDLESS_ANNOTATIONS } from '../annotation-table.ts';
import { NGINX_ANNOTATION_PREFIX } from '../annotations.ts';
import { pathsBlockedBySnippet } from '../snippets.ts';

/** The keys that mean the same as the annotation of their name. The last two are not supported, and so close the class. */
const SAME_NAME =
  /^(?:proxy-(?:body-size|(?:connect|read|send)-timeout|request-buffering|next-upstream.*)|(?:force-)?ssl-redirect|(?:allow|white|deny)list-source-range|enable-underscores-in-headers|server-snippet|enable-modsecurity|enable-owasp-modsecurity-crs)$/;
const OTHER_NAMES: ReadonlyMap<string, string> = new Map([
  ['location-snippet', 'configuration-snippet'],
  ['add-headers', 'custom-headers'],
  ['block-cidrs', 'denylist-source-range'],
]);
/** What has to be done by hand, by the keys that it is for. */
const ELSEWHERE: readonly (readonly [key: RegExp, advice: string])[] = [
  [/^hsts/, 'set ingress.strictTransport in the settings of the nodes'],
  [/^use-proxy-protocol$/, 'list the balancers in ingress.proxyProtocolFrom, or address lists see their addresses'],
  [
    /^(?:use-forwarded-headers|enable-real-ip|proxy-real-ip-cidr|forwarded-for-header)$/,
    'list the balancers in ingress.forwardedFrom, or address lists see their addresses',
  ],
  [/^ssl-(?:ciphers|protocols)$/, 'old clients may need ingress.legacyCiphers in the settings of the nodes'],
  [/^custom-http-errors$/, 'give each Ingress custom-http-errors and default-backend'],
  [
    /^proxy-set-headers$/,
    'set these headers by proxy_set_header in a configuration-snippet of the class, or Pods get those of the client',
  ],
];
/** Those of them that decide whom a protection, or the Pod, takes the client to be. */
const ABOUT_CLIENTS = /^(?:use-proxy-protocol|use-forwarded-headers|enable-real-ip|proxy-set-headers)$/;
/** The protections that have no counterpart. A Lua plug-in may be one. */
const LOST = /^(?:block-|limit-rate|global-rate-limit|modsecurity|plugins$)/;
const LIMITING_DIRECTIVE = /(?:^|[\s;{}])limit_(?:req|conn|rate)\s/;
/** The keys that concern only nginx itself. */
const OF_NGINX =
  /^(?:allow-snippet-annotations|annotations-risk-level|strict-validate-path-type|worker-|max-worker-|log-format-|error-log-)/;

export interface TranslatedControllerConfig {
  annotations: Record<string, string>;
  /** All that is left to do by hand. */
  notes: string[];
  /** The notes about protections that are lost. */
  losses: string[];
  /** The notes that keep a site from being the same. */
  changes: string[];
}

function isLostProtection(key: string, value: string): boolean {
  if (key !== 'http-snippet') return LOST.test(key) && !/^(?:false|0)$/.test(value);
  return LIMITING_DIRECTIVE.test(value) || Object.keys(pathsBlockedBySnippet(key, value)).length > 0;
}

export function translateControllerConfig(data: Readonly<Record<string, string>>): TranslatedControllerConfig {
  const annotations: Record<string, string> = {};
  const losses: string[] = [];
  const changes: string[] = [];
  const others: string[] = [];
  const ignored: string[] = [];
  for (const [key, value] of Object.entries(data)) {
    const name = SAME_NAME.test(key) ? key : (OTHER_NAMES.get(key) ?? /^global-(auth-.+)/.exec(key)?.[1]);
    const advice = ELSEWHERE.find(([pattern]) => pattern.test(key))?.[1];
    const before = annotations[NGINX_ANNOTATION_PREFIX + name];
    if (value === '' || OF_NGINX.test(key) || NEEDLESS_ANNOTATIONS.has(key)) continue;
    if (name !== undefined)
      annotations[NGINX_ANNOTATION_PREFIX + name] = before === undefined ? value : `${before},${value}`;
    else if (key === 'disable-access-log')
      annotations[`${NGINX_ANNOTATION_PREFIX}enable-access-log`] = String(value !== 'true');
    else if (isLostProtection(key, value))
      losses.push(
        `${key}: this protection of the controller is lost; move it to the Pods or in front of the proxy, then remove the key from the file`,
      );
    else if (advice === undefined) ignored.push(key);
    else if (value !== 'false' || key.startsWith('hsts'))
      (ABOUT_CLIENTS.test(key) ? changes : others).push(`${key}: ${advice}`);
  }
  if (ignored.length > 0) others.push(`these keys of the ConfigMap have no effect: ${ignored.join(', ')}`);
  return { annotations, notes: [...losses, ...changes, ...others], losses, changes };
}
