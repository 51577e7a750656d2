/**
 * The functions available to chart templates. Each either returns what Helm returns or throws;
 * test/dashboard/helm/functions.integration.test.ts compares them with Helm itself. Charts that need other functions, such as
 * certificate generation, must be installed with Helm.
 * Sources: helm.sh/helm/v4, pkg/engine/funcs.go; Masterminds/sprig 3.
 */
import type { TemplateFunction, TemplateFunctions } from '#src/base/go-template/go.ts';
import {
  GoStruct,
  isTemplateList,
  isTemplateMap,
  isTemplateTruthy,
  type TemplateValue,
} from '#src/base/go-template/values.ts';
import { goTimeFromSeconds } from '#src/base/go-template/times.ts';
import { readYamlDocuments, YamlParseError } from '#src/base/kubernetes-yaml.ts';
import {
  anyArg,
  binaryArg,
  boolArg,
  checkTemplateItemCount,
  compareGoStrings,
  throwTemplateError,
  failUnsupportedHelmFeature,
  GO_COLLECTION_TYPES,
  intArg,
  isNil,
  stringArg,
  typedTemplateFunction,
  variadicTemplateFunction,
} from './arguments.ts';
import { GO_TEMPLATE_BUILTINS } from './builtins.ts';
import { SPRIG_COLLECTION_FUNCTIONS } from './collections.ts';
import { SPRIG_NUMBER_FUNCTIONS } from './numbers.ts';
import { parseChartSemver, satisfiesSemverRange } from './semver.ts';
import { capitalizeWord, SPRIG_STRING_FUNCTIONS } from './texts.ts';
import { toYaml } from './to-yaml.ts';

/**
 * Converts parsed YAML or JSON to a template value. All numbers become floats, as in Go, unless `integers` is set: then
 * whole numbers become integers.
 */
export function toTemplateValue(value: unknown, integers = false): TemplateValue {
  if (value === null || value === undefined) return undefined;
  if (Array.isArray(value)) return value.map((one) => toTemplateValue(one, integers));
  if (typeof value === 'bigint') return Number(value);
  if (typeof value !== 'object')
    return integers && Number.isInteger(value) ? BigInt(value as number) : (value as TemplateValue);
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, toTemplateValue(one, integers)]));
}

/**
 * Encodes a value as Go's encoding/json does: keys are sorted, and `<`, `>` and `&` are escaped unless `isRaw` is set.
 */
