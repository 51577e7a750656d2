/**
 * Snippet annotations that do nothing but set headers, which is what most charts use them for. Pure.
 * Read next: snippets.ts (all other snippets), nginx-variables.ts.
 */
import { type HttpHeaderField, isHopByHopField } from './head.ts';
import { applyHeaderChange } from './header-changes.ts';
import { expandNginxVariables, hasOnlyKnownNginxVariables, type NginxVariableSource } from './nginx-variables.ts';
import type { HeaderChange, HeaderEdit } from './route.ts';

/** Matches one token of nginx's configuration: a comment, `;`, a quoted string, or a word. */
const TOKEN = /\s*(?:#.*|(;)|"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|((?:\$\{\w+\}|[^\s;{}"'])+))/gy;
const NAME = /^[\w.][\w.-]*$/;
/** The statuses for which `add_header` applies without `always`. */
const SUCCESSES = new Set([200, 201, 204, 206, 301, 302, 303, 304, 307, 308]);

/** Returns what a snippet does to headers, or undefined if it does anything else or uses an unknown variable. */
export function parseHeaderSnippet(snippet: string): HeaderEdit[] | undefined {
  const text = snippet.trimEnd();
  const edits: HeaderEdit[] = [];
  let words: string[] = [];
  let end = 0;
  for (const { 0: token, 1: semicolon, 2: doubled, 3: single, 4: bare } of text.matchAll(TOKEN)) {
    end += token.length;
    const word = (doubled ?? single)?.replaceAll(/\\(["'\\])/g, '$1') ?? bare;
    if (word !== undefined) words.push(word);
    if (semicolon === undefined) continue;
    const more = editsOf(words);
    if (more === undefined) return undefined;
    // Recipes for WebSockets set Upgrade and Connection, which the proxy does itself.
    edits.push(...more.filter(({ name }) => /^host$/i.test(name) || !isHopByHopField(name.toLowerCase())));
    words = [];
  }
  const isValid = edits.every(({ name, value }) => NAME.test(name) && hasOnlyKnownNginxVariables(value));
  return isValid && end === text.length && words.length === 0 ? edits : undefined;
}

function editsOf([directive, ...words]: readonly string[]): HeaderEdit[] | undefined {
  const [name = '', value = '', flag] = words;
  const lines = (of: HeaderEdit['of']): HeaderEdit[] =>
    words.map((line) => {
      const [, field = '', rest = ''] = /^([^:]*):?\s*(.*)$/s.exec(line) ?? [];
      return { of, name: field, value: rest };
    });
  switch (directive) {
    case 'proxy_set_header':
      return words.length === 2 ? [{ of: 'request', name, value }] : undefined;
    case 'more_set_input_headers':
      return lines('request');
    case 'add_header':
      if (words.length === 2) return [{ of: 'success', name, value, isAdded: true }];
      return words.length === 3 && flag === 'always' ? [{ of: 'response', name, value, isAdded: true }] : undefined;
    case 'more_set_headers':
      return lines('response');
    case 'more_clear_headers':
    case 'proxy_hide_header':
      return words.map((one) => ({ of: 'response', name: one, value: '' }));
    case 'proxy_http_version':
      return name === '1.1' ? [] : undefined;
    default:
      return undefined;
  }
}

/** Returns the change that the edits make to one request. */
export const requestHeaderChangeOf = (edits: readonly HeaderEdit[], source: NginxVariableSource): HeaderChange =>
  changeOf(
    edits.filter(({ of }) => of === 'request'),
    source,
  );

export function applyResponseHeaderEdits(
  { status, fields }: { status: number; fields: readonly HttpHeaderField[] },
  edits: readonly HeaderEdit[],
  source: NginxVariableSource,
): readonly HttpHeaderField[] {
  const due = edits.filter(({ of }) => of === 'response' || (of === 'success' && SUCCESSES.has(status)));
  return applyHeaderChange(fields, changeOf(due, source));
}

function changeOf(edits: readonly HeaderEdit[], source: NginxVariableSource): HeaderChange {
  const expanded = edits.map((edit) => {
    // Variables yield bytes, and a change takes text.
    const bytes = expandNginxVariables(Buffer.from(edit.value).toString('latin1'), source);
    return { ...edit, value: Buffer.from(bytes, 'latin1').toString() };
  });
  const replacing = new Map(expanded.flatMap((edit) => (edit.isAdded ? [] : [[edit.name.toLowerCase(), edit]])));
  return {
    set: [...replacing.values()].filter(({ value }) => value !== ''),
    add: expanded.filter(({ isAdded, value }) => isAdded && value !== ''),
    remove: [...replacing.keys()],
  };
}
