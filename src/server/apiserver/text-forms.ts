/** Formats responses as indented JSON or as YAML, for clients that ask for a human-readable form. */
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { prefersProtobuf, prefersYaml, PROTOBUF_MEDIA_TYPE } from './negotiate.ts';
import { booleanQueryParam } from './query.ts';

/**
 * The maximum size of a response that is reformatted. Formatting decodes and re-encodes it, which blocks the event
 * loop.
 */
const REFORMED_BYTES_MAX = 512 * 1024;
/** Clients whose output is read by humans, as in Kubernetes. */
const INTERACTIVE_AGENTS = ['curl', 'Wget', 'Mozilla/5.0'];

/** Converts a JSON response to the requested form: indented (`?pretty=true`, browsers, curl), YAML or protobuf. */
export function convertResponseForClient(
  asked: { request: HttpRequest; query: URLSearchParams },
  contentType: string,
  body: Uint8Array,
): { contentType: string; body: Uint8Array } {
  if (contentType !== 'application/json' || body.length > REFORMED_BYTES_MAX) return { contentType, body };
  const { request, query } = asked;
  const yaml = prefersYaml(request.headers['accept']);
  const agent = request.headers['user-agent'] ?? '';
  const pretty = booleanQueryParam(query, 'pretty') ?? INTERACTIVE_AGENTS.some((one) => agent.startsWith(one));
  const protobuf = prefersProtobuf(request.headers['accept']);
  if (!yaml && !pretty && !protobuf) return { contentType, body };
  const value = parseExactJson(body);
  if (protobuf) {
    const encoded = encodeProtobufObject(value as Record<string, unknown>);
    return encoded === undefined ? { contentType, body } : { contentType: PROTOBUF_MEDIA_TYPE, body: encoded };
  }
  if (yaml) return { contentType: 'application/yaml', body: utf8(jsonValueToYaml(value)) };
  return { contentType, body: utf8(`${JSON.stringify(value, undefined, 2)}\n`) };
}

/** Matches strings that need no quotes: words separated by single spaces, with colons only inside a word. */
const PLAIN = /^[A-Za-z_/](?:[\w./-]|:(?=[\w/]))*(?: [\w./(),-](?:[\w./(),-]|:(?=[\w/]))*)*$/;
/** Matches strings that YAML 1.1 or 1.2 reads as another type, or that some parsers take for a number. */
const TAKEN = /^(?:true|false|null|yes|no|on|off|y|n|e\d+)$/i;
/** The maximum length of an unquoted string. Some parsers would fold longer ones, and they cost more to check. */
const PLAIN_CHARACTERS_MAX = 512;
/** Matches text that a YAML literal block preserves exactly. */
const LITERAL = /^[\x21-\x7e][\x20-\x7e]*(?:\n+ *[\x21-\x7e][\x20-\x7e]*)*\n*$/;

/**
 * Writes JSON values as YAML in one pass: in block style, with unquoted strings where no parser could misread them, and
 * all other strings in JSON quotes. A general-purpose library is much slower and would block the event loop.
 */
export function jsonValueToYaml(value: unknown): string {
  const out: string[] = [];
  if (isFilled(value)) block(value, '', out, true);
  else out.push(scalar(value, ''), '\n');
  return out.join('');
}

function isFilled(value: unknown): value is Record<string, unknown> | unknown[] {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) ? value.length > 0 : Object.keys(value).length > 0;
}

/** Writes a mapping or a list. `isInline` means that the output is already positioned where the first entry starts. */
function block(value: Record<string, unknown> | unknown[], indent: string, out: string[], isInline: boolean): void {
  let isFirst = isInline;
  const begin = (): void => {
    if (!isFirst) out.push(indent);
    isFirst = false;
  };
  if (Array.isArray(value)) {
    for (const item of value) {
      begin();
      out.push('- ');
      if (isFilled(item)) block(item, `${indent}  `, out, true);
      else out.push(scalar(item, indent), '\n');
    }
    return;
  }
  for (const [key, item] of Object.entries(value)) {
    if (item === undefined) continue;
    begin();
    out.push(quoted(key), ':');
    if (isFilled(item)) {
      out.push('\n');
      // A list has the indentation of its key, as in the output of kubectl.
      block(item, Array.isArray(item) ? indent : `${indent}  `, out, false);
    } else out.push(' ', scalar(item, indent), '\n');
  }
}

function scalar(value: unknown, indent: string): string {
  if (typeof value === 'string') return value.includes('\n') ? literal(value, indent) : quoted(value);
  return JSON.stringify(value) ?? 'null';
}

function quoted(text: string): string {
  const isPlain = text.length <= PLAIN_CHARACTERS_MAX && PLAIN.test(text) && !TAKEN.test(text);
  return isPlain ? text : JSON.stringify(text);
}

/** Writes a multi-line string as a literal block, or quoted if a block would not preserve it. */
function literal(text: string, indent: string): string {
  if (/[ \t]\n|[ \t]$/.test(text) || !LITERAL.test(text)) return JSON.stringify(text);
  const body = text.replace(/\n+$/, '');
  const ends = text.length - body.length;
  const lines = body.split('\n').map((line) => (line === '' ? '' : `${indent}  ${line}`));
  const chomping = ends === 0 ? '-' : ends === 1 ? '' : '+';
  return `|${chomping}\n${lines.join('\n')}${'\n'.repeat(Math.max(0, ends - 1))}`;
}
