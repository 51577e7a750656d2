/** Executes parsed templates. Source: text/template of Go 1.25. */
import type { GoTemplateContext } from './go.ts';
import type { GoTemplateNode, ParsedGoTemplate, GoTemplateOperand, GoTemplatePipeline } from './parse.ts';
import {
  formatTemplateValue,
  GoStruct,
  GoTemplateError,
  isTemplateList,
  isTemplateMap,
  isTemplateTruthy,
  type TemplateValue,
  templateValueToNumber,
  unwrapGoCollection,
} from './values.ts';

/** The length at which the output of an alert rule's template is truncated. */
export const TEMPLATE_OUTPUT_CHARACTERS_MAX = 16_384;

export interface GoTemplateRunOptions {
  charactersMax: number;
  /** The maximum depth of templates that call each other. */
  depthMax: number;
  /** The maximum number of actions executed for one template, since nested ranges could take too long. */
  stepsMax: number;
  /** Returns the value for a key that a map lacks. */
  lacking: (map: object) => TemplateValue;
  /** The text printed for an action that has no value. */
  nothing: string;
  /** If true, reaching a limit is an error, and so is passing arguments to a field that is not a method. */
  isStrict?: boolean;
}

const OF_ALERTS: GoTemplateRunOptions = {
  charactersMax: TEMPLATE_OUTPUT_CHARACTERS_MAX,
  depthMax: 50,
  stepsMax: 10_000,
  lacking: () => '',
  nothing: '<no value>',
};

type Run = Omit<GoTemplateContext, 'run'>;
interface Variable {
  name: string;
  value: TemplateValue;
}

interface Scope {
  dot: TemplateValue;
  /** The variables in scope, innermost last. A block removes the variables that it declared when it ends. */
  variables: Variable[];
}

/** Executes a template. @throws `GoTemplateError` for an evaluation error, and whatever `query` throws. */
export function executeGoTemplate(
  parsed: ParsedGoTemplate,
  around: Run,
  data: TemplateValue,
  variables: Readonly<Record<string, TemplateValue>>,
  manner = OF_ALERTS,
): string {
  const all = Object.entries({ ...variables, $: data }).map(([name, value]) => ({ name, value }));
  const runner = new Runner(parsed, around, manner);
  return runner.text(parsed.nodes, { dot: data, variables: all }).slice(0, manner.charactersMax);
}

class Runner {
  readonly #parsed: ParsedGoTemplate;
  readonly #around: GoTemplateContext;
  readonly #manner: GoTemplateRunOptions;
  #depth = 0;
  #steps = 0;
  /** A pending `break` or `continue` of the enclosing range. */
  #jump: 'break' | 'continue' | undefined;

  constructor(parsed: ParsedGoTemplate, around: Run, manner: GoTemplateRunOptions) {
    this.#parsed = parsed;
    this.#manner = manner;
    this.#around = { ...around, run: (name, data) => this.#named(name, data) };
  }

  text(nodes: readonly GoTemplateNode[], scope: Scope): string {
    let text = '';
    const before = scope.variables.length;
    for (const node of nodes) {
      this.#step();
      text += this.#node(node, scope);
      if (this.#isFull(text) || this.#jump !== undefined) break;
    }
    scope.variables.length = before;
    return text;
  }

  #isFull({ length }: string): boolean {
    const { charactersMax, isStrict } = this.#manner;
    if (isStrict && length > charactersMax)
      throw new GoTemplateError(`the result has more than ${charactersMax} characters`);
    return length > charactersMax;
  }

  #step(): void {
    this.#steps += 1;
    const { stepsMax } = this.#manner;
    if (this.#steps > stepsMax) throw new GoTemplateError(`it takes more than ${stepsMax} steps`);
  }

