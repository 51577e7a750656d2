/** Tests the parsing and exact formatting of quantities, names, selectors and ages. */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { formatGoDuration, formatHumanDuration, formatObjectAge } from '#src/api/human-duration.ts';
import { resolvePercent } from '#src/api/int-or-string.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { deepCopy, deepEqual, withCondition, type ConditionLike } from '#src/api/object.ts';
import {
  dns1035LabelErrors,
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  generateObjectName,
  labelValueErrors,
  portNameErrors,
  qualifiedNameErrors,
} from '#src/api/names.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  addQuantity,
  compareQuantity,
  formatQuantity,
  parseQuantity,
  quantityMilliValue,
  quantityWholeValue,
} from '#src/api/quantity.ts';
import {
  formatLabelSelector,
  labelSelectorMatcher,
  parseFieldSelector,
  parseLabelSelector,
} from '#src/api/selectors.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';

const quantities: [string, string, number, number][] = [
  ['0', '0', 0, 0],
  ['100m', '100m', 1, 100],
  ['0.1', '100m', 1, 100],
  ['1.5', '1500m', 2, 1500],
  ['1000m', '1', 1, 1000],
  ['1.5Gi', '1536Mi', 1610612736, 1610612736000],
  ['1024Mi', '1Gi', 1073741824, 1073741824000],
  ['1000Ki', '1000Ki', 1024000, 1024000000],
  ['128974848', '128974848', 128974848, 128974848000],
  ['129e6', '129e6', 129000000, 129000000000],
  ['129M', '129M', 129000000, 129000000000],
  ['2000', '2k', 2000, 2000000],
  ['-500m', '-500m', -1, -500],
  ['.5', '500m', 1, 500],
  ['0.0000000001', '1n', 1, 1],
];
for (const [text, canonical, value, milli] of quantities) {
  test(`the quantity ${text} has the canonical form ${canonical}`, (t) => {
    const quantity = parseQuantity(text);
    t.is(formatQuantity(quantity), canonical);
    t.is(quantityWholeValue(quantity), value);
    t.is(quantityMilliValue(quantity), milli);
  });
}

test('parseQuantity rejects invalid text with QUANTITY_SYNTAX', (t) => {
  for (const text of ['', 'x', '1x', '1 Gi', '--1', '1.2.3', '1e', 'Ki', '1'.repeat(200)]) {
    t.true(
      isKontikiError(
        t.throws(() => parseQuantity(text)),
        'QUANTITY_SYNTAX',
      ),
      text,
    );
  }
});

test('quantities add and compare across formats, and the canonical text parses to the same value', async (t) => {
  t.is(formatQuantity(addQuantity(parseQuantity('1Gi'), parseQuantity('512Mi'))), '1536Mi');
  t.true(compareQuantity(parseQuantity('1Gi'), parseQuantity('1G')) > 0);
  await fc.assert(
    fc.property(fc.integer(), fc.constantFrom('', 'm', 'k', 'M', 'Ki', 'Mi', 'Gi', 'e3', 'n'), (number, suffix) => {
      const quantity = parseQuantity(`${number}${suffix}`);
      t.is(parseQuantity(formatQuantity(quantity)).nano, quantity.nano);
    }),
  );
});

const LABEL_TEXT =
  "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')";
const nameCases: [string, (value: string) => string[], string, string[]][] = [
  ['label', dns1123LabelErrors, 'web-1', []],
  ['label', dns1123LabelErrors, 'Web', [LABEL_TEXT]],
  ['label', dns1123LabelErrors, 'a.b', ['must not contain dots']],
  ['label', dns1123LabelErrors, 'a'.repeat(64), ['must be no more than 63 characters']],
  [
    'subdomain',
    dns1123SubdomainErrors,
    'A',
    [
      "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')",
    ],
  ],
  [
    'the plural of a definition',
    dns1035LabelErrors,
    '1a',
    [
      "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')",
    ],
  ],
  ['label key', qualifiedNameErrors, 'example.com/app', []],
  ['label key', qualifiedNameErrors, '/app', ['prefix part must be non-empty']],
  ['label value', labelValueErrors, '', []],
  ['port name', portNameErrors, 'http--1', ['must not contain consecutive hyphens']],
  ['port name', portNameErrors, '80', ['must contain at least one letter (a-z)']],
];
for (const [what, check, value, texts] of nameCases) {
  test(`${what} ${value.slice(0, 20)} is ${texts.length === 0 ? 'valid' : 'rejected with the expected message'}`, (t) =>
    t.deepEqual(check(value), texts));
}

test('isIpv4 and isIpv6 accept valid addresses and reject malformed ones', (t) => {
  for (const ip of ['10.0.0.1', '255.255.255.255', '0.0.0.0']) t.true(isIpv4(ip), ip);
  for (const ip of ['10.0.0', '256.0.0.1', '1.2.3.4.5', '01.2.3.4', '1.2.3.4.', '']) t.false(isIpv4(ip), ip);
  for (const ip of ['::', '::1', 'fd00::10.0.0.1', '1:2:3:4:5:6:7:8', '2001:db8::ffff']) t.true(isIpv6(ip), ip);
  for (const ip of ['1', ':::', '1::2::3', '1:2:3:4:5:6:7', 'g::', '1:2:3:4:5:6:7:8:9', '1.2.3.4'])
    t.false(isIpv6(ip), ip);
});

test('a generated name is its base and five characters of a vowel-free alphabet', (t) => {
  t.is(generateObjectName('web-', Uint8Array.of(0, 1, 26, 27, 255, 9)), 'web-bc9bq');
  t.is(generateObjectName('x'.repeat(100), new Uint8Array(5)).length, 63);
});

