/** Schemas of HTTPRoute, GRPCRoute and TLSRoute. */
import type { JsonSchema, ValidationRule } from '#src/api/custom/schema.ts';
import {
  apart,
  by,
  conditions,
  CONTROLLER,
  GROUP_NAME,
  HEADER,
  HOSTNAME,
  int,
  keyed,
  KIND_NAME,
  list,
  LOCAL_REFERENCE,
  NAMESPACE,
  OBJECT_NAME,
  oneOf,
  PARENT_REFERENCE,
  PORT,
  PRECISE_HOSTNAME,
  record,
  rule,
  SECTION,
  set,
  text,
} from './parts.ts';

const SERVICE_PORT = rule(
  'port: needed for a Service',
  "!(self.group == '' && self.kind == 'Service') || has(self.port)",
);
const BACKEND = {
  group: by(GROUP_NAME, ''),
  kind: by(KIND_NAME, 'Service'),
  'name!': OBJECT_NAME,
  namespace: NAMESPACE,
  port: PORT,
};
const WEIGHT = by(int(0, 1_000_000), 1);

const HEADER_VALUES = keyed('name', list(record({ 'name!': HEADER, 'value!': text(1, 4096) }), 16));
const HEADERS = record({ set: HEADER_VALUES, add: HEADER_VALUES, remove: set({ type: 'string' }, 16) });
const MIRROR = record(
  {
    'backendRef!': record(BACKEND, SERVICE_PORT),
    percent: int(0, 100),
    fraction: record(
      { 'numerator!': int(0), denominator: by(int(1), 100) },
      rule('numerator: at most the denominator', 'self.numerator <= self.denominator'),
    ),
  },
  rule('percent or fraction, and not both', '!(has(self.percent) && has(self.fraction))'),
);
const PATH = record(
  {
    'type!': oneOf('ReplaceFullPath', 'ReplacePrefixMatch'),
    replaceFullPath: text(undefined, 1024),
    replacePrefixMatch: text(undefined, 1024),
  },
  rule(
    'replaceFullPath comes with type ReplaceFullPath, and only with that',
    "has(self.replaceFullPath) == (self.type == 'ReplaceFullPath')",
  ),
  rule(
    'replacePrefixMatch comes with type ReplacePrefixMatch, and only with that',
    "has(self.replacePrefixMatch) == (self.type == 'ReplacePrefixMatch')",
  ),
);
const REDIRECT = record({
  scheme: oneOf('http', 'https'),
  hostname: PRECISE_HOSTNAME,
  path: PATH,
  port: PORT,
  statusCode: { type: 'integer', enum: [301, 302, 303, 307, 308], default: 302 },
});
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'CONNECT', 'OPTIONS', 'TRACE', 'PATCH'];
const ORIGIN = String.raw`(^\*$)|(^(http(s)?):\/\/(((\*\.)?([a-zA-Z0-9\-]+\.)*[a-zA-Z0-9-]+|\*)(:([0-9]{1,5}))?)$)`;
const ALONE = rule("'*' stands alone", "!('*' in self) || self.size() == 1");
const CORS = record({
  allowOrigins: set(text(1, 253, ORIGIN), 64, ALONE),
  allowMethods: set(oneOf(...METHODS, '*'), 9, ALONE),
  allowHeaders: set(HEADER, 64, ALONE),
  exposeHeaders: set(HEADER, 64),
  allowCredentials: { type: 'boolean' },
  maxAge: by(int(1), 5),
});

const CORE_FILTERS = {
  requestHeaderModifier: HEADERS,
  responseHeaderModifier: HEADERS,
  requestMirror: MIRROR,
  extensionRef: record(LOCAL_REFERENCE),
};
const HTTP_FILTERS = {
  ...CORE_FILTERS,
  requestRedirect: REDIRECT,
  urlRewrite: record({ hostname: PRECISE_HOSTNAME, path: PATH }),
  cors: CORS,
};

