/** Label and field selectors: compiles a selector string or object into a matcher. */
import { ApiError } from './api-error.ts';
import type { ApiKind } from './kind.ts';
import { labelValueErrors, qualifiedNameErrors } from './names.ts';
import type { KubeObject } from './object.ts';
import type { LabelSelector } from './objects/reference.ts';

export interface LabelRequirement {
  key: string;
  operator: 'In' | 'NotIn' | 'Exists' | 'DoesNotExist' | 'Gt' | 'Lt';
  values: string[];
}

export interface LabelMatcher {
  readonly requirements: readonly LabelRequirement[];
  /** True for the empty selector, which matches everything. */
  readonly everything: boolean;
  matches(labels: Record<string, string> | undefined): boolean;
}

export interface FieldMatcher {
  readonly everything: boolean;
  readonly terms: readonly FieldSelectorTerm[];
  /** Returns the value that the selector requires at a path, so that `metadata.name=x` can be answered with one get. */
  exact(path: string): string | undefined;
  matches(object: KubeObject): boolean;
}

/**
 * The maximum length of a selector, as much as a URL can hold. Programs that look up many objects at once list
 * thousands of values.
 */
export const API_SELECTOR_LENGTH_MAX = 1024 * 1024;

function labelMatcher(requirements: LabelRequirement[]): LabelMatcher {
  const sought = requirements.map((requirement) => ({ ...requirement, values: new Set(requirement.values) }));
  return {
    requirements,
    everything: requirements.length === 0,
    matches: (labels) => sought.every((requirement) => meets(requirement, labels)),
  };
}

/** A requirement with its values in a Set, for constant-time lookup. */
type Sought = Omit<LabelRequirement, 'values'> & { values: ReadonlySet<string> };

const NOTHING: LabelMatcher = { requirements: [], everything: false, matches: () => false };

function meets({ key, operator, values }: Sought, labels: Record<string, string> | undefined): boolean {
  const value = labels !== undefined && Object.hasOwn(labels, key) ? labels[key] : undefined;
  switch (operator) {
    case 'In':
      return value !== undefined && values.has(value);
    case 'NotIn':
      return value === undefined || !values.has(value);
    case 'Exists':
      return value !== undefined;
    case 'DoesNotExist':
      return value === undefined;
    case 'Gt':
    case 'Lt': {
      if (value === undefined || !/^-?\d+$/.test(value)) return false;
      const [bound] = values;
      const difference = Number(value) - Number(bound);
      return operator === 'Gt' ? difference > 0 : difference < 0;
    }
  }
}

const TOKEN = /\s*(,|\(|\)|!=|==|=|!|<|>|[^\s,()!=<>]+)/y;

/** Parses a label selector such as `a=b,c in (d,e),!f`. @throws ApiError 400 with Kubernetes' message. */
export function parseLabelSelector(text: string | undefined): LabelMatcher {
  if (text === undefined || text.trim() === '') return labelMatcher([]);
  const parser = new LabelParser(text);
  return labelMatcher(parser.requirements());
}

class LabelParser {
  readonly #tokens: string[] = [];
  #at = 0;

  constructor(text: string) {
    if (text.length > API_SELECTOR_LENGTH_MAX) throw unable(`a selector of ${text.length} characters is too long`);
    TOKEN.lastIndex = 0;
    const whole = text.trimEnd();
    while (TOKEN.lastIndex < whole.length) {
      const token = TOKEN.exec(whole)?.[1];
      if (token === undefined) throw unable(`couldn't parse the selector string "${text}"`);
      this.#tokens.push(token);
    }
  }

