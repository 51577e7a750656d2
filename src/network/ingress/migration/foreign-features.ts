/** What other controllers do to a request, and which annotation does it here. Pure. Read next: foreign-annotations.ts. */
import type { AnnotatedSettings } from '../annotation-settings.ts';
import type { RouteAccessRules } from '../route.ts';

export interface ForeignFeature {
  /** What answers 503 while the feature is not replaced; undefined if it keeps nobody out. */
  closes: 'paths' | 'host' | undefined;
  /** What happens without it, if it closes nothing. */
  loss?: string;
  replacement: string;
  isReplacedIn(settings: AnnotatedSettings): boolean;
}

/** A protection of the class replaces none of an Ingress, which may have admitted fewer clients. */
const has =
  (...fields: (keyof RouteAccessRules)[]) =>
  ({ handling }: AnnotatedSettings): boolean =>
    fields.some((field) => handling[field] !== undefined);

const hasRewrite = ({ rewriteTarget }: AnnotatedSettings): boolean => rewriteTarget !== undefined;

export const FOREIGN_FEATURES = {
  login: {
    closes: 'paths',
    replacement: 'auth-url, or auth-type and auth-secret',
    isReplacedIn: has('basic', 'external'),
  },
  allowlist: { closes: 'paths', replacement: 'allowlist-source-range', isReplacedIn: has('allow') },
  denylist: { closes: 'paths', replacement: 'denylist-source-range', isReplacedIn: has('deny', 'allow') },
  clientCertificates: {
    closes: 'host',
    replacement: 'auth-tls-secret',
    isReplacedIn: ({ handling }) => handling.clients !== undefined,
  },
  /** A prefix that is added confines visitors to a part of what the Pod serves. */
  confinement: { closes: 'paths', replacement: 'rewrite-target', isReplacedIn: hasRewrite },
  unknown: {
    closes: 'paths',
    replacement: 'auth-url, auth-type or allowlist-source-range; if it keeps nobody out, remove it',
    isReplacedIn: ({ handling: { basic, external, allow, clients } }) =>
      (basic ?? external ?? allow ?? clients) !== undefined,
  },
  stripping: {
    closes: undefined,
    loss: 'the Pod gets the whole path',
    replacement: 'rewrite-target',
    isReplacedIn: hasRewrite,
  },
  rateLimit: {
    closes: undefined,
    loss: 'clients have no limit',
    replacement: 'limit-rps or limit-connections',
    isReplacedIn: has('limits'),
  },
  onlyHttps: {
    closes: undefined,
    loss: 'a host without a certificate in spec.tls is also served over plain HTTP',
    replacement: 'force-ssl-redirect',
    isReplacedIn: ({ httpsOnly }) => httpsOnly === 'all',
  },
  redirect: {
    closes: undefined,
    loss: 'nobody is redirected',
    replacement: 'permanent-redirect, app-root or from-to-www-redirect',
    isReplacedIn: ({ handling, redirectsWww }) => (handling.redirect ?? handling.appRoot ?? redirectsWww) !== undefined,
  },
  headers: {
    closes: undefined,
    loss: 'its headers are not set',
    replacement: 'configuration-snippet, custom-headers or enable-cors',
    isReplacedIn: ({ handling }) => (handling.headerEdits ?? handling.responseHeaders ?? handling.cors) !== undefined,
  },
  /** A Pod may trust a header that the old proxy always set or removed. */
  requestHeaders: {
    closes: undefined,
    loss: 'the Pod gets the request headers that it sets from the client instead',
    replacement: 'proxy_set_header in configuration-snippet',
    isReplacedIn: ({ handling }) => handling.headerEdits?.some(({ of }) => of === 'request') === true,
  },
  bodySize: {
    closes: undefined,
    loss: 'uploads are limited to 1 MiB',
    replacement: 'proxy-body-size',
    isReplacedIn: ({ handling }) => handling.bodyBytesMax !== undefined,
  },
  errorPages: {
    closes: undefined,
    loss: "visitors get the Pod's own error pages",
    replacement: 'custom-http-errors with default-backend',
    isReplacedIn: ({ errorStatuses }) => errorStatuses.length > 0,
  },
} satisfies Record<string, ForeignFeature>;
