/**
 * The functions that alert templates may use.
 * Sources: Prometheus 3, template/template.go; text/template of Go 1.25.
 */
import { timeOf } from '#src/base/go-template/times.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { durationMsOf } from '#src/telemetry/durations.ts';
import { GO, listOf, queryEscaped, replaced, type Call, type Found, type Functions } from '#src/base/go-template/go.ts';
import {
  floatText,
  isMap,
  numberOf,
  printed,
  Struct,
  TemplateProblem,
  type Value,
} from '#src/base/go-template/values.ts';

const LARGE = ['k', 'M', 'G', 'T', 'P', 'E', 'Z', 'Y'];
const SMALL = ['m', 'u', 'n', 'p', 'f', 'a', 'z', 'y'];

const digits = (value: number): string => floatText(value, 4);

function enlarged(value: number): string {
  let rest = value;
  let unit = '';
  for (const next of SMALL) {
    if (Math.abs(rest) >= 1) break;
    [rest, unit] = [rest * 1000, next];
  }
  return digits(rest) + unit;
}

function reduced(value: number, base: number, units: readonly string[]): string {
  let rest = value;
  let unit = '';
  for (const next of units) {
    if (Math.abs(rest) < base) break;
    [rest, unit] = [rest / base, next];
  }
  return digits(rest) + unit;
}

/** Formats a number with an SI prefix. Source: Prometheus 3, template/template.go. */
function humanize(value: number): string {
  if (value === 0 || !Number.isFinite(value)) return digits(value);
  return Math.abs(value) >= 1 ? reduced(value, 1000, LARGE) : enlarged(value);
}

const humanize1024 = (value: number): string =>
  Math.abs(value) <= 1 || !Number.isFinite(value)
    ? digits(value)
    : reduced(
        value,
        1024,
        LARGE.map((unit) => `${unit}i`),
      );

function humanizeDuration(value: number): string {
  if (!Number.isFinite(value)) return digits(value);
  if (value === 0) return '0s';
  if (Math.abs(value) < 1) return `${enlarged(value)}s`;
  const sign = value < 0 ? '-' : '';
  const seconds = Math.abs(value);
  const whole = Math.floor(seconds);
  const d = Math.floor(whole / 86_400);
  const h = Math.floor(whole / 3600) % 24;
  const m = Math.floor(whole / 60) % 60;
  const s = whole % 60;
  if (d > 0) return `${sign}${d}d ${h}h ${m}m ${s}s`;
  if (h > 0) return `${sign}${h}h ${m}m ${s}s`;
  return m > 0 ? `${sign}${m}m ${s}s` : `${sign}${digits(seconds)}s`;
}

const humanizePercentage = (value: number): string => `${digits(value * 100)}%`;

export const sampleOf = ({ labels, value }: Found): Struct =>
  new Struct({ Labels: labels, Value: value }, `{${printed(labels)} ${printed(value)}}`);

function fieldOf(sample: Value, name: 'Labels' | 'Value'): Value {
  const found = sample instanceof Struct ? sample.fields[name] : undefined;
  if (found === undefined) throw new TemplateProblem(`${printed(sample)} is no element of a query's result; use first`);
  return found as Value;
}

const labelOf = (name: Value, sample: Value): string => {
  const labels = fieldOf(sample, 'Labels');
  return isMap(labels) && Object.hasOwn(labels, printed(name)) ? printed(labels[printed(name)]) : '';
};

const human =
  (write: (value: number) => string): Call =>
  (_, value) =>
    write(numberOf(value));

const PROMETHEUS: Functions = {
  query: ({ query }, text) => query(printed(text)).map((one) => sampleOf(one)),
  first: (_, found) => {
    const [one] = listOf(found);
    if (one === undefined) throw new TemplateProblem('first() called on vector with no elements');
    return one;
  },
  value: (_, sample) => fieldOf(sample, 'Value'),
  label: (_, name, sample) => labelOf(name, sample),
  strvalue: (_, sample) => labelOf('__value__', sample),
  sortByLabel: (_, name, found) =>
    listOf(found).toSorted((a, b) => {
      const x = labelOf(name, a);
      const y = labelOf(name, b);
      return x < y ? -1 : x > y ? 1 : 0;
    }),
  args: (_, ...values) => Object.fromEntries(values.map((value, i) => [`arg${i}`, value])),
  tmpl: ({ run }, name, data) => run(printed(name), data),
  humanize: human(humanize),
  humanize1024: human(humanize1024),
  humanizeDuration: human(humanizeDuration),
  humanizePercentage: human(humanizePercentage),
  humanizeTimestamp: (_, value) => {
    const seconds = numberOf(value);
    return Number.isFinite(seconds) ? printed(timeOf(seconds)) : printed(seconds);
  },
  toTime: (_, value) => timeOf(numberOf(value)),
  now: ({ nowMs }) => nowMs / 1000,
  parseDuration: (_, text) => {
    const ms = durationMsOf(printed(text));
    if (ms === undefined) throw new TemplateProblem(`'${printed(text)}' is no duration, such as 1h30m`);
    return ms / 1000;
  },
  title: (_, text) => printed(text).replaceAll(/(^|[^\p{L}\p{N}_'])(\p{L})/gu, (found) => found.toUpperCase()),
  toUpper: (_, text) => printed(text).toUpperCase(),
  toLower: (_, text) => printed(text).toLowerCase(),
  stripPort: (_, text) => printed(text).replace(/^(?:\[([^[\]]*)\]|([^:[\]]*)):[^:[\]]*$/, '$1$2'),
  stripDomain: (_, text) => withoutDomain(printed(text)),
  match: (_, pattern, text) => compileRegexp(printed(pattern)).test(printed(text)),
  reReplaceAll: (_, pattern, replacement, text) => replaced(printed(pattern), printed(replacement), printed(text)),
  safeHtml: (_, text) => printed(text),
  externalURL: ({ externalUrl }) => externalUrl,
  pathPrefix: ({ externalUrl }) => (URL.parse(externalUrl)?.pathname ?? '').replace(/\/$/, ''),
  graphLink: (_, text) => linkTo(printed(text), 0),
  tableLink: (_, text) => linkTo(printed(text), 1),
};

export const FUNCTIONS: Functions = { ...PROMETHEUS, ...GO };

export const linkTo = (expression: string, tab: 0 | 1): string =>
  `/graph?g0.expr=${queryEscaped(expression)}&g0.tab=${tab}`;

/** Strips the domain from a host name, and keeps the port. An IP address is left unchanged. */
function withoutDomain(text: string): string {
  const [, host = text, port = ''] = /^([^:[\]]*)(:[^:]*)?$/.exec(text) ?? [];
  return host.includes(':') || host.startsWith('[') || /^\d+(\.\d+){3}$/.test(host)
    ? text
    : (host.split('.')[0] ?? '') + port;
}