  requirements(): LabelRequirement[] {
    const list: LabelRequirement[] = [];
    for (;;) {
      list.push(this.#requirement());
      const token = this.#next();
      if (token === undefined) return list;
      if (token !== ',') throw unable(`found '${token}', expected: ',' or 'end of string'`);
      if (this.#tokens[this.#at] === undefined) throw unable("found '', expected: identifier after ','");
    }
  }

  #next(): string | undefined {
    return this.#tokens[this.#at++];
  }

  #requirement(): LabelRequirement {
    let negated = false;
    let key = this.#next();
    if (key === '!') {
      negated = true;
      key = this.#next();
    }
    if (key === undefined || /^[,()!=<>]/.test(key))
      throw unable(`found '${key ?? ''}', expected: !, identifier, or 'end of string'`);
    checkKey(key);
    const after = this.#tokens[this.#at];
    if (negated || after === undefined || after === ',') {
      return { key, operator: negated ? 'DoesNotExist' : 'Exists', values: [] };
    }
    this.#at++;
    switch (after) {
      case '=':
      case '==':
        return checkValues({ key, operator: 'In', values: [this.#value()] });
      case '!=':
        return checkValues({ key, operator: 'NotIn', values: [this.#value()] });
      case 'in':
        return checkValues({ key, operator: 'In', values: this.#values() });
      case 'notin':
        return checkValues({ key, operator: 'NotIn', values: this.#values() });
      case '<':
      case '>': {
        const value = this.#value();
        if (!/^-?\d+$/.test(value))
          throw unable(
            `values[0][${key}]: Invalid value: "${value}": for 'Gt', 'Lt' operators, the value must be an integer`,
          );
        return { key, operator: after === '>' ? 'Gt' : 'Lt', values: [value] };
      }
      default:
        throw unable(`found '${after}', expected: in, notin, =, ==, !=, gt, lt`);
    }
  }

  /** The value after `=`; a missing one is the empty value. */
  #value(): string {
    const token = this.#tokens[this.#at];
    if (token === undefined || token === ',') return '';
    if (/^[()!=<>]/.test(token)) throw unable(`found '${token}', expected: identifier`);
    this.#at++;
    return token;
  }

  #values(): string[] {
    const open = this.#next();
    if (open !== '(') throw unable(`found '${open ?? ''}', expected: '('`);
    const values: string[] = [];
    for (;;) {
      const token = this.#next();
      if (token === ')') return values.length === 0 ? [''] : values;
      if (token === ',') values.push('');
      else if (token === undefined || /^[(!=<>]/.test(token))
        throw unable(`found '${token ?? ''}', expected: ',', ')' or identifier`);
      else {
        values.push(token);
        const separator = this.#next();
        if (separator === ')') return values;
        if (separator !== ',') throw unable(`found '${separator ?? ''}', expected: ',' or ')'`);
        if (this.#tokens[this.#at] === ')') values.push('');
      }
    }
  }
}

function checkKey(key: string): void {
  const problems = qualifiedNameErrors(key);
  if (problems.length > 0) throw unable(`key: Invalid value: "${key}": ${problems.join('; ')}`);
}

function checkValues(requirement: LabelRequirement): LabelRequirement {
  requirement.values.forEach((value, index) => {
    const problems = labelValueErrors(value);
    if (problems.length > 0) {
      throw unable(`values[${index}][${requirement.key}]: Invalid value: "${value}": ${problems.join('; ')}`);
    }
  });
  return requirement;
}

function unable(problem: string): ApiError {
  return new ApiError(400, 'BadRequest', `unable to parse requirement: ${problem}`);
}

/**
 * Makes a matcher from a LabelSelector; undefined matches nothing, and `{}` everything. @throws ApiError 400 for an unknown
 * operator.
 */
export function labelSelectorMatcher(selector: LabelSelector | undefined): LabelMatcher {
  if (selector === undefined) return NOTHING;
  const requirements: LabelRequirement[] = Object.entries(selector.matchLabels ?? {}).map(([key, value]) => ({
    key,
    operator: 'In',
    values: [value],
  }));
  for (const { key, operator, values } of selector.matchExpressions ?? []) {
    if (operator !== 'In' && operator !== 'NotIn' && operator !== 'Exists' && operator !== 'DoesNotExist') {
      throw new ApiError(400, 'BadRequest', `"${operator}" is not a valid label selector operator`);
    }
    requirements.push({ key, operator, values: values ?? [] });
  }
  return labelMatcher(requirements);
}

/**
 * Makes a matcher from a plain map (`spec.selector` of a Service). An empty map matches everything; a caller may decide
 * otherwise.
 */
export function labelMapMatcher(labels: Record<string, string>): LabelMatcher {
  return labelSelectorMatcher({ matchLabels: labels });
}

/** A LabelSelector as text (`a=b,c in (d,e)`), as in Scale.status.selector; empty when it selects all, or is absent. */
export function formatLabelSelector(selector: LabelSelector | undefined): string {
  if (selector === undefined) return '';
  const parts = Object.entries(selector.matchLabels ?? {}).map(([key, value]) => [key, `${key}=${value}`] as const);
  const expressions = (selector.matchExpressions ?? []).map(({ key, operator, values }) => {
    const list = `(${[...(values ?? [])].sort().join(',')})`;
    if (operator === 'In') return [key, `${key} in ${list}`] as const;
    if (operator === 'NotIn') return [key, `${key} notin ${list}`] as const;
    return [key, operator === 'Exists' ? key : `!${key}`] as const;
  });
  const all = [...parts, ...expressions].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  return all.map(([, text]) => text).join(',');
}

/** Formats labels as `a=b,c=d`; empty if there are none. */
export function formatLabels(labels: Record<string, string> | undefined): string {
  return formatLabelSelector({ matchLabels: labels ?? {} });
}

export interface FieldSelectorTerm {
  path: string;
  equal: boolean;
  value: string;
}

/** Parses `status.phase=Running,spec.nodeName!=n1`. @throws ApiError 400 for paths that the kind does not offer. */
export function parseFieldSelector(kind: ApiKind, text: string | undefined): FieldMatcher {
  const terms = splitTerms(text ?? '').map((term) => parseFieldTerm(kind, term, text ?? ''));
  return {
    everything: terms.length === 0,
    terms,
    exact: (path) => terms.find((term) => term.equal && term.path === path)?.value,
    matches: (object) => terms.every((term) => (selectorFieldValue(object, term.path) === term.value) === term.equal),
  };
}

/** Returns true if the text has the syntax of a field selector, for any kind. */
export function isFieldSelector(text: string): boolean {
  return splitTerms(text).every((term) => FIELD_TERM.test(term));
}

const FIELD_TERM = /^((?:\\.|[^=!\\])*)(==|!=|=)(.*)$/s;

/** Splits a selector at commas. A backslash escapes the next character. */
function splitTerms(text: string): string[] {
  if (text.length > API_SELECTOR_LENGTH_MAX)
    throw new ApiError(400, 'BadRequest', `a field selector of ${text.length} characters is too long`);
  return [...text.matchAll(/(?:\\.|[^,\\])+/gs)].map((match) => match[0]).filter((term) => term !== '');
}

function parseFieldTerm(kind: ApiKind, term: string, text: string): FieldSelectorTerm {
  const match = FIELD_TERM.exec(term);
  if (match === null) {
    throw new ApiError(400, 'BadRequest', `invalid selector: '${text}'; can't understand '${term}'`);
  }
  const [, path = '', operator, raw = ''] = match;
  const known =
    kind.selectableFields.includes(path) ||
    path === 'metadata.name' ||
    (path === 'metadata.namespace' && kind.namespaced);
  if (!known) throw new ApiError(400, 'BadRequest', `field label not supported: ${path}`);
  return { path, equal: operator !== '!=', value: raw.replaceAll(/\\(.)/gs, '$1') };
}

/**
 * Returns the JSON paths that `selectorFieldValue` reads for a field selector path, each as a list of member names. An
 * object reduced to these paths yields the same value.
 */
export function selectorFieldPaths(path: string): string[][] {
  if (path === 'source') return [['source', 'component'], ['reportingComponent']];
  if (path === 'spec.host') return [['spec', 'nodeName']];
  return [(path === 'status.successful' ? 'status.succeeded' : path).split('.')];
}

/** The result of `selectorFieldValue` for an absent member. */
export function absentSelectorFieldValue(path: string): string {
  return ZERO_TEXTS[path] ?? '';
}

/**
 * Returns the string that a field selector compares. An absent member yields '', or the text of its zero value if it
 * has one.
 */
export function selectorFieldValue(object: KubeObject, path: string): string {
  // For an Event, `source` is the source's component, or the reporting controller in newer Events.
  if (path === 'source') {
    const { source, reportingComponent } = object as { source?: { component?: string }; reportingComponent?: string };
    return source?.component || reportingComponent || '';
  }
  if (path === 'status.podIPs') {
    const status = (object as { status?: { podIPs?: { ip?: string }[] } }).status;
    return (status?.podIPs ?? []).map(({ ip }) => ip ?? '').join(',');
  }
  let value: unknown = object;
  // Resolve aliases first: a Job's `status.successful` is stored as `status.succeeded`.
  for (const step of selectorFieldPaths(path)[0] ?? []) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, step)) {
      value = undefined;
      break;
    }
    value = (value as Record<string, unknown>)[step];
  }
  if (value === undefined || value === null) return absentSelectorFieldValue(path);
  return typeof value === 'object' ? JSON.stringify(value) : String(value as string | number | boolean);
}

const ZERO_TEXTS: Record<string, string> = {
  'spec.unschedulable': 'false',
  'spec.hostNetwork': 'false',
  'status.replicas': '0',
  'status.successful': '0',
};

/**
 * Like `labelSelectorMatcher`, but an invalid selector matches nothing. It is for code that iterates over stored
 * objects: earlier releases did not validate all selectors, and one such object must not block the others.
 */
export function lenientSelectorMatcher(selector: LabelSelector | undefined): LabelMatcher {
  try {
    return labelSelectorMatcher(selector);
  } catch (error) {
    if (error instanceof ApiError) return labelSelectorMatcher(undefined);
    throw error;
  }
}
