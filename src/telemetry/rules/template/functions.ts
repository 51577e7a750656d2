/**
 * The functions that alert templates may use.
 * Sources: Prometheus 3, template/template.go; text/template of Go 1.25.
 */
import { goTimeFromSeconds } from '#src/base/go-template/times.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { parsePrometheusDuration } from '#src/telemetry/durations.ts';
import {
  GO_STANDARD_FUNCTIONS,
  requireTemplateList,
  goQueryEscape,
  goRegexpReplaceAll,
  type TemplateFunction,
  type GoTemplateQuerySample,
  type TemplateFunctions,
} from '#src/base/go-template/go.ts';
import {
  formatGoFloat,
  formatTemplateValue,
  GoStruct,
  GoTemplateError,
  isTemplateMap,
  type TemplateValue,
  templateValueToNumber,
} from '#src/base/go-template/values.ts';

const LARGE = ['k', 'M', 'G', 'T', 'P', 'E', 'Z', 'Y'];
const SMALL = ['m', 'u', 'n', 'p', 'f', 'a', 'z', 'y'];

const digits = (value: number): string => formatGoFloat(value, 4);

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

export const toTemplateSample = ({ labels, value }: GoTemplateQuerySample): GoStruct =>
  new GoStruct({ Labels: labels, Value: value }, `{${formatTemplateValue(labels)} ${formatTemplateValue(value)}}`);

function fieldOf(sample: TemplateValue, name: 'Labels' | 'Value'): TemplateValue {
  const found = sample instanceof GoStruct ? sample.fields[name] : undefined;
  if (found === undefined)
    throw new GoTemplateError(`${formatTemplateValue(sample)} is no element of a query's result; use first`);
  return found as TemplateValue;
}

const labelOf = (name: TemplateValue, sample: TemplateValue): string => {
  const labels = fieldOf(sample, 'Labels');
  return isTemplateMap(labels) && Object.hasOwn(labels, formatTemplateValue(name))
    ? formatTemplateValue(labels[formatTemplateValue(name)])
    : '';
};

const human =
  (write: (value: number) => string): TemplateFunction =>
  (_, value) =>
    write(templateValueToNumber(value));

const PROMETHEUS: TemplateFunctions = {
  query: ({ query }, text) => query(formatTemplateValue(text)).map((one) => toTemplateSample(one)),
  first: (_, found) => {
    const [one] = requireTemplateList(found);
    if (one === undefined) throw new GoTemplateError('first() called on vector with no elements');
    return one;
  },
  value: (_, sample) => fieldOf(sample, 'Value'),
  label: (_, name, sample) => labelOf(name, sample),
  strvalue: (_, sample) => labelOf('__value__', sample),
  sortByLabel: (_, name, found) =>
    requireTemplateList(found).toSorted((a, b) => {
      const x = labelOf(name, a);
      const y = labelOf(name, b);
      return x < y ? -1 : x > y ? 1 : 0;
    }),
  args: (_, ...values) => Object.fromEntries(values.map((value, i) => [`arg${i}`, value])),
  tmpl: ({ run }, name, data) => run(formatTemplateValue(name), data),
  humanize: human(humanize),
  humanize1024: human(humanize1024),
  humanizeDuration: human(humanizeDuration),
  humanizePercentage: human(humanizePercentage),
  humanizeTimestamp: (_, value) => {
    const seconds = templateValueToNumber(value);
    return Number.isFinite(seconds) ? formatTemplateValue(goTimeFromSeconds(seconds)) : formatTemplateValue(seconds);
  },
  toTime: (_, value) => goTimeFromSeconds(templateValueToNumber(value)),
  now: ({ nowMs }) => nowMs / 1000,
  parseDuration: (_, text) => {
    const ms = parsePrometheusDuration(formatTemplateValue(text));
    if (ms === undefined) throw new GoTemplateError(`'${formatTemplateValue(text)}' is no duration, such as 1h30m`);
    return ms / 1000;
  },
  title: (_, text) =>
    formatTemplateValue(text).replaceAll(/(^|[^\p{L}\p{N}_'])(\p{L})/gu, (found) => found.toUpperCase()),
  toUpper: (_, text) => formatTemplateValue(text).toUpperCase(),
  toLower: (_, text) => formatTemplateValue(text).toLowerCase(),
  stripPort: (_, text) => formatTemplateValue(text).replace(/^(?:\[([^[\]]*)\]|([^:[\]]*)):[^:[\]]*$/, '$1$2'),
  stripDomain: (_, text) => withoutDomain(formatTemplateValue(text)),
  match: (_, pattern, text) => compileRegexp(formatTemplateValue(pattern)).test(formatTemplateValue(text)),
  reReplaceAll: (_, pattern, replacement, text) =>
    goRegexpReplaceAll(formatTemplateValue(pattern), formatTemplateValue(replacement), formatTemplateValue(text)),
  safeHtml: (_, text) => formatTemplateValue(text),
  externalURL: ({ externalUrl }) => externalUrl,
  pathPrefix: ({ externalUrl }) => (URL.parse(externalUrl)?.pathname ?? '').replace(/\/$/, ''),
  graphLink: (_, text) => prometheusGraphLink(formatTemplateValue(text), 0),
  tableLink: (_, text) => prometheusGraphLink(formatTemplateValue(text), 1),
};

export const ALERT_TEMPLATE_FUNCTIONS: TemplateFunctions = { ...PROMETHEUS, ...GO_STANDARD_FUNCTIONS };

export const prometheusGraphLink = (expression: string, tab: 0 | 1): string =>
  `/graph?g0.expr=${goQueryEscape(expression)}&g0.tab=${tab}`;

/** Strips the domain from a host name, and keeps the port. An IP address is left unchanged. */
function withoutDomain(text: string): string {
  const [, host = text, port = ''] = /^([^:[\]]*)(:[^:]*)?$/.exec(text) ?? [];
  return host.includes(':') || host.startsWith('[') || /^\d+(\.\d+){3}$/.test(host)
    ? text
    : (host.split('.')[0] ?? '') + port;
}
