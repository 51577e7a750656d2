/** Translates the ConfigMap of an ingress-nginx controller into the annotations of an IngressClass. Pure. */
import { NEEDLESS_ANNOTATIONS } from '../annotation-table.ts';
import { NGINX_ANNOTATION_PREFIX } from '../annotations.ts';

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
  [/^(?:block-|limit-rate|global-rate-limit|modsecurity)/, 'this protection has no counterpart, and is lost'],
];
/** The keys that concern only nginx itself. */
const OF_NGINX =
  /^(?:allow-snippet-annotations|annotations-risk-level|strict-validate-path-type|worker-|max-worker-|log-format-|error-log-)/;

export function translateControllerConfig(data: Readonly<Record<string, string>>): {
  annotations: Record<string, string>;
  notes: string[];
} {
  const annotations: Record<string, string> = {};
  const notes: string[] = [];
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
    else if (advice === undefined) ignored.push(key);
    else if (value !== 'false' || key.startsWith('hsts')) notes.push(`${key}: ${advice}`);
  }
  return {
    annotations,
    notes:
      ignored.length === 0 ? notes : [...notes, `these keys of the ConfigMap have no effect: ${ignored.join(', ')}`],
  };
}
