/**
 * Cases for CRD schemas: keywords that cannot be combined, string formats, and the estimated cost of validation rules.
 */
import { apply, merge, post, tries, type Case, type Fields, type Json } from '../case.ts';
import { boat, boats, define, definition, DEFINITIONS, version } from '../objects.ts';

const text = { type: 'string' };
const integer = { type: 'integer' };
const object = (properties: Fields, more?: Fields) => ({ type: 'object', properties, ...more });
const list = (items: object, more?: Fields) => ({ type: 'array', items, ...more });
const map = (additionalProperties: object, more?: Fields) => ({ type: 'object', additionalProperties, ...more });
const rules = (...items: Json[]) => ({
  'x-kubernetes-validations': items.map((rule) => (typeof rule === 'string' ? { rule } : rule)),
});
const keyed = (...keys: string[]) => ({ 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': keys });
const SET = { 'x-kubernetes-list-type': 'set' };
const [FREE, EMBEDDED, EITHER] = ['preserve-unknown-fields', 'embedded-resource', 'int-or-string'].map((word) => ({
  [`x-kubernetes-${word}`]: true,
}));
const withSpec = (spec: Fields) => definition([version(spec)]);
const withRoot = (openAPIV3Schema: Fields) => definition([version({}, { schema: { openAPIV3Schema } })]);

const KEYWORDS: Fields[] = [
  text,
  list(object({ a: object({}) }, { required: ['a'] }), keyed('a')),
  list(object({ a: text }, { required: ['a'] }), keyed('a', 'a')),
  list(object({ a: { ...text, nullable: true } }, { required: ['a'] }), keyed('a')),
  list(object({ a: text }, { required: ['a'], nullable: true }), keyed('a')),
  list({ ...text, nullable: true }, SET),
  list(list(text), SET),
  list(list(text, SET), SET),
  { ...text, 'x-kubernetes-map-type': 'atomic' },
  { ...FREE, 'x-kubernetes-map-type': 'atomic' },
  { ...FREE, 'x-kubernetes-list-type': 'atomic' },
  { ...EITHER, ...FREE },
  { ...EITHER, ...EMBEDDED },
  { ...EITHER, ...text },
  { ...text, anyOf: [text] },
  { ...EITHER, anyOf: [text, integer] },
  { ...EITHER, oneOf: [integer, text] },
  { ...text, allOf: [{ nullable: false, description: '' }] },
  object({}, { allOf: [{ additionalProperties: false }] }),
  object({ metadata: object({}) }, { allOf: [{ properties: { metadata: {} } }] }),
  map(text, { ...EMBEDDED, ...FREE }),
  object({ kind: integer }, EMBEDDED),
  object({ metadata: text }, EMBEDDED),
  object({ metadata: object({ name: { ...text, default: 'a' } }) }, EMBEDDED),
  { type: 'object', ...EMBEDDED, ...FREE, default: { a: 1 } },
  map({ ...text, default: 'a' }),
  { type: 'null' },
  { ...text, items: text },
  { ...text, properties: { a: text } },
  { ...text, $schema: 'a' },
  { ...integer, ...rules({ rule: 'self > 0', optionalOldSelf: true }) },
  { ...integer, ...rules({ rule: 'self > 0', optionalOldSelf: false }) },
  { ...integer, ...rules({ rule: 'self > 0', message: ' ' }) },
  { ...integer, ...rules({ rule: 'self > 0', messageExpression: ' ' }) },
  { ...integer, ...rules({ rule: 'self > 0', fieldPath: ' ' }) },
  { ...integer, ...rules('self > 0 &&\nself < 9') },
  { ...integer, ...rules('self > 0\n') },
  { ...integer, ...rules({ rule: 'self > 0 &&\nself < 9', messageExpression: "'a'" }) },
  { ...integer, ...rules('self == 1.0') },
  { ...integer, ...rules('self < 1.5') },
  { ...integer, ...rules("self in [1, 'a']") },
  { ...integer, ...rules("self in ['a']") },
  { ...integer, ...rules("(self > 0 ? 1 : 'a') == 1") },
  { ...text, ...rules("self.matches('(')") },
  { ...text, ...rules("duration('a') > duration('1s')") },
  { ...EITHER, ...rules('self') },
  { ...FREE, ...rules('true') },
  { type: 'object', ...FREE, ...rules('has(self.a)') },
  { type: 'object', ...FREE, ...rules('true') },
  object({ a: { type: 'object', ...FREE } }, rules('has(self.a)')),
  object({ a: list({ type: 'object', ...FREE }) }, rules('size(self.a) > 0')),
];

const ROOTS: Fields[] = [
  object({}),
  FREE!,
  map(text),
  object({ apiVersion: integer }),
  object({ metadata: object({ name: { ...text, default: 'a' } }) }),
  object({ metadata: object({}, { description: 'a' }) }),
  object({ metadata: object({}, { required: ['name'] }) }),
  object({ metadata: object({ name: { ...text, maxLength: 9, ...rules("self != 'a'") } }) }),
  object({ metadata: object({ name: { ...text, pattern: '(' } }) }),
  object({}, { oneOf: [{ properties: { a: { minLength: 1 } } }] }),
  object({}, { additionalProperties: false }),
  object({ metadata: { type: 'object', ...FREE } }),
  object({ metadata: { type: 'object', nullable: false, description: '' } }),
  object({ metadata: object({ name: { ...text, description: 'a' } }) }),
  object({ spec: { type: 'object', ...FREE } }, { oneOf: [{ properties: { spec: { required: ['a'] } } }] }),
  object({ spec: map(text) }, { not: { properties: { spec: { properties: { a: {} } } } } }),
  object({}, rules("self.metadata.name.startsWith('a')")),
  object({}, rules("self.metadata.namespace == 'a'")),
];

/** Schema forms that CRD generators produce. */
const GENERATED: Fields[] = [
  text,
  { ...EITHER, anyOf: [integer, text], maxLength: 9, ...rules("type(self) == int ? self > 0 : self.endsWith('%')") },
  { anyOf: [integer, text], ...FREE },
  { type: 'number', ...rules('self >= 0', 'self != 1.0', 'int(self) == 1') },
  { type: 'number', ...rules('self != 1') },
  { ...text, format: 'duration', ...rules("self >= duration('1m')") },
  { ...text, format: 'date-time', ...rules("self > timestamp('2000-01-01T00:00:00Z')", 'self.getHours() < 9') },
  { ...text, nullable: true, enum: ['a', null], ...rules('self != null') },
  { ...text, ...rules({ rule: "oldSelf.hasValue() ? oldSelf.value() == self : self == 'a'", optionalOldSelf: true }) },
  { ...text, ...rules({ rule: 'oldSelf.optMap(old, old == self).orValue(true)', optionalOldSelf: true }) },
  { ...text, maxLength: 9, ...rules("self.split('.').last().hasValue()") },
  { ...text, maxLength: 9, ...rules("semver(self, true).isGreaterThan(semver('1.0.0'))", 'sign(quantity(self)) > 0') },
  {
    ...text,
    maxLength: 9,
    ...rules('ip(self).isLoopback() || cidr(self).masked() == cidr(self) || ip.isCanonical(self)'),
  },
  { ...text, maxLength: 9, ...rules("'a' in url(self).getQuery() && strings.quote(self) != ''") },
  { ...text, maxLength: 9, ...rules({ rule: 'true', messageExpression: "'%s %d'.format([self, 1])" }) },
  { ...integer, ...rules({ rule: 'true', messageExpression: "'at ' + string(self)" }) },
  object(
    { a: text, b: integer },
    rules(
      '[has(self.a), has(self.b)].filter(x, x).size() == 1',
      '(has(self.a) ? [self.a] : []) != []',
      '(has(self.b) ? self.b : 0) in [1, 2]',
    ),
  ),
  object({ a: object({ b: text }) }, rules('(has(self.a) ? self.a : null) == null')),
  object(
    { a: map(text) },
    rules("self.?a[?'b'].orValue('') in {'c': 1}", '(has(self.a) ? self.a : {}).size() == 0', {
      rule: 'true',
      fieldPath: ".a['b.c']",
    }),
  ),
  object({ a: { ...EITHER } }, rules("self.a in [1, 2] || self.a == 'a'")),
  object({ a: FREE }, rules('has(self.a)')),
  object({ a: { type: 'object', ...EMBEDDED, ...FREE } }, rules("self.a.kind == 'A' && self.a.metadata.name != ''")),
  object({ metadata: object({ labels: map(text), creationTimestamp: { ...text, nullable: true } }) }),
  object({ a: text }, { anyOf: [{ properties: { a: { enum: ['a'] } } }, { not: { required: ['a'] } }] }),
  object({ a: { ...list(text), default: [] }, b: { ...map(text), default: {} } }, { default: {} }),
  list(object({ a: EITHER }, { required: ['a'] }), keyed('a')),
  list(object({ a: text }, { 'x-kubernetes-map-type': 'atomic' }), SET),
  { ...text, pattern: String.raw`^[\w-.]+\/\:\@$` },
  { ...text, pattern: '^a{,3}[]b]}$' },
  { ...integer, minimum: 0.5, multipleOf: 0.5, exclusiveMaximum: true },
];

const short = { ...text, maxLength: 63 };
const UNIQUE = 'self.all(a, self.exists_one(b, a.name == b.name))';
const LOWER = "self.matches('^[a-z]+$')";
const listsOf = (sizes: number[]) =>
  object(Object.fromEntries(sizes.map((maxItems, at) => [`p${at}`, list({ ...text, ...rules(LOWER) }, { maxItems })])));

/** Schemas for the rule cost limits. Most come in pairs, just below and just above a limit. */
const COSTS: Fields[] = [
  text,
  list(object({ name: text }), rules(UNIQUE)),
  ...[500, 600].map((maxItems) => list(object({ name: short }), { maxItems, ...rules(UNIQUE) })),
  list({ ...text, ...rules(LOWER) }),
  ...[15, 16].map((maxItems) => list({ ...text, ...rules(LOWER) }, { maxItems })),
  ...[15, 16].map((maxProperties) => map({ ...text, ...rules(LOWER) }, { maxProperties })),
  ...[10, 11].map((maxLength) => list({ ...text, maxLength, ...rules(LOWER) })),
  list(integer, rules('self.all(a, a > 0)')),
  list(integer, rules('self.all(a, a > 0 && a < 9)')),
  list(text, rules("self.all(a, a == 'a')")),
  list(text, rules("self.all(a, a.startsWith('a'))")),
  list(text, rules("self.all(a, a.lowerAscii() == 'a')")),
  list({ ...text, enum: ['a', 'b'] }, rules("self.all(a, a.contains('a'))")),
  list(object({ a: integer }), rules('self.filter(one, one.a > 0).size() < 2')),
  list(
    object({ aLongerName: integer }, { required: ['aLongerName'] }),
    rules('self.filter(one, one.aLongerName > 0).size() < 2'),
  ),
  map(text, rules("self.all(key, key.matches('^[a-z]+$'))")),
  map(text, rules("self.all(key, self[key].matches('^[a-z]+$'))")),
  object({ a: text, b: text }, rules('self.a.contains(self.b)')),
  object({ a: list(text), b: list(text) }, rules('self.a.all(one, one in self.b)')),
  object({ a: list(text), b: list(text) }, rules('sets.contains(self.a, self.b)')),
  object({ a: text, b: text }, rules({ rule: 'true', messageExpression: "self.a.contains(self.b) ? 'a' : 'b'" })),
  ...[9, 10].map((length) => listsOf([12, 13, 14, 15, ...Array.from({ length }, () => 11)])),
];

const FORMATS: Record<string, string[]> = {
  bsonobjectid: ['507f1f77bcf86cd799439011', '507f'],
  uuid3: ['6fa459ea-ee8a-3ca4-894e-db77e160355e', '6fa459ea-ee8a-4ca4-894e-db77e160355e'],
  uuid4: [
    '6fa459ea-ee8a-4ca4-894e-db77e160355e',
    '6fa459ea-ee8a-4ca4-094e-db77e160355e',
    '6fa459ea-ee8a-1ca4-894e-db77e160355e',
  ],
  uuid5: ['6fa459ea-ee8a-5ca4-894e-db77e160355e', '6fa459ea-ee8a-4ca4-894e-db77e160355e'],
  isbn: ['0-306-40615-2', '978 0306406157', '0306406153'],
  isbn10: ['080442957X', '9780306406157'],
  isbn13: ['9780306406157', '9780306406158'],
  creditcard: ['4111 1111 1111 1111', '4111111111111112', '0'],
  ssn: ['000-00-0000', '000000000', '000-00'],
  rgbcolor: ['rgb(0, 128,255)', 'rgb(0,0,256)', 'red'],
  mac: ['0000.5e00.5301', '02-00-5e-10-00-00-00-01', '00:00-5e:00:53:01'],
  password: ['a'],
  'k8s-short-name': ['a-1', 'a.b'],
  'k8s-long-name': ['a.b', 'A'],
};

const cases: Case[] = [
  {
    name: 'rules of a root without a type:',
    steps: [
      ...define(version({}, { schema: { openAPIV3Schema: FREE } })),
      post(`${boats()}?fieldManager=a`, boat('a', { any: [1] })),
      apply(`${boats()}/a?fieldManager=b`, boat('a', { other: 1 })),
      merge('/apis/$ns.example.com/v1/boats', {}),
    ],
  },
  {
    name: 'rules of free fields:',
    steps: [
      ...define(version(object({ a: { type: 'object', ...FREE }, b: text }, rules('has(self.a) != has(self.b)')))),
      ...[{}, { a: { c: 1 } }, { a: {}, b: '' }].map((spec) =>
        post(`${boats()}?dryRun=All`, boat('a', spec), { only: ['spec'] }),
      ),
    ],
  },
  tries('keywords of a schema', DEFINITIONS, withSpec, KEYWORDS),
  tries('generated schemas', DEFINITIONS, withSpec, GENERATED),
  tries('the root of a schema', DEFINITIONS, withRoot, ROOTS),
  tries('the cost of a schema', DEFINITIONS, withSpec, COSTS),
  {
    name: 'rules of rare formats:',
    steps: [
      ...define(
        version(object(Object.fromEntries(Object.keys(FORMATS).map((format) => [format, { ...text, format }])))),
      ),
      ...Object.entries(FORMATS).flatMap(([format, values]) =>
        values.map((value) =>
          post(`${boats()}?dryRun=All`, boat('a', { [format]: value }), { name: `${format} ${value}`, only: ['spec'] }),
        ),
      ),
    ],
  },
];

export default cases;