  #node(node: GoTemplateNode, scope: Scope): string {
    switch (node.type) {
      case 'text':
        return node.text;
      case 'value': {
        const value = this.#value(node.value, scope);
        return node.value.sets.length > 0
          ? ''
          : value === undefined
            ? this.#manner.nothing
            : formatTemplateValue(value);
      }
      case 'template':
        return this.#named(node.name, node.value && this.#value(node.value, scope));
      case 'branch':
        return this.#branch(node, scope);
      default:
        this.#jump = node.type;
        return '';
    }
  }

  #named(name: string, data: TemplateValue): string {
    const nodes = this.#parsed.defined.get(name);
    if (nodes === undefined) throw new GoTemplateError(`there is no template '${name}'; define it in the same text`);
    this.#depth += 1;
    const { depthMax } = this.#manner;
    if (this.#depth > depthMax) throw new GoTemplateError(`more than ${depthMax} templates inside each other`);
    const text = this.text(nodes, { dot: data, variables: [{ name: '$', value: data }] });
    this.#depth -= 1;
    return text;
  }

  #branch({ kind, value, then, otherwise }: Extract<GoTemplateNode, { type: 'branch' }>, scope: Scope): string {
    const before = scope.variables.length;
    const found = this.#value(kind === 'range' ? { ...value, sets: [] } : value, scope);
    let text = '';
    if (kind === 'range') text = this.#range(value.sets, found, { then, otherwise, scope });
    else if (!isTemplateTruthy(found)) text = this.text(otherwise, scope);
    else text = this.text(then, kind === 'with' ? { ...scope, dot: found } : scope);
    scope.variables.length = before;
    return text;
  }

  #range(
    names: readonly string[],
    over: TemplateValue,
    { then, otherwise, scope }: { then: readonly GoTemplateNode[]; otherwise: readonly GoTemplateNode[]; scope: Scope },
  ): string {
    const items = itemsOf(over, this.#manner.stepsMax + 1);
    if (items.length === 0) return this.text(otherwise, scope);
    let text = '';
    for (const [key, dot] of items) {
      this.#step();
      const values = names.length === 1 ? [dot] : [key, dot];
      const own = names.map((name, i) => ({ name, value: values[i] }));
      text += this.text(then, { dot, variables: [...scope.variables, ...own] });
      const jump = this.#jump;
      this.#jump = undefined;
      if (jump === 'break' || this.#isFull(text)) break;
    }
    return text;
  }

  #value({ sets, declares, commands }: GoTemplatePipeline, scope: Scope): TemplateValue {
    let last: { value: TemplateValue } | undefined;
    for (const command of commands) last = { value: this.#command(command, scope, last) };
    const value = last?.value;
    for (const name of sets) {
      const known = declares ? undefined : scope.variables.findLast((one) => one.name === name);
      if (known === undefined) scope.variables.push({ name, value });
      else known.value = value;
    }
    return value;
  }

  #command(
    [first, ...rest]: readonly GoTemplateOperand[],
    scope: Scope,
    before: { value: TemplateValue } | undefined,
  ): TemplateValue {
    if (first === undefined) return undefined;
    const given = (): TemplateValue[] => [
      ...rest.map((one) => this.#operand(one, scope)),
      ...(before ? [before.value] : []),
    ];
    if (first.type !== 'call') return this.#operand(first, scope, given);
    if (first.name === 'and' || first.name === 'or') {
      // Evaluation stops at the first argument that decides the result.
      let value: TemplateValue;
      for (const one of [
        ...rest.map((own) => () => this.#operand(own, scope)),
        ...(before ? [() => before.value] : []),
      ]) {
        value = one();
        if (isTemplateTruthy(value) === (first.name === 'or')) break;
      }
      return value;
    }
    const call = this.#parsed.functions[first.name];
    const values = given();
    try {
      return call?.(this.#around, ...values);
    } catch (error) {
      if (error instanceof GoTemplateError) throw new GoTemplateError(`${first.name}: ${error.message}`);
      throw error;
    }
  }

  #operand(operand: GoTemplateOperand, scope: Scope, given: () => TemplateValue[] = () => []): TemplateValue {
    let value: TemplateValue;
    if (operand.type === 'constant') value = operand.value;
    else if (operand.type === 'dot') value = scope.dot;
    else if (operand.type === 'variable') value = scope.variables.findLast(({ name }) => name === operand.name)?.value;
    else if (operand.type === 'pipeline') value = this.#value(operand.pipeline, { ...scope });
    else value = this.#command([operand], scope, undefined);
    // `(.Values.none).x` has no value, whereas `.Values.none.x` is an error.
    if (value === undefined) return undefined;
    for (const [i, field] of operand.fields.entries())
      value = this.#field(value, field, i === operand.fields.length - 1 ? given : () => []);
    return value;
  }

  #field(value: TemplateValue, name: string, given: () => TemplateValue[]): TemplateValue {
    const isMethod = value instanceof GoStruct && typeof value.fields[name] === 'function';
    if (this.#manner.isStrict && !isMethod && given().length > 0)
      throw new GoTemplateError(`${name} is not a method but has arguments`);
    if (isTemplateMap(value)) return Object.hasOwn(value, name) ? value[name] : this.#manner.lacking(value);
    if (value instanceof GoStruct && Object.hasOwn(value.fields, name)) {
      const found = value.fields[name];
      return typeof found === 'function' ? found(...given()) : found;
    }
    if (value instanceof GoStruct && isTemplateMap(value.content)) return this.#field(value.content, name, given);
    const whole =
      value instanceof GoStruct
        ? `the data; known: ${Object.keys(value.fields).join(', ')}`
        : `'${formatTemplateValue(value)}'`;
    throw new GoTemplateError(`can't evaluate field ${name} of ${whole}`);
  }
}

function itemsOf(value: TemplateValue, most: number): [TemplateValue, TemplateValue][] {
  const over = unwrapGoCollection(value);
  if (isTemplateList(over)) return over.map((value, i) => [BigInt(i), value]);
  // As in Go, a map is iterated in key order.
  if (isTemplateMap(over))
    return Object.keys(over)
      .toSorted()
      .map((key) => [key, over[key]]);
  if (over === undefined) return [];
  if (typeof over !== 'bigint') throw new GoTemplateError(`range can't iterate over ${formatTemplateValue(over)}`);
  return Array.from({ length: Math.min(templateValueToNumber(over), most) }, (_, i) => [BigInt(i), BigInt(i)]);
}
