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
    'ssl-redirect force-ssl-redirect use-regex enable-cors enable-access-log enable-global-auth service-upstream',
  ],
  [textMatching(/^(?:on|off)$/), 'proxy-buffering proxy-request-buffering'],
  [
    textMatching(/^\d{1,9}$/),
    'proxy-connect-timeout proxy-read-timeout proxy-send-timeout limit-rps limit-rpm limit-connections limit-burst-multiplier',
  ],
  [textMatching(/^\d{1,9}[kmg]?$/i), 'proxy-body-size'],
  [textMatching(/^\d{1,4}k$/i), 'proxy-buffer-size client-body-buffer-size'],
  [textMatching(/^(?:HTTPS?|GRPCS?)$/), 'backend-protocol'],
  [textMatching(/^\/[\w/-]*(?:\$\d)?$/), 'rewrite-target'],
  [textMatching(/^\/[\w/-]*$/), 'app-root'],
  [isRangeList, 'allowlist-source-range whitelist-source-range denylist-source-range'],
  [textMatching(/^basic$/), 'auth-type'],
  [textMatching(/^auth-(?:file|map)$/), 'auth-secret-type'],
  [textMatching(/^[a-z\d][a-z\d.-]*$/), 'auth-secret'],
  [textMatching(/^[a-z\d -]+$/i), 'auth-realm'],
  [textMatching(/^https?:\/\/[\w.:/-]+$/), 'auth-url auth-signin'],
  [textMatching(/^[a-z\d-]+(?:, ?[a-z\d-]+)*$/i), 'auth-response-headers'],
  [textMatching(/^cookie$/), 'affinity'],
];
const ANNOTATIONS: AcceptedFields = Object.fromEntries(
  NAMES_BY_TEST.flatMap(([test, names]) => names.split(' ').map((name) => [name, test])),
);

/** Its strict validation, the default since 1.12, has refused even a dot in paths of the types Exact and Prefix. */
const STRICT_PATH = /^\/[\w/-]*$/;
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
