/** Writes missing types and fields, and changed patch keys, into the type tables of src/api/facts. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fieldKey, PRIMITIVES, type TypeDifference } from './compare.ts';
import type { GoField } from './go-types.ts';

const FACTS = new URL('../../../src/api/facts/', import.meta.url);
const LINE_LENGTH_MAX = 120;
const SHAPES = { single: '', list: '[]', map: '{}', mapOfLists: '{}[]' };

/** The table of a type: `core-v1` for `io.k8s.api.core.v1.Pod`. */
const tableOf = (type: string): string => type.split('.').slice(-3, -1).join('-');
const nameOf = (type: string): string => type.split('.').at(-1) ?? '';

/** Applies the differences to the files, and returns the names of the files that are new. */
export function writeTypeTables(differences: readonly TypeDifference[]): string[] {
  const created: string[] = [];
  const ofTypes = differences.filter((one) => one.is !== 'kind' && one.is !== 'removed');
  for (const [table, own] of Map.groupBy(ofTypes, ({ type }) => tableOf(type))) {
    const file = new URL(`${table}.ts`, FACTS);
    if (!existsSync(file)) created.push(`${table}.ts`);
    const source = existsSync(file) ? readFileSync(file, 'utf8') : emptyTable(own[0]!.type);
    writeFileSync(file, updateTypeTable(source, own));
  }
  return created;
}

function emptyTable(type: string): string {
  const name = tableOf(type).replace('-v', 'V');
  const group = type.slice(0, type.lastIndexOf('.'));
  return `/** Types of ${group}. The notation is in facts.ts. */\nexport const ${name}TypeTable = \`\n\`;\n`;
}

/** Returns the source of a table's file with the differences applied. Other lines keep their text. */
export function updateTypeTable(source: string, differences: readonly TypeDifference[]): string {
  const [head, body = '', tail] = source.split('`');
  const lines = body.split(/\n(?! )/).filter((line) => line !== '');
  for (const difference of differences) {
    if (difference.is === 'type') {
      const { type, fields } = difference;
      lines.push(wrap([nameOf(type), ...fields.map((field) => notationOf(field, type))]));
    } else if (difference.is === 'field' || difference.is === 'changed') {
      const at = lines.findIndex((line) => line.split(/\s/, 1)[0] === nameOf(difference.type));
      lines[at] = wrap(withField(lines[at]!.split(/\s+/), difference));
    }
  }
  return `${head}\`\n${lines.join('\n')}\n\`${tail}`;
}

function withField(words: string[], difference: Extract<TypeDifference, { field: GoField }>): string[] {
  const keys = words.map((word) => word.replace(/^\+(?:[\w-]+\.)?(\w+)#.*/, '+$1').replace(/:.*/, ''));
  const { field, type } = difference;
  if (difference.is === 'field') {
    const at = difference.after === undefined ? 0 : keys.indexOf(fieldKey(difference.after), 1);
    return words.toSpliced(at + 1, 0, notationOf(field, type));
  }
  // Any other change would break stored objects or clients, and is left to a person.
  const at = keys.indexOf(fieldKey(field), 1);
  return words.with(at, words[at]!.replace(/(?:\^[\w,]+(?::\w+)?)?(?=[=|]|$)/, patchNotationOf(field)));
}

function notationOf(field: GoField, owner: string): string {
  const { name, number, shape, type, mergeKey } = field;
  const isLocal = !type.includes('.') || tableOf(type) === tableOf(owner);
  const typeName = isLocal ? nameOf(type) : `${tableOf(type)}.${nameOf(type)}`;
  if (name === '') return `+${typeName}#${number}`;
  const isStruct = shape === 'single' && !PRIMITIVES.has(type) && type !== 'bytes';
  const flags = [
    field.omitEmpty || field.omitZero ? '?' : field.pointer && '~',
    field.pointer && !type.includes('.') && '*',
    isStruct && !field.pointer && !field.omitZero && '&',
    // Go's tags do not have the semantics of lists. This guess is right for most of them.
    shape === 'list' && name !== 'items' && (mergeKey === undefined ? '@atomic' : `@map(${mergeKey})`),
  ];
  return `${name}:${SHAPES[shape]}${typeName}#${number}${flags.filter(Boolean).join('')}${patchNotationOf(field)}`;
}

const patchNotationOf = ({ patchStrategy, mergeKey }: GoField): string =>
  patchStrategy === undefined ? '' : `^${patchStrategy}${mergeKey === undefined ? '' : `:${mergeKey}`}`;

function wrap(words: readonly string[]): string {
  const lines = [words[0]!];
  for (const word of words.slice(1))
    if (lines.at(-1)!.length + 1 + word.length > LINE_LENGTH_MAX) lines.push(`  ${word}`);
    else lines[lines.length - 1] += ` ${word}`;
  return lines.join('\n');
}
