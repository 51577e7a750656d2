/**
 * The settings and flags of ingress-nginx that have no translation, from its manual for 1.15 (the pages "ConfigMaps" and "Command line
 * arguments"). Pure.
 * Read next: controller-config.ts (those that have one).
 */

/** A `*` stands for any text. */
const namesLike = (...lists: string[]): RegExp =>
  new RegExp(`^(?:${lists.join(' ').replaceAll('*', '.*').replaceAll(' ', '|')})$`);

/** The keys that change no visitor's answer. */
export const INTERNAL_SETTING = namesLike(
  // Logs, traces and status
  'log-format-* error-log-* *access-log-* enable-auth-access-log enable-syslog syslog-* debug-connections nginx-status-*',
  'enable-opentelemetry opentelemetry-* otel-* otlp-* jaeger-* generate-request-id server-tokens allow-backend-server-header',
  // Processes, memory and connections
  'worker-* max-worker-* enable-multi-accept reuse-port enable-aio-write enable-serial-reloads lua-shared-dicts',
  '*-hash-bucket-size *-hash-max-size keep-alive* upstream-keepalive-* grpc-buffer-size-kb disable-ipv6-dns',
  'http2-max-requests http2-max-concurrent-streams proxy-protocol-header-timeout proxy-stream-*',
  // TLS
  'ssl-session-* ssl-buffer-size ssl-dh-param enable-ocsp',
  // What has an effect only through another setting or an annotation
  'gzip-* brotli-* use-geoip use-geoip2 geoip2-* proxy-ssl-location-only global-allowed-response-headers',
);

/** With another value than this default, a key makes the sites unknown. None of them makes the controller ignore an Ingress. */
export const SETTING_DEFAULTS: ReadonlyMap<string, string> = new Map([
  ['allow-cross-namespace-resources', 'false'],
  ['bind-address', ''],
  ['client-body-timeout', '60'],
  ['client-header-timeout', '60'],
  ['default-type', 'text/html'],
  ['disable-ipv6', 'false'],
  ['forwarded-for-header', 'X-Forwarded-For'],
  ['forwarded-for-proxy-protocol-header', 'X-Forwarded-For-Proxy-Protocol'],
  ['ignore-invalid-headers', 'true'],
  ['limit-conn-status-code', '503'],
  ['limit-conn-zone-variable', '$binary_remote_addr'],
  ['limit-req-status-code', '503'],
  ['no-auth-locations', '/.well-known/acme-challenge'],
  ['no-tls-redirect-locations', '/.well-known/acme-challenge'],
  ['proxy-add-original-uri-header', 'false'],
  ['proxy-cookie-domain', 'off'],
  ['proxy-cookie-path', 'off'],
  ['proxy-redirect-from', 'off'],
  ['relative-redirects', 'false'],
  ['retry-non-idempotent', 'false'],
  ['ssl-ecdh-curve', 'auto'],
  ['ssl-reject-handshake', 'false'],
  ['use-http2', 'true'],
]);

/** The flags that change no visitor's answer, and those that are read elsewhere. */
export const HARMLESS_FLAG = namesLike(
  'controller-class ingress-class* watch-ingress-without-class configmap tcp-services-configmap udp-services-configmap',
  'default-ssl-certificate default-backend-service enable-ssl-passthrough enable-annotation-validation',
  'validating-webhook* disable-full-test election-* disable-leader-election publish-* report-* update-status* status-*',
  'metrics* enable-metrics exclude-socket-metrics *-buckets bucket-factor monitor-max-batch-size profiling profiler-port',
  'v health* http-port https-port default-server-port stream-port ssl-passthrough-proxy-port internal-logger-address',
  'sync-* disable-sync-events dynamic-configuration-retries *shutdown-grace-period maxmind-* enable-topology-aware-routing',
);
