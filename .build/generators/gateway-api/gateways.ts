/** Schemas of GatewayClass, Gateway, ReferenceGrant and BackendTLSPolicy. */
import type { JsonSchema } from '#src/api/custom/schema.ts';
import {
  ADDRESS_TYPE,
  apart,
  by,
  conditions,
  CONTROLLER,
  GROUP,
  GROUP_NAME,
  HOSTNAME,
  int,
  IS_ADDRESS,
  keyed,
  KIND_NAME,
  list,
  LOCAL_REFERENCE,
  NAMESPACE,
  OBJECT_NAME,
  oneOf,
  OPTIONS,
  PARENT_REFERENCE,
  pending,
  PORT,
  PRECISE_HOSTNAME,
  record,
  rule,
  SECRET_REFERENCE,
  SECTION,
  text,
} from './parts.ts';

const TEXTS: JsonSchema = { type: 'array', items: { type: 'string' }, 'x-kubernetes-list-type': 'atomic' };
const REQUIREMENT = record({ 'key!': { type: 'string' }, 'operator!': { type: 'string' }, values: TEXTS });
const SELECTOR: JsonSchema = {
  ...record({
    matchLabels: { type: 'object', additionalProperties: { type: 'string' } },
    matchExpressions: { ...TEXTS, items: REQUIREMENT },
  }),
  'x-kubernetes-map-type': 'atomic',
};
const namespaces = (byDefault: string, ...others: string[]): JsonSchema =>
  by(record({ from: by(oneOf('All', 'Selector', 'Same', ...others), byDefault), selector: SELECTOR }), {
    from: byDefault,
  });
const ROUTE_KIND = record({ group: by(GROUP_NAME, GROUP), 'kind!': KIND_NAME });

export const CLASS = {
  spec: record({
    'controllerName!': {
      ...CONTROLLER,
      'x-kubernetes-validations': [rule('controllerName cannot be changed', 'self == oldSelf')],
    },
    description: text(undefined, 64),
    parametersRef: record({ ...LOCAL_REFERENCE, namespace: NAMESPACE }),
  }),
  status: by(
    record({
      conditions: by(conditions(), pending('Accepted')),
      supportedFeatures: keyed('name', list(record({ 'name!': { type: 'string' } }), 64)),
    }),
    { conditions: pending('Accepted') },
  ),
};

const LISTENER_NAME = String.raw`^[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?$|[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9]+$`;
const LISTENER = record({
  'name!': SECTION,
  'port!': PORT,
  'protocol!': text(1, 255, LISTENER_NAME),
  hostname: HOSTNAME,
  tls: record(
    {
      mode: by(oneOf('Terminate', 'Passthrough'), 'Terminate'),
      certificateRefs: list(SECRET_REFERENCE, 64),
      options: OPTIONS,
    },
    rule(
      'tls: mode Terminate needs an entry in certificateRefs or options',
      "self.mode != 'Terminate' || (has(self.certificateRefs) && self.certificateRefs.size() > 0)",
      '|| (has(self.options) && self.options.size() > 0)',
    ),
  ),
  allowedRoutes: by(record({ kinds: list(ROUTE_KIND, 8), namespaces: namespaces('Same') }), {
    namespaces: { from: 'Same' },
  }),
});
const LISTENERS = keyed(
  'name',
  list(
    LISTENER,
    [1, 64],
    rule(
      'tls: listeners of protocol HTTP, TCP and UDP have none',
      "self.all(one, !(one.protocol in ['HTTP', 'TCP', 'UDP']) || !has(one.tls))",
    ),
    rule(
      'tls.mode: listeners of protocol HTTPS need Terminate',
      "self.all(one, one.protocol != 'HTTPS' || !has(one.tls) || one.tls.mode == 'Terminate')",
    ),
    rule(
      'tls: listeners of protocol TLS need it, at least with a mode',
      "self.all(one, one.protocol != 'TLS' || has(one.tls))",
    ),
    rule(
      'hostname: listeners of protocol TCP and UDP have none',
      "self.all(one, !(one.protocol in ['TCP', 'UDP']) || !has(one.hostname))",
    ),
    rule('two listeners need different names', 'self.all(one, self.exists_one(other, one.name == other.name))'),
    rule(
      'two listeners need another port, protocol or hostname',
      'self.all(one, self.exists_one(other, one.port == other.port && one.protocol == other.protocol',
      "&& (has(one.hostname) ? one.hostname : '') == (has(other.hostname) ? other.hostname : '')))",
    ),
  ),
);

const CLIENT_VALIDATION = record({
  validation: record({
    'caCertificateRefs!': list(record({ ...LOCAL_REFERENCE, namespace: NAMESPACE }), [1, 16]),
    mode: by(oneOf('AllowValidOnly', 'AllowInsecureFallback'), 'AllowValidOnly'),
  }),
});

const HOST_PATTERN = String.raw`^(\\*\\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`;
const differ = (type: string): string =>
  `self.all(a, a.type != '${type}' || !has(a.value) || self.exists_one(b, b.type == a.type && has(b.value) && b.value == a.value))`;
