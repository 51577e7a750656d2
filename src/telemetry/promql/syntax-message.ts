/** Builds a readable message for a syntax error. The grammar only marks where parsing stopped. */
import { PROMQL_FUNCTION_SIGNATURES, UNSUPPORTED_PROMQL_FUNCTIONS } from './signatures.ts';

const PAIRS: Record<string, string> = { ')': '(', ']': '[', '}': '{' };

/** Returns the message and its position `at`, which may be before the error marker. */
export function describePromqlSyntaxError(text: string, mark: number): { at: number; message: string } {
  const open = unclosed(text);
  const rest = text.slice(mark);
  const skipped = /^(?:\s|#[^\n]*)*/.exec(rest)?.[0].length ?? 0;
  const at = mark + skipped;
  if (at >= text.length) {
    if (open !== undefined) return { at: open.at, message: `unclosed ${open.what}` };
    return { at, message: text.trim() === '' ? 'no expression found in input' : 'unexpected end of input' };
  }
  const call = /([A-Za-z_:][\w:]*)\s*$/.exec(text.slice(0, at));
  const name = call?.[1];
  if (text[at] === '(' && name !== undefined && !PROMQL_FUNCTION_SIGNATURES.has(name)) {
    const reason = UNSUPPORTED_PROMQL_FUNCTIONS.get(name);
    return { at: call?.index ?? at, message: reason ? `${name}() ${reason}` : `unknown function with name "${name}"` };
  }
  if (open?.what === 'quoted string') return { at: open.at, message: 'unterminated quoted string' };
  const token = /^(?:[\w:.]+|[=!<>~]+|"[^"\n]*"?|[^])/.exec(text.slice(at))?.[0] ?? '';
  return { at, message: `unexpected ${JSON.stringify(token)}` };
}

/** The last quote or bracket that was opened and not closed. */
function unclosed(text: string): { at: number; what: string } | undefined {
  const stack: { at: number; bracket: string }[] = [];
  for (let at = 0; at < text.length; at++) {
    const char = text[at] ?? '';
    if (char === '#') {
      while (at < text.length && text[at] !== '\n') at++;
    } else if (char === '"' || char === "'" || char === '`') {
      const from = at++;
      while (at < text.length && text[at] !== char) at += text[at] === '\\' && char !== '`' ? 2 : 1;
      if (at >= text.length) return { at: from, what: 'quoted string' };
    } else if ('([{'.includes(char)) stack.push({ at, bracket: char });
    else if (PAIRS[char] !== undefined && stack.at(-1)?.bracket === PAIRS[char]) stack.pop();
  }
  const last = stack.at(-1);
  return last && { at: last.at, what: `"${last.bracket}"` };
}
