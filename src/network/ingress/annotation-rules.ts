/**
 * What each annotation needs in order to take effect: the annotation that it depends on, and a value of the right form.
 * Without these checks, a wrong annotation would look like one that was never written. Pure.
 */
import { tryCompileRegexp } from '#src/base/re2.ts';
import {
  parseAddressRangeList,
  parseAnnotationBool,
  parseAnnotationNumber,
  validHeaderToken,
  validHeaderValue,
} from './annotation-values.ts';

export interface NginxAnnotationRule {
  /** The annotations of which at least one must also be set for this annotation to have an effect. */
  beside?: readonly string[];
  /** The protection that a path lacks if `beside` is missing. It is set for annotations that protect a path. */
  missing?: string;
  fits?: (value: string) => boolean;
  /** A description of a valid value, for the error message. */
  want?: string;
  /**
   * If set, an invalid value makes the path reject all requests, because falling back to the default would admit more
   * requests than the Ingress's author intended.
   */
  isGuard?: true;
}

const FLAG: NginxAnnotationRule = { fits: (value) => parseAnnotationBool(value) !== undefined, want: 'true or false' };
const NUMBER: NginxAnnotationRule = { fits: (value) => parseAnnotationNumber(value) !== undefined, want: 'a number' };
const COUNT: NginxAnnotationRule = {
  fits: (value) => (parseAnnotationNumber(value) ?? 0) > 0,
  want: 'a number above 0',
};
const TEXT: NginxAnnotationRule = {
  fits: (value) => validHeaderValue(value) !== undefined,
  want: 'text that may stand in a header',
};
const ADDRESSES: NginxAnnotationRule = {
  fits: (value) => parseAddressRangeList(value) !== undefined,
  want: 'a list of addresses and ranges such as 10.0.0.0/8',
};
const isListOf = (part: RegExp) => (value: string) => value.split(',').every((one) => part.test(one.trim()));
const oneOf = (...values: string[]): NginxAnnotationRule => ({
  fits: (value) => values.includes(value),
  want: `${values.slice(0, -1).join(', ')} or ${values.at(-1)}`,
});

const LOGIN = { beside: ['auth-type'], missing: 'no login is asked for' };
const OTHER_LOGIN = { beside: ['auth-url'], missing: 'no login is asked for' };
const CLIENTS = { beside: ['auth-tls-secret'], missing: 'clients need no certificate' };
const CORS = { beside: ['enable-cors'] };
const AFFINITY = { beside: ['affinity'] };
const LIMITS = { beside: ['limit-rps', 'limit-rpm', 'limit-connections'] };
const CANARY = { beside: ['canary'] };

export const NGINX_ANNOTATION_RULES: Readonly<Record<string, NginxAnnotationRule>> = {
  'use-regex': FLAG,
  'ssl-passthrough': FLAG,
  'ssl-redirect': FLAG,
  'force-ssl-redirect': FLAG,
  'enable-access-log': FLAG,
  'enable-underscores-in-headers': FLAG,
  'proxy-request-buffering': oneOf('on', 'off'),
  'enable-cors': FLAG,
  'from-to-www-redirect': FLAG,
  satisfy: oneOf('all', 'any'),
  'server-alias': { fits: isListOf(/^(?:\*\.)?[\w.-]*$/), want: 'a list of host names' },
  'auth-secret': LOGIN,
  'auth-secret-type': { ...LOGIN, ...oneOf('auth-file', 'auth-map'), isGuard: true },
  'auth-realm': LOGIN,
  'auth-tls-verify-client': { ...CLIENTS, ...oneOf('on', 'off', 'optional', 'optional_no_ca'), isGuard: true },
  'auth-tls-verify-depth': { ...CLIENTS, ...NUMBER, isGuard: true },
  'auth-tls-error-page': { ...CLIENTS, ...TEXT },
  'auth-tls-pass-certificate-to-upstream': { ...CLIENTS, ...FLAG },
  'auth-method': OTHER_LOGIN,
  'auth-signin': OTHER_LOGIN,
  'auth-signin-redirect-param': OTHER_LOGIN,
  'auth-response-headers': {
    ...OTHER_LOGIN,
    fits: isListOf(/^[\w-]*$/),
    want: 'a list of header names with commas between them',
    // This annotation protects the path, because clients could send such a header themselves, and only the listed
    // headers are stripped from their requests.
    isGuard: true,
  },
  'cors-allow-origin': {
    ...CORS,
    fits: isListOf(/^(?:\*|[a-z][\w+.-]*:\/\/(?:\*\.)?[\w.:[\]-]+)?$/i),
    want: 'a list of origins such as https://shop.example',
  },
  'cors-allow-methods': { ...CORS, ...TEXT },
  'cors-allow-headers': { ...CORS, ...TEXT },
  'cors-expose-headers': { ...CORS, ...TEXT },
  'cors-allow-credentials': { ...CORS, ...FLAG },
  'cors-max-age': { ...CORS, ...NUMBER },
  'session-cookie-name': {
    ...AFFINITY,
    fits: (value) => validHeaderToken(value) !== undefined,
    want: 'a name of a cookie',
  },
  'session-cookie-path': { ...AFFINITY, ...TEXT },
  'session-cookie-max-age': { ...AFFINITY, ...NUMBER },
  'session-cookie-expires': { ...AFFINITY, ...NUMBER },
  'session-cookie-samesite': { ...AFFINITY, ...oneOf('None', 'Lax', 'Strict') },
  'session-cookie-secure': { ...AFFINITY, ...FLAG },
  'limit-burst-multiplier': { ...LIMITS, ...COUNT },
  'limit-allowlist': { ...LIMITS, ...ADDRESSES },
  'limit-whitelist': { ...LIMITS, ...ADDRESSES },
  'permanent-redirect-code': { beside: ['permanent-redirect'], ...oneOf('301', '302', '303', '307', '308') },
  'temporal-redirect-code': { beside: ['temporal-redirect'], ...oneOf('301', '302', '303', '307', '308') },
  'custom-http-errors': {
    beside: ['default-backend'],
    fits: isListOf(/^[45]\d\d$/),
    want: 'a list of statuses such as 404,503',
  },
  canary: FLAG,
  'canary-by-header': CANARY,
  'canary-by-header-value': { beside: ['canary-by-header'] },
  'canary-by-header-pattern': {
    beside: ['canary-by-header'],
    fits: (value) => tryCompileRegexp(value) !== undefined,
    want: 'a regular expression',
  },
  'canary-by-cookie': CANARY,
  'canary-weight': { ...CANARY, ...NUMBER },
  'canary-weight-total': { ...CANARY, ...COUNT },
};