const typeOf = (member: string): string =>
  member === 'cors'
    ? 'CORS'
    : member === 'urlRewrite'
      ? 'URLRewrite'
      : `${member.slice(0, 1).toUpperCase()}${member.slice(1)}`;

const filter = (members: Record<string, JsonSchema>): JsonSchema =>
  record(
    { 'type!': oneOf(...Object.keys(members).map(typeOf)), ...members },
    ...Object.keys(members).map((member) =>
      rule(
        `${member} comes with type ${typeOf(member)}, and only with that`,
        `has(self.${member}) == (self.type == '${typeOf(member)}')`,
      ),
    ),
  );

const once = (...types: string[]): ValidationRule[] =>
  types.map((type) => rule(`at most one filter of type ${type}`, `self.filter(f, f.type == '${type}').size() <= 1`));

const HTTP_FILTER_LIST = list(
  filter(HTTP_FILTERS),
  16,
  ...once('CORS', 'RequestHeaderModifier', 'ResponseHeaderModifier', 'RequestRedirect', 'URLRewrite'),
  rule(
    'a redirect and a rewrite exclude each other',
    "!(self.exists(f, f.type == 'RequestRedirect') && self.exists(f, f.type == 'URLRewrite'))",
  ),
);
const GRPC_FILTER_LIST = list(filter(CORE_FILTERS), 16, ...once('RequestHeaderModifier', 'ResponseHeaderModifier'));

const MATCH_TYPE = by(oneOf('Exact', 'RegularExpression'), 'Exact');
const HEADER_MATCHES = keyed('name', list(record({ type: MATCH_TYPE, 'name!': HEADER, 'value!': text(1, 4096) }), 16));
const EVERYTHING = { path: { type: 'PathPrefix', value: '/' } };
const plain = (message: string, condition: string): ValidationRule =>
  rule(message, `!(self.type in ['Exact', 'PathPrefix']) || ${condition}`);
const HTTP_MATCH = record({
  path: by(
    record(
      {
        type: by(oneOf('Exact', 'PathPrefix', 'RegularExpression'), 'PathPrefix'),
        value: by(text(undefined, 1024), '/'),
      },
      plain("value: a path begins with '/'", "self.value.startsWith('/')"),
      plain(
        "value: a path has no '//', '/./', '/../', '%2F' and '#', and does not end with '/.' or '/..'",
        String.raw`!self.value.matches('//|/\\.\\.?/|%2[fF]|#|/\\.\\.?$')`,
      ),
      plain(
        'value: other characters than those of a path are written as % and two hexadecimal digits',
        String.raw`self.value.matches('^([-A-Za-z0-9/._~!$&\'()*+,;=:@]|%[0-9a-fA-F]{2})+$')`,
      ),
    ),
    EVERYTHING.path,
  ),
  headers: HEADER_MATCHES,
  queryParams: keyed('name', list(record({ type: MATCH_TYPE, 'name!': HEADER, 'value!': text(1, 1024) }), 16)),
  method: oneOf(...METHODS),
});

const swapsPrefix = (filters: string): string =>
  `${filters}.exists(f, (has(f.urlRewrite) && has(f.urlRewrite.path) && has(f.urlRewrite.path.replacePrefixMatch)) || ` +
  '(has(f.requestRedirect) && has(f.requestRedirect.path) && has(f.requestRedirect.path.replacePrefixMatch)))';
