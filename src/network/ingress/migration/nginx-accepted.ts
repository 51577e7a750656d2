/**
 * The annotations and paths that ingress-nginx is known to accept. It ignores a whole Ingress for one value that fails its validation, or
 * for an annotation that its settings call too risky, as they do snippets by default. Pure.
 * Read next: doubts.ts (what becomes of the others).
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import { parseCidr } from '#src/base/cidr.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { NGINX_ANNOTATION_PREFIX } from '../annotations.ts';
import { type AcceptedFields, doubtAbout, doubtsOfFields, textMatching, type ValueTest } from './doubts.ts';
import type { OldBehavior } from './old-routes.ts';

const isRangeList: ValueTest = (value) =>
  String(value)
    .split(/, ?/)
    .every((one) => isIpv4(one) || isIpv6(one) || parseCidr(one) !== undefined);

const NAMES_BY_TEST: readonly (readonly [test: ValueTest, names: string])[] = [
  [
    textMatching(/^(?:true|false)$/),
    'ssl-redirect force-ssl-redirect use-regex enable-cors enable-access-log enable-global-auth service-upstream cors-allow-credentials auth-always-set-cookie auth-keepalive-share-vars session-cookie-secure session-cookie-change-on-failure preserve-trailing-slash enable-rewrite-log enable-opentelemetry',
  ],
  [textMatching(/^(?:on|off)$/), 'proxy-buffering proxy-request-buffering'],
  [
    textMatching(/^\d{1,9}$/),
    'proxy-connect-timeout proxy-read-timeout proxy-send-timeout limit-rps limit-rpm limit-connections limit-burst-multiplier proxy-buffers-number proxy-next-upstream-timeout proxy-next-upstream-tries cors-max-age auth-keepalive auth-keepalive-requests auth-keepalive-timeout session-cookie-expires session-cookie-max-age',
  ],
  [textMatching(/^\d{1,9}[kmg]?$/i), 'proxy-body-size proxy-max-temp-file-size'],
  [textMatching(/^\d{1,4}k$/i), 'proxy-buffer-size proxy-busy-buffers-size client-body-buffer-size'],
  [textMatching(/^(?:HTTPS?|GRPCS?)$/), 'backend-protocol'],
  [textMatching(/^\/[\w./-]*(?:\$\d)?$/), 'rewrite-target'],
  [textMatching(/^\/[\w./-]*$/), 'app-root session-cookie-path x-forwarded-prefix'],
  [isRangeList, 'allowlist-source-range whitelist-source-range denylist-source-range'],
  [textMatching(/^basic$/), 'auth-type'],
  [textMatching(/^auth-(?:file|map)$/), 'auth-secret-type'],
  [textMatching(/^[a-z\d][a-z\d.-]*$/), 'auth-secret'],
  [textMatching(/^[a-z\d -]+$/i), 'auth-realm'],
  [textMatching(/^https?:\/\/[\w.:/~,?&=$-]+$/), 'auth-url auth-signin'],
  [textMatching(/^[a-z\d-]+(?:, ?[a-z\d-]+)*$/i), 'auth-response-headers cors-allow-headers'],
  [textMatching(/^cookie$/), 'affinity'],
  [textMatching(/^(?:balanced|persistent)$/), 'affinity-mode'],
  [textMatching(/^[\w.-]+$/), 'session-cookie-name session-cookie-domain auth-signin-redirect-param upstream-vhost'],
  [textMatching(/^(?:None|Lax|Strict)$/), 'session-cookie-samesite'],
  [textMatching(/^(?:GET|HEAD|POST)$/), 'auth-method'],
  [textMatching(/^(?:any|all)$/), 'satisfy'],
  [textMatching(/^1\.[01]$/), 'proxy-http-version'],
];
const ANNOTATIONS: AcceptedFields = Object.fromEntries(
  NAMES_BY_TEST.flatMap(([test, names]) => names.split(' ').map((name) => [name, test])),
);

/** Before 1.12.6 a dot was refused too, but only by the admission webhook: an Ingress that the cluster has stored is served. */
const STRICT_PATH = /^\/[\w./-]*$/;
const SPECIFIC_PATH = /^\/[\w./-]*(?:\(\/\|\$\))?(?:\(\.\*\))?$/;
/** It takes these for attempts to read its own files, or to run code. */
const INSPECTED_PATH = /\/etc\/|\/var\/run\/|_by_lua/;

export function doubtsOfNginxIngress({ metadata, spec }: Ingress): OldBehavior[] {
  const own = Object.entries(metadata.annotations ?? {}).flatMap(([key, value]) =>
    key.startsWith(NGINX_ANNOTATION_PREFIX) ? [[key.slice(NGINX_ANNOTATION_PREFIX.length), value] as const] : [],
  );
  const paths = (spec?.rules ?? [])
    .flatMap(({ http }) => http?.paths ?? [])
    .filter(
      ({ path = '/', pathType }) =>
        !(pathType === 'ImplementationSpecific' ? SPECIFIC_PATH : STRICT_PATH).test(path) || INSPECTED_PATH.test(path),
    );
  return [
    ...doubtsOfFields('its annotations', Object.fromEntries(own), ANNOTATIONS),
    ...paths.map(({ path }) => doubtAbout(`the path ${path}`)),
  ];
}

/** Snippets need `allow-snippet-annotations` since 1.9, and `annotations-risk-level` since 1.12. An unknown release counts as the newest. */
export function doubtsOfSnippets(
  { metadata }: Ingress,
  { configMap, image = '' }: { configMap: Readonly<Record<string, string>> | undefined; image: string | undefined },
): OldBehavior[] {
  const snippet = Object.keys(metadata.annotations ?? {}).find(
    (key) => key.startsWith(NGINX_ANNOTATION_PREFIX) && key.endsWith('-snippet'),
  );
  if (snippet === undefined || configMap === undefined) return [];
  const minor = Number(/:v?1\.(\d+)\./.exec(image)?.[1] ?? Infinity);
  const lacking = [
    { key: 'allow-snippet-annotations', value: 'true', since: 9 },
    { key: 'annotations-risk-level', value: 'Critical', since: 12 },
  ].find(({ key, value, since }) => (configMap[key] === undefined ? minor >= since : configMap[key] !== value));
  if (lacking === undefined) return [];
  const name = snippet.slice(NGINX_ANNOTATION_PREFIX.length);
  const loss = `whether it was served, and its ${name} is wanted: the controller refuses that without ${lacking.key}: ${lacking.value}`;
  return [{ loss, isUnknown: true }];
}