function jsonOf(value: TemplateValue, how: { isRaw?: boolean; indent?: string }): string {
  if (isNil(value)) return 'null';
  if (value instanceof GoStruct) return failUnsupportedHelmFeature('this object in JSON');
  if (typeof value === 'string') {
    const escaped = how.isRaw ? /[\u2028\u2029]/g : /[<>&\u2028\u2029]/g;
    return JSON.stringify(stringArg(value)).replaceAll(
      escaped,
      (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
    );
  }
  if (typeof value !== 'object') return Object.is(value, -0) ? '-0' : String(value);
  const inner = how.indent === undefined ? how : { ...how, indent: `${how.indent}  ` };
  const items = isTemplateList(value)
    ? value.map((one) => jsonOf(one, inner))
    : Object.keys(value)
        .toSorted(compareGoStrings)
        .map((key) => `${jsonOf(key, how)}:${how.indent ? ' ' : ''}${jsonOf(value[key], inner)}`);
  const body =
    items.length === 0 ? '' : `${items.map((one) => (inner.indent ?? '') + one).join(',')}${how.indent ?? ''}`;
  return isTemplateList(value) ? `[${body}]` : `{${body}}`;
}

const LETTERS = 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ';
const DIGITS = '0123456789';

/** Builds the template functions that need randomness. `numbers` returns random integers below 2^32. */
export function createSprigRandomFunctions(numbers: (count: number) => Uint32Array): TemplateFunctions {
  const from = (letters: string): TemplateFunction =>
    typedTemplateFunction([intArg], (count) =>
      Array.from(numbers(checkTemplateItemCount(count)), (one) => letters[one % letters.length]).join(''),
    );
  return {
    randAlphaNum: from(LETTERS + DIGITS),
    randAlpha: from(LETTERS),
    randNumeric: from(DIGITS),
    uuidv4() {
      const hex = Array.from(numbers(4), (one) => one.toString(16).padStart(8, '0')).join('');
      // Sets the version and variant bits of the UUID (RFC 9562 §5.4).
      const variant = '89ab'[Number.parseInt(hex[16] ?? '0', 16) % 4];
      return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20)}`;
    },
  };
}

/** The Go type name of a value. Integers are unsupported, because Go's `int` and `int64` are one type here. */
function typeOf(value: TemplateValue): string {
  if (value === undefined) return '<nil>';
  if (typeof value === 'bigint' || value instanceof GoStruct)
    return failUnsupportedHelmFeature('the type of an integer or a struct');
  if (typeof value !== 'object')
    return { number: 'float64', boolean: 'bool', string: 'string' }[typeof value as 'number'];
  return GO_COLLECTION_TYPES.get(value)?.type ?? (isTemplateList(value) ? '[]interface {}' : 'map[string]interface {}');
}

const kindOf = (value: TemplateValue): string =>
  value === undefined ? 'invalid' : isTemplateList(value) ? 'slice' : isTemplateMap(value) ? 'map' : typeOf(value);

const comparing = (nameOf: (value: TemplateValue) => string): TemplateFunction =>
  typedTemplateFunction([stringArg, anyArg], (name, value) =>
    typeof value === 'bigint' && !name.startsWith('int') ? false : nameOf(value) === name,
  );

/**
 * For text that it cannot parse, Helm returns its parser's error message. This renderer does not reproduce that message
 * and throws instead.
 */
const reading = (read: (text: string) => unknown, wantsList: boolean): TemplateFunction =>
  typedTemplateFunction([stringArg], (text) => {
    try {
      const value = toTemplateValue(read(text));
      if (value === undefined && read === readYaml) return wantsList ? [] : {};
      if (wantsList ? isTemplateList(value) : isTemplateMap(value)) return value;
    } catch (error) {
      if (!(error instanceof SyntaxError || error instanceof YamlParseError)) throw error;
    }
    return failUnsupportedHelmFeature(`reading a text that is not a valid ${wantsList ? 'list' : 'map'}`);
  });
/** Go's parser rejects control characters, and tabs where indentation counts. */
const readYaml = (text: string): unknown =>
  /[^\P{Cc}\t\n\r]|\r(?!\n)|^[ -]*\t/mu.test(text)
    ? failUnsupportedHelmFeature('control characters in YAML')
    : readYamlDocuments(text)[0];

/** The supported parts of Go's time layouts. Other parts, such as the day of the year, are rejected. */
const LAYOUT =
  /^(?:January|Jan|Monday|Mon|MST|2006|Z07:00|Z0700|-0700|0[1-6]|15|PM|[ :/TZ]|[-.](?!0[07])|[12](?![\d]))*$/;

function dated(layout: string, time: TemplateValue): TemplateValue {
  const moment = typeof time === 'bigint' ? goTimeFromSeconds(Number(time)) : time;
  const format = moment instanceof GoStruct ? moment.fields['Format'] : undefined;
  return typeof format === 'function' && LAYOUT.test(layout) && !/\.0/.test(layout.replaceAll(/\.0[1-6]/g, ''))
    ? format(layout)
    : failUnsupportedHelmFeature('this date');
}

const OTHERS: TemplateFunctions = {
  default: variadicTemplateFunction(1, anyArg, ([otherwise, one]) => (isTemplateTruthy(one) ? one : otherwise)),
  empty: typedTemplateFunction([anyArg], (one) => !isTemplateTruthy(one)),
  coalesce: (_, ...values) => values.find(isTemplateTruthy),
  all: (_, ...values) => values.every(isTemplateTruthy),
  any: (_, ...values) => values.some(isTemplateTruthy),
  ternary: typedTemplateFunction([anyArg, anyArg, boolArg], (yes, no, isYes) => (isYes ? yes : no)),
  required: typedTemplateFunction([stringArg, anyArg], (why, one) =>
    one === undefined || one === '' ? throwTemplateError(why) : one,
  ),
  fail: typedTemplateFunction([stringArg], throwTemplateError),
  include: (around, ...given) => typedTemplateFunction([binaryArg, anyArg], around.run)(around, ...given),
  toYaml: typedTemplateFunction([anyArg], toYaml),
  toJson: typedTemplateFunction([anyArg], (one) => jsonOf(one, {})),
  toRawJson: typedTemplateFunction([anyArg], (one) => jsonOf(one, { isRaw: true })),
  toPrettyJson: typedTemplateFunction([anyArg], (one) => jsonOf(one, { indent: '\n' })),
  fromYaml: reading(readYaml, false),
  fromJson: reading(JSON.parse, false),
  fromYamlArray: reading(readYaml, true),
  fromJsonArray: reading(JSON.parse, true),
  kindOf: typedTemplateFunction([anyArg], kindOf),
  kindIs: comparing(kindOf),
  typeOf: typedTemplateFunction([anyArg], typeOf),
  typeIs: comparing(typeOf),
  typeIsLike: comparing(typeOf),
  semver: typedTemplateFunction([stringArg], (text) => {
    const { major, minor, patch, pre } = parseChartSemver(text);
    const [, metadata = ''] = text.split('+');
    return new GoStruct(
      {
        Major: BigInt(major),
        Minor: BigInt(minor),
        Patch: BigInt(patch),
        Prerelease: pre,
        Metadata: metadata,
        Original: text,
      },
      `${major}.${minor}.${patch}${pre && `-${pre}`}${metadata && `+${metadata}`}`,
    );
  }),
  semverCompare: typedTemplateFunction([stringArg, stringArg], satisfiesSemverRange),
  now: (around, ...given) => typedTemplateFunction([], () => goTimeFromSeconds(around.nowMs / 1000))(around, ...given),
  // Helm uses the time zone of its machine; here it is UTC.
  date: typedTemplateFunction([stringArg, anyArg], dated),
  dateInZone: typedTemplateFunction([stringArg, anyArg, stringArg], (layout, time, zone) =>
    zone === 'UTC' ? dated(layout, time) : failUnsupportedHelmFeature(`the time zone ${zone}`),
  ),
  htmlDate: typedTemplateFunction([anyArg], (time) => dated('2006-01-02', time)),
  unixEpoch: typedTemplateFunction([anyArg], (time) => {
    const seconds = time instanceof GoStruct ? time.fields['Unix'] : undefined;
    return typeof seconds === 'function' ? String(seconds() as bigint) : throwTemplateError('expected a time');
  }),
  // By default Helm does not resolve host names either.
  getHostByName: typedTemplateFunction([stringArg], (_host: string) => ''),
};

const ALL: TemplateFunctions = {
  ...GO_TEMPLATE_BUILTINS,
  ...SPRIG_STRING_FUNCTIONS,
  ...SPRIG_NUMBER_FUNCTIONS,
  ...SPRIG_COLLECTION_FUNCTIONS,
  ...OTHERS,
};

/**
 * The template functions that also have a `must…` variant. In Helm that variant fails where the plain function returns
 * nothing; here both fail.
 */
const STRICT =
  /^(regex(?!Quote)|(toJson|toRawJson|toPrettyJson|toYaml|fromJson|first|last|rest|initial|append|push|prepend|reverse|uniq|without|has|compact|slice|chunk|merge|mergeOverwrite|deepCopy)$)/;

export const HELM_TEMPLATE_FUNCTIONS: TemplateFunctions = {
  ...ALL,
  ...Object.fromEntries(
    Object.entries(ALL)
      .filter(([name]) => STRICT.test(name))
      .map(([name, call]) => [`must${capitalizeWord(name)}`, call]),
  ),
};
