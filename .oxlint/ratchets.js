/**
 * Lint rules against what new code may not do, and older code still does. allowances.json says how many cases each older
 * file may keep. It only shrinks: test/scripts/allowances.ts lowers it to today's numbers, and never raises one.
 */
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const FUNCTION_LINES_MAX = 100;
const ALLOWANCES = JSON.parse(readFileSync(new URL('allowances.json', import.meta.url), 'utf8'));

/** A rule that reports all its cases in a file that has more than its allowance, since it cannot tell which one is new. */
const ratchet = (name, selector, isCase, advice) => ({
  meta: { schema: [{ type: 'object', properties: { ignoreAllowances: { type: 'boolean' } } }] },
  create(context) {
    const file = relative(ROOT, context.filename);
    const allowed = context.options[0]?.ignoreAllowances ? 0 : (ALLOWANCES[name][file] ?? 0);
    const cases = [];
    return {
      [selector](node) {
        if (isCase(node)) cases.push(node);
      },
      'Program:exit'() {
        if (cases.length <= allowed) return;
        const note = allowed === 0 ? '' : ` This file has ${cases.length} cases, and may keep ${allowed}.`;
        for (const node of cases) context.report({ node, message: advice + note });
      },
    };
  },
});

export const RATCHET_RULES = {
  'no-long-function': ratchet(
    'no-long-function',
    'FunctionDeclaration, FunctionExpression, ArrowFunctionExpression',
    ({ loc }) => loc.end.line - loc.start.line + 1 > FUNCTION_LINES_MAX,
    `This function has over ${FUNCTION_LINES_MAX} lines. Split it by the state that its parts use.`,
  ),
  'no-as-never': ratchet(
    'no-as-never',
    'TSAsExpression, TSTypeAssertion',
    ({ typeAnnotation }) => typeAnnotation.type === 'TSNeverKeyword',
    'A cast to never turns the type checker off. Let the receiver ask for a narrower type, such as a Pick.',
  ),
};