const DURATION = { type: 'string', pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$' };
const HTTP_RULE = record(
  {
    name: SECTION,
    matches: by(list(HTTP_MATCH, 64), [EVERYTHING]),
    filters: HTTP_FILTER_LIST,
    backendRefs: list(record({ ...BACKEND, weight: WEIGHT, filters: HTTP_FILTER_LIST }, SERVICE_PORT), 16),
    timeouts: record(
      { request: DURATION, backendRequest: DURATION },
      rule(
        'backendRequest: at most the time of request, unless that is 0s',
        '!(has(self.request) && has(self.backendRequest)) || duration(self.request) == duration("0s")',
        '|| duration(self.backendRequest) <= duration(self.request)',
      ),
    ),
    // Standard since Gateway API 1.7.
    retry: record({ codes: set(int(400, 599), 200), attempts: int(0), backoff: DURATION }),
  },
  rule(
    'a rule that redirects has no backendRefs',
    '!has(self.backendRefs) || self.backendRefs.size() == 0 || !has(self.filters)',
    "|| !self.filters.exists(f, f.type == 'RequestRedirect')",
  ),
  rule(
    'replacePrefixMatch needs exactly one match in the rule, of type PathPrefix',
    `!((has(self.filters) && ${swapsPrefix('self.filters')})`,
    `|| (has(self.backendRefs) && self.backendRefs.exists(b, has(b.filters) && ${swapsPrefix('b.filters')})))`,
    '|| (has(self.matches) && self.matches.size() == 1 && has(self.matches[0].path)',
    "&& self.matches[0].path.type == 'PathPrefix')",
  ),
);

/** The limit on matches across all rules of a route. */
const FEW_MATCHES = rule(
  'at most 128 matches over all rules',
  'self.map(one, has(one.matches) ? one.matches.size() : 0).sum() <= 128',
);

const spec = (members: Record<string, JsonSchema>): JsonSchema =>
  record({
    parentRefs: list(PARENT_REFERENCE, 32, ...apart('parentRefs', ['group', 'kind', 'namespace', 'name'])),
    ...members,
  });

const STATUS = record({
  'parents!': list(
    record({ 'parentRef!': PARENT_REFERENCE, 'controllerName!': CONTROLLER, 'conditions!': conditions(1) }),
    32,
  ),
});

export const HTTP = {
  spec: spec({
    hostnames: list(HOSTNAME, 16),
    rules: by(list(HTTP_RULE, [1, 16], FEW_MATCHES), [{ matches: [EVERYTHING] }]),
  }),
  status: STATUS,
};

const SERVICE = String.raw`^(?i)\\.?[a-z_][a-z_0-9]*(\\.[a-z_][a-z_0-9]*)*$`;
const named = (field: string, pattern: string): ValidationRule =>
  rule(
    `${field}: no name of a gRPC ${field}`,
    `self.type != 'Exact' || !has(self.${field}) || self.${field} == '' || self.${field}.matches('${pattern}')`,
  );
const GRPC_METHOD = record(
  { type: MATCH_TYPE, service: text(undefined, 1024), method: text(undefined, 1024) },
  rule('service, method or both are needed', 'has(self.service) || has(self.method)'),
  named('service', SERVICE),
  named('method', '^[A-Za-z_][A-Za-z_0-9]*$'),
);

export const GRPC = {
  spec: spec({
    hostnames: list(HOSTNAME, 16),
    rules: list(
      record({
        name: SECTION,
        matches: list(record({ method: GRPC_METHOD, headers: HEADER_MATCHES }), 64),
        filters: GRPC_FILTER_LIST,
        backendRefs: list(record({ ...BACKEND, weight: WEIGHT, filters: GRPC_FILTER_LIST }, SERVICE_PORT), 16),
      }),
      16,
      FEW_MATCHES,
    ),
  }),
  status: STATUS,
};

const BACKENDS = record({
  name: SECTION,
  'backendRefs!': list(record({ ...BACKEND, weight: WEIGHT }, SERVICE_PORT), [1, 16]),
});

/** The schema of TCPRoute and UDPRoute. They have no hostnames, because their clients send none. */
export const PLAIN = { spec: spec({ 'rules!': list(BACKENDS, [1, 1]) }), status: STATUS };

export const TLS = {
  spec: spec({
    'hostnames!': list(
      HOSTNAME,
      [1, 1024],
      rule('a hostname is a DNS name, and no address', 'self.all(one, !isIP(one))'),
    ),
    'rules!': list(BACKENDS, [1, 1]),
  }),
  status: STATUS,
};