const ages: [number, string][] = [
  [0, '0s'],
  [119, '119s'],
  [120, '2m'],
  [330, '5m30s'],
  [600, '10m'],
  [179 * 60, '179m'],
  [180 * 60, '3h'],
  [7 * 3600 + 120, '7h2m'],
  [47 * 3600, '47h'],
  [48 * 3600, '2d'],
  [51 * 3600, '2d3h'],
  [9 * 86400, '9d'],
  [800 * 86400, '2y70d'],
  [9 * 365 * 86400, '9y'],
];
for (const [seconds, text] of ages)
  test(`formatHumanDuration formats an age of ${seconds} s as ${text}`, (t) =>
    t.is(formatHumanDuration(seconds * 1000), text));
test('ageOf returns <unknown> for a missing timestamp', (t) => t.is(formatObjectAge(undefined, 0), '<unknown>'));

const labelCases: [string, boolean][] = [
  ['', true],
  ['app=web', true],
  ['app==web,tier', true],
  ['app!=web', false],
  ['other!=x', true],
  ['!tier', false],
  ['app in (api, web)', true],
  ['app notin (web)', false],
  ['empty=', true],
  ['empty in ()', true],
  ['count>2', true],
  ['count<2', false],
];
for (const [selector, matches] of labelCases) {
  test(`the label selector "${selector}" ${matches ? 'matches' : 'does not match'} an object with the sample labels`, (t) => {
    t.is(parseLabelSelector(selector).matches({ app: 'web', tier: 'front', empty: '', count: '3' }), matches);
  });
}

for (const [ms, text] of [
  [0, '0s'],
  [250.4, '250ms'],
  [1500, '1.5s'],
  [80_000, '1m20s'],
  [300_000, '5m0s'],
  [3_600_000, '1h0m0s'],
] as const)
  test(`formatGoDuration formats ${ms} ms as ${text}`, (t) => t.is(formatGoDuration(ms), text));
for (const [selector, message] of [
  ['a b', "unable to parse requirement: found 'b', expected: in, notin, =, ==, !=, gt, lt"],
  ['a in x', "unable to parse requirement: found 'x', expected: '('"],
  ['a,', "unable to parse requirement: found '', expected: identifier after ','"],
  ['=x', "unable to parse requirement: found '=', expected: !, identifier, or 'end of string'"],
] as const) {
  test(`label selector "${selector}" is refused`, (t) => t.throws(() => parseLabelSelector(selector), { message }));
}

test('an absent LabelSelector matches nothing, an empty one matches everything, and matchExpressions are evaluated', (t) => {
  t.false(labelSelectorMatcher(undefined).matches({ a: '1' }));
  t.true(labelSelectorMatcher({}).matches({}));
  const selector = { matchLabels: { a: '1' }, matchExpressions: [{ key: 'b', operator: 'NotIn', values: ['y', 'x'] }] };
  t.true(labelSelectorMatcher(selector).matches({ a: '1' }));
  t.false(labelSelectorMatcher(selector).matches({ a: '1', b: 'x' }));
  t.is(formatLabelSelector(selector), 'a=1,b notin (x,y)');
});

test('field selectors match the supported fields of a kind and reject other fields', (t) => {
  const pods = findKindByResource({ group: '', version: 'v1', resource: 'pods' })!;
  const pod = {
    metadata: { name: 'a', namespace: 'b' },
    spec: { nodeName: 'n1', containers: [] },
    status: { phase: 'Running' },
  } satisfies Pod;
  t.true(parseFieldSelector(pods, 'spec.nodeName=n1,status.phase!=Failed').matches(pod));
  t.false(parseFieldSelector(pods, 'metadata.name!=a').matches(pod));
  t.true(parseFieldSelector(pods, 'spec.hostNetwork=false').matches(pod));
  t.is(parseFieldSelector(pods, 'metadata.name=a,metadata.namespace=b').exact('metadata.name'), 'a');
  t.throws(() => parseFieldSelector(pods, 'spec.color=red'), { message: 'field label not supported: spec.color' });
  t.throws(() => parseFieldSelector(pods, 'x'), { message: "invalid selector: 'x'; can't understand 'x'" });
});

test('resolvePercent rounds a percentage up or down as requested', (t) => {
  t.is(resolvePercent('25%', 10, 'up'), 3);
  t.is(resolvePercent('25%', 10, 'down'), 2);
  t.is(resolvePercent(4, 10, 'up'), 4);
  t.is(resolvePercent('x', 10, 'up'), undefined);
});

test('deepCopy returns an equal value, and deepEqual is symmetric and ignores prototypes', async (t) => {
  await fc.assert(
    fc.property(fc.jsonValue(), fc.jsonValue(), (a, b) => {
      t.true(deepEqual(deepCopy(a), a));
      t.is(deepEqual(a, b), deepEqual(b, a));
    }),
  );
  t.true(deepEqual({ a: undefined, b: [1] }, { __proto__: null, b: [1] }));
  t.false(deepEqual([1], { 0: 1 }));
  t.false(deepEqual({ a: 1 }, { b: 1 }));
});

test('a condition keeps its transition time until its status changes', (t) => {
  const first = withCondition<ConditionLike>(undefined, { type: 'Ready', status: 'True' }, 't1');
  t.deepEqual(first, [{ type: 'Ready', status: 'True', lastTransitionTime: 't1' }]);
  t.is(withCondition(first, { type: 'Ready', status: 'True' }, 't2'), first);
  const changed = withCondition(first, { type: 'Ready', status: 'False', reason: 'Gone' }, 't3');
  t.deepEqual(changed, [{ type: 'Ready', status: 'False', reason: 'Gone', lastTransitionTime: 't3' }]);
});
