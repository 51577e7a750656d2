/**
 * Sets up nginx for a site as ingress-nginx 1.x does, with plain directives where that uses Lua or a further module. It
 * shares no code with the proxy's reading of annotations.
 */
import type { Scene, SceneIngress } from './scenes.ts';

export interface NginxPlace {
  host: string;
  listen: string;
  httpsPort: number;
  /** The targets that are asked for. A map of them stands in for `set_escape_uri`. */
  targets: readonly string[];
}

export const STRICT_TRANSPORT = 'max-age=31536000; includeSubDomains';
export const CUSTOM_HEADERS = { 'X-Frame-Options': 'SAMEORIGIN', 'Referrer-Policy': 'no-referrer' };

type Get = (name: string) => string | undefined;

const listIn = (text = ''): string[] => text.split(/[\s,]+/).filter(Boolean);
const when = (condition: unknown, text: string): string => (condition ? text : '');
const set = (name: string, value: string): string => `proxy_set_header ${name} "${value}";`;
const isTrue = (text: string | undefined): boolean => text?.toLowerCase() === 'true';

/** Returns the part of the `http` block for one site. */
export function nginxConfigOf({ ingresses, hasCertificate }: Scene, place: NginxPlace): string {
  const id = place.host.replaceAll(/\W/g, '_');
  const mains = ingresses.filter(({ annotations }) => !isTrue(annotations['canary']));
  const canary = ingresses.find((one) => !mains.includes(one));
  const ofHost: Get = (name) => mains.map(({ annotations }) => annotations[name]).find((text) => text !== undefined);
  const isRegex = isTrue(ofHost('use-regex')) || ofHost('rewrite-target') !== undefined;
  const parts = mains.map((ingress, i) =>
    locationsOf(ingress, { id: `${id}_${i}`, ofHost, isRegex, hasCertificate, canary, place }),
  );
  const secret = ofHost('auth-tls-secret');
  const hasRoot = mains.some(({ path = '/' }) => path === '/');
  const fallback = mains.find(({ defaultBackend }) => defaultBackend !== undefined);
  const rest =
    fallback &&
    locationsOf(
      { ...fallback, path: '/', pathType: 'Prefix', service: fallback.defaultBackend ?? '' },
      { id: `${id}_d`, ofHost, isRegex, hasCertificate, canary: undefined, place },
    );
  return `
    ${[...parts, rest].map((part) => part?.http ?? '').join('\n')}
    ${when(isTrue(ofHost('from-to-www-redirect')), `server { ${place.listen} server_name www.${place.host}; return 308 $scheme://${place.host}:$server_port$request_uri; }`)}
    server {
      ${place.listen} server_name ${place.host} ${listIn(ofHost('server-alias')).join(' ')};
      ${when(secret, `ssl_client_certificate ca.crt; ssl_verify_client ${ofHost('auth-tls-verify-client') ?? 'on'}; ssl_verify_depth ${ofHost('auth-tls-verify-depth') ?? 1};`)}
      ${when(secret?.endsWith('list'), 'ssl_crl ca.crl;')}
      ${when(ofHost('auth-tls-error-page'), `error_page 495 496 = ${ofHost('auth-tls-error-page')};`)}
      ${ofHost('server-snippet') ?? ''}
      ${when(ofHost('app-root'), `if ($uri = /) { return 302 $scheme://$http_host${ofHost('app-root')}; }`)}
      ${parts.map((part) => part.server).join('\n')}
      ${rest?.server ?? when(!hasRoot, `location / { ${when(hasCertificate, 'add_header Strict-Transport-Security $hsts always;')} return 404; }`)}
    }`;
}

interface Around {
  id: string;
  /** Reads an annotation that holds for the whole host. */
  ofHost: Get;
  isRegex: boolean;
  hasCertificate: boolean | undefined;
  canary: SceneIngress | undefined;
  place: NginxPlace;
}

function locationsOf(ingress: SceneIngress, around: Around): { http: string; server: string } {
  const { annotations, path = '/', pathType = 'Prefix', service = 'web' } = ingress;
  const { id, ofHost, isRegex, hasCertificate, canary, place } = around;
  const get: Get = (name) => annotations[name];
  const hasLogins = !path.startsWith('/.well-known/acme-challenge');
  const login = loginOf(get, around);
  const cors = corsOf(get, id);
  const allowed = listIn(get('allowlist-source-range') ?? get('whitelist-source-range'));
  const redirect = get('temporal-redirect') ?? get('permanent-redirect');
  const status =
    get('temporal-redirect') === undefined
      ? (get('permanent-redirect-code') ?? 301)
      : (get('temporal-redirect-code') ?? 302);
  const isHttpsOnly =
    isTrue(get('force-ssl-redirect')) || (hasCertificate === true && get('ssl-redirect')?.toLowerCase() !== 'false');
  const errors = listIn(get('custom-http-errors'));
  const target = get('rewrite-target');
  const upstream = service === 'empty' ? get('default-backend') : canary === undefined ? service : `$to_${id}`;
  const always = `${cors.headers} ${when(hasCertificate, 'add_header Strict-Transport-Security $hsts always;')}
    ${when(
      get('custom-headers'),
      Object.entries(CUSTOM_HEADERS)
        .map(([name, value]) => `proxy_hide_header ${name}; add_header ${name} ${value} always;`)
        .join(' '),
    )}`;
  const body = `
    set $namespace default; set $ingress_name ${ingress.name ?? 'site'}; set $service_name ${service}; set $service_port 80;
    set $pass_access_scheme $scheme; set $best_http_host $http_host;
    ${when(isHttpsOnly && hasLogins, `if ($scheme = http) { return 308 https://$host:${place.httpsPort}$request_uri; }`)}
    ${listIn(get('denylist-source-range'))
      .map((range) => `deny ${range};`)
      .join(' ')}
    ${allowed.map((range) => `allow ${range};`).join(' ')} ${when(allowed.length, 'deny all;')}
    ${always} ${cors.preflight}
    ${when(hasLogins, login.location)}
    ${when(hasLogins && get('auth-type'), `auth_basic "${get('auth-realm') ?? 'Authentication Required'}"; auth_basic_user_file users; ${set('Authorization', '')}`)}
    client_max_body_size ${get('proxy-body-size') ?? '1m'};
    ${set('Host', get('upstream-vhost') ?? '$best_http_host')} ${certificateHeadersOf(ofHost)}
    ${set('Connection', '')} ${set('X-Request-ID', '$req_id')} ${set('X-Real-IP', '$remote_addr')} ${set('X-Forwarded-For', '$remote_addr')}
    ${set('X-Forwarded-Host', '$best_http_host')} ${set('X-Forwarded-Port', '$server_port')} ${set('X-Forwarded-Proto', '$scheme')}
    ${set('X-Forwarded-Scheme', '$scheme')} ${set('X-Scheme', '$scheme')} ${set('X-Original-Forwarded-For', '$http_x_forwarded_for')} ${set('Proxy', '')}
    ${buffersOf(get)} proxy_request_buffering ${get('proxy-request-buffering') ?? 'on'};
    ${get('configuration-snippet') ?? ''}
    ${when(get('satisfy'), `satisfy ${get('satisfy')};`)}
    ${when(errors.length, `proxy_intercept_errors on; ${errors.map((code) => `error_page ${code} = @error_${id}_${code};`).join(' ')}`)}
    ${when(service === 'empty', `${set('X-Code', '503')} ${set('X-Format', '$http_accept')} ${ruleHeaders}`)}
    ${when(redirect, `return ${status} ${redirect};`)}
    ${when(target !== undefined && target !== path, `rewrite "(?i)${path}" ${target} break; ${when(get('x-forwarded-prefix'), set('X-Forwarded-Prefix', get('x-forwarded-prefix') ?? ''))}`)}
    ${upstream === undefined ? 'return 503;' : `proxy_pass ${get('backend-protocol')?.toLowerCase() ?? 'http'}://${upstream};`}`;
  const plain = path.replace(/\/$/, '');
  const places = isRegex
    ? [`~* "^${path}"`]
    : pathType === 'Exact'
      ? [`= ${path}`]
      : pathType === 'Prefix' && plain !== ''
        ? [`= ${plain}`, `${plain}/`]
        : [path];
  const pages = errors.map(
    (
      code,
    ) => `location @error_${id}_${code} { internal; proxy_intercept_errors off; ${set('X-Code', code)} ${set('X-Format', '$http_accept')}
      ${set('X-Original-URI', '$request_uri')} ${ruleHeaders} ${set('X-Request-ID', '$req_id')} ${set('X-Forwarded-For', '$remote_addr')}
      ${set('Host', '$best_http_host')} ${set('Connection', '')} rewrite (.*) / break; proxy_pass http://${get('default-backend')}; }`,
  );
  return {
    http: `${cors.http} ${login.http} ${canary === undefined ? '' : canaryOf(canary, id, service)}`,
    server: `${login.server.replace('ALWAYS', always)} ${pages.join('\n')} ${places.map((one) => `location ${one} { ${body} }`).join('\n')}`,
  };
}

const ruleHeaders = `${set('X-Namespace', '$namespace')} ${set('X-Ingress-Name', '$ingress_name')} ${set('X-Service-Name', '$service_name')} ${set('X-Service-Port', '$service_port')}`;

const buffersOf = (get: Get): string =>
  `proxy_buffer_size ${get('proxy-buffer-size') ?? '4k'}; proxy_buffers 4 ${get('proxy-buffer-size') ?? '4k'};`;

const certificateHeadersOf = (ofHost: Get): string =>
  when(
    ofHost('auth-tls-secret'),
    `${set('ssl-client-verify', '$ssl_client_verify')} ${set('ssl-client-subject-dn', '$ssl_client_s_dn')} ${set('ssl-client-issuer-dn', '$ssl_client_i_dn')}
    ${when(isTrue(ofHost('auth-tls-pass-certificate-to-upstream')), set('ssl-client-cert', '$ssl_client_escaped_cert'))}`,
  );

function loginOf(get: Get, { id, ofHost, place }: Around): { http: string; server: string; location: string } {
  const url = get('auth-url');
  if (url === undefined) return { http: '', server: '', location: '' };
  const [, authority = '', rest = ''] = /^http:\/\/([^/]+)(.*)$/.exec(url) ?? [];
  const method = get('auth-method');
  const signIn = get('auth-signin')?.replaceAll('$escaped_request_uri', `$escaped_${id}`);
  const parameter = get('auth-signin-redirect-param') ?? 'rd';
  const back = `${signIn?.includes('?') ? '&' : '?'}${parameter}=$scheme://$http_host$escaped_${id}`;
  const copies = listIn(get('auth-response-headers')).map(
    (name, i) =>
      `auth_request_set $told_${i} $upstream_http_${name.toLowerCase().replaceAll('-', '_')}; ${set(name, `$told_${i}`)}`,
  );
  return {
    http: `map $request_uri $escaped_${id} { ${[...new Set(place.targets)].map((one) => `"${one}" "${encodeURIComponent(one)}";`).join(' ')} }`,
    server: `location = /_login_${id} { internal; proxy_pass_request_body off;
        ${set('Content-Length', '')} ${set('X-Forwarded-Proto', '')} ${set('X-Request-ID', '$req_id')} ${set('Connection', '')}
        ${when(method, `proxy_method ${method}; ${set('X-Original-URI', '$request_uri')} ${set('X-Scheme', '$scheme')}`)}
        ${set('Host', authority.replace(/:\d+$/, ''))} ${set('X-Original-URL', '$scheme://$http_host$request_uri')} ${set('X-Original-Method', '$request_method')}
        ${set('X-Sent-From', 'nginx-ingress-controller')} ${set('X-Real-IP', '$remote_addr')} ${set('X-Forwarded-For', '$remote_addr')}
        ${set('X-Auth-Request-Redirect', '$request_uri')} ${buffersOf(get)} client_max_body_size ${get('proxy-body-size') ?? '1m'};
        ${certificateHeadersOf(ofHost)} ${get('auth-snippet') ?? ''}
        set $target http://${authority.includes('.svc') ? 'login' : 'itself'}${rest}; proxy_pass $target; }
      ${when(signIn, `location @signin_${id} { internal; add_header Set-Cookie $auth_cookie; ALWAYS return 302 ${signIn}${when(!new RegExp(`[?&]${parameter}=`).test(signIn ?? ''), back)}; }`)}`,
    location: `auth_request /_login_${id}; auth_request_set $auth_cookie $upstream_http_set_cookie; add_header Set-Cookie $auth_cookie;
      ${copies.join(' ')} ${when(signIn, `error_page 401 = @signin_${id};`)}`,
  };
}

/** `add_header` with a value that may be empty stands in for `more_set_headers` inside of `if`. */
function corsOf(get: Get, id: string): { http: string; headers: string; preflight: string } {
  if (!isTrue(get('enable-cors'))) return { http: '', headers: '', preflight: '' };
  const origins = listIn(get('cors-allow-origin') || '*');
  const isAny = origins.includes('*');
  const pattern = origins.map((one) => one.replaceAll('.', '\\.').replace('*', '[A-Za-z0-9-]+')).join('|');
  const values = Object.entries({
    'Allow-Origin': isAny ? '*' : '$http_origin',
    'Allow-Credentials': when(get('cors-allow-credentials') !== 'false', 'true'),
    'Allow-Methods': get('cors-allow-methods') ?? 'GET, PUT, POST, DELETE, PATCH, OPTIONS',
    'Allow-Headers':
      get('cors-allow-headers') ??
      'DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization',
    'Expose-Headers': get('cors-expose-headers') ?? '',
    'Max-Age': get('cors-max-age') ?? '1728000',
  });
  return {
    http: `map $http_origin $cors_${id} { default ${Number(isAny)}; ${when(!isAny, `"~*^(${pattern})$" 1;`)} }
      map $cors_${id}$request_method $preflight_${id} { 1OPTIONS 1; }
      ${values.map(([, value], i) => `map $cors_${id} $cors_${id}_${i} { 1 "${value}"; }`).join('\n')}`,
    headers: values.map(([name], i) => `add_header Access-Control-${name} $cors_${id}_${i} always;`).join(' '),
    preflight: `if ($preflight_${id}) { return 204; }`,
  };
}

/** The header decides first, then the cookie, then a weight of all or nothing. */
function canaryOf({ annotations, service: next = 'web' }: SceneIngress, id: string, main: string): string {
  const byWeight = annotations['canary-weight'] === (annotations['canary-weight-total'] ?? '100') ? next : main;
  const { 'canary-by-header-value': value, 'canary-by-header-pattern': pattern } = annotations;
  const usual = `always ${next}; never ${main};`;
  const header = (annotations['canary-by-header'] ?? 'none').toLowerCase().replaceAll('-', '_');
  return `map $cookie_${annotations['canary-by-cookie'] ?? 'none'} $else_${id} { default ${byWeight}; ${usual} }
    map $http_${header} $to_${id} { default $else_${id}; ${value ? `"${value}" ${next};` : pattern ? `"~${pattern}" ${next};` : usual} }`;
}