const ADDRESSES = list(
  { ...record({ type: ADDRESS_TYPE, value: text(undefined, 253) }), ...IS_ADDRESS },
  16,
  rule('two addresses of type IPAddress need different values', differ('IPAddress')),
  rule('two addresses of type Hostname need different values', differ('Hostname')),
  rule(
    "a Hostname is a DNS name, which may begin with '*.'",
    `self.all(one, one.type != 'Hostname' || !has(one.value) || one.value.matches('${HOST_PATTERN}'))`,
  ),
);

/** The pattern of a label or annotation key: `example.com/name`, or a name without a prefix. */
const QUALIFIED = String.raw`^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9]$`;
const KEYS = [
  rule('keys are names such as example.com/name', `self.all(key, key.matches('${QUALIFIED}'))`),
  rule(
    'the part of a key before the slash has at most 252 characters',
    "self.all(key, !key.contains('/') || key.split('/')[0].size() < 253)",
  ),
];
const LABEL_VALUE = text(0, 63, '^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$');

const LISTENER_STATUSES = keyed(
  'name',
  list(
    record({
      'name!': SECTION,
      supportedKinds: list(ROUTE_KIND, 8),
      'attachedRoutes!': int(),
      'conditions!': conditions(),
    }),
    64,
  ),
);

export const GATEWAY = {
  spec: record({
    'gatewayClassName!': OBJECT_NAME,
    'listeners!': LISTENERS,
    addresses: ADDRESSES,
    infrastructure: record({
      labels: {
        type: 'object',
        maxProperties: 8,
        additionalProperties: LABEL_VALUE,
        'x-kubernetes-validations': KEYS,
      },
      annotations: {
        type: 'object',
        maxProperties: 16,
        additionalProperties: text(0, 4096),
        'x-kubernetes-validations': KEYS,
      },
      parametersRef: record(LOCAL_REFERENCE),
    }),
    allowedListeners: record({ namespaces: namespaces('None', 'None') }),
    tls: record({
      backend: record({ clientCertificateRef: SECRET_REFERENCE }),
      frontend: record({
        'default!': CLIENT_VALIDATION,
        perPort: keyed(
          'port',
          list(
            record({ 'port!': PORT, 'tls!': CLIENT_VALIDATION }),
            64,
            rule('two entries need different ports', 'self.all(a, self.exists_one(b, a.port == b.port))'),
          ),
        ),
      }),
    }),
  }),
  status: by(
    record({
      addresses: list({ ...record({ type: ADDRESS_TYPE, 'value!': text(1, 253) }), ...IS_ADDRESS }, 16),
      attachedListenerSets: int(),
      conditions: by(conditions(), pending('Accepted', 'Programmed')),
      listeners: LISTENER_STATUSES,
    }),
    { conditions: pending('Accepted', 'Programmed') },
  ),
};

/** The schema of ListenerSet, with which users other than a Gateway's owner add listeners to it. */
export const LISTENER_SET = {
  spec: record({
    'parentRef!': record({
      group: by(GROUP_NAME, GROUP),
      kind: by(KIND_NAME, 'Gateway'),
      'name!': OBJECT_NAME,
      namespace: NAMESPACE,
    }),
    'listeners!': LISTENERS,
  }),
  status: by(
    record({
      conditions: by(conditions(), pending('Accepted', 'Programmed')),
      listeners: LISTENER_STATUSES,
    }),
    { conditions: pending('Accepted', 'Programmed') },
  ),
};

export const GRANT = {
  spec: record({
    'from!': list(record({ 'group!': GROUP_NAME, 'kind!': KIND_NAME, 'namespace!': NAMESPACE }), [1, 16]),
    'to!': list(record({ 'group!': GROUP_NAME, 'kind!': KIND_NAME, name: OBJECT_NAME }), [1, 16]),
  }),
};

const WELL_KNOWN = String.raw`^(System|([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9]))$`;
const URI = String.raw`^(([^:/?#]+):)(//([^/?#]*))([^?#]*)(\?([^#]*))?(#(.*))?`;

export const TLS_POLICY = {
  spec: record({
    'targetRefs!': list(
      record({ ...LOCAL_REFERENCE, sectionName: SECTION }),
      [1, 16],
      ...apart('targetRefs', ['group', 'kind', 'name']),
    ),
    'validation!': record(
      {
        caCertificateRefs: list(record(LOCAL_REFERENCE), 8),
        wellKnownCACertificates: text(1, 253, WELL_KNOWN),
        'hostname!': PRECISE_HOSTNAME,
        subjectAltNames: list(
          record(
            { 'type!': oneOf('Hostname', 'URI'), hostname: HOSTNAME, uri: text(1, 253, URI) },
            rule(
              'type Hostname needs hostname, and no uri',
              "self.type != 'Hostname' || (has(self.hostname) && !has(self.uri))",
            ),
            rule('type URI needs uri, and no hostname', "self.type != 'URI' || (has(self.uri) && !has(self.hostname))"),
          ),
          5,
        ),
      },
      rule(
        'one of caCertificateRefs and wellKnownCACertificates is needed, and not both',
        '(has(self.caCertificateRefs) && self.caCertificateRefs.size() > 0) != has(self.wellKnownCACertificates)',
      ),
    ),
    options: OPTIONS,
  }),
  status: record({
    'ancestors!': list(
      record({ 'ancestorRef!': PARENT_REFERENCE, 'controllerName!': CONTROLLER, 'conditions!': conditions(1) }),
      16,
    ),
  }),
};
