/** Plants one mistake at a time in the guards of a module, and lists those that a set of cases does not notice. */
import { readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { type AnyNode, parse } from 'acorn';
import { full, simple } from 'acorn-walk';
import { assert } from '#src/base/errors.ts';
import { diffOf, type Edit, edited, mistakesIn } from '#test/scripts/mutate/mistakes.ts';

/**
 * Returns the diffs of the mutants that pass. `name` is the property or function to mutate, together with the functions
 * of the same file that it calls.
 */
export async function survivingMutants<Module>(
  { specifier, name }: { specifier: string; name: string },
  passes: (module: Module) => boolean,
): Promise<string[]> {
  const url = new URL(import.meta.resolve(specifier));
  const code = stripTypeScriptTypes(readFileSync(url, 'utf8'));
  const general = mistakesIn(specifier, code);
  const edits = nodesOf(code, name).flatMap((node) => [
    ...general.filter(({ start, end }) => start >= node.start && end <= node.end),
    ...boundaryEdits(node),
  ]);
  assert(edits.length > 0, `${specifier} has nothing to mutate in ${name}`);
  assert(passes((await load(code, url)) as Module), `${specifier} fails its cases without a mutation`);
  const survivors: string[] = [];
  for (const edit of edits) {
    const mutant = (await load(edited(code, edit), url)) as Module;
    try {
      if (passes(mutant)) survivors.push(diffOf(code, edit));
    } catch {
      // A mutant that throws has been noticed.
    }
  }
  return survivors;
}

function nodesOf(code: string, name: string): AnyNode[] {
  const named = new Map<string, AnyNode>();
  simple(parse(code, { ecmaVersion: 'latest', sourceType: 'module' }), {
    Property({ key, value }) {
      if (key.type === 'Identifier' && key.name === name) named.set(name, value);
    },
    FunctionDeclaration: (node) => named.set(node.id?.name ?? '', node),
  });
  const reached = new Set([name]);
  for (const one of reached)
    simple(named.get(one)!, { Identifier: (used) => named.has(used.name) && reached.add(used.name) });
  return [...reached].map((one) => named.get(one)!);
}

/** Moves each boundary by one in both directions, and drops each term of a sum. */
function boundaryEdits(root: AnyNode): Edit[] {
  const edits: Edit[] = [];
  full(root, (node) => {
    if (node.type !== 'BinaryExpression') return;
    if (['<', '<=', '>', '>='].includes(node.operator))
      for (const text of [' + 1', ' - 1']) edits.push({ start: node.end, end: node.end, text });
    if (node.operator === '+')
      for (const { start, end } of [node.left, node.right]) edits.push({ start, end, text: '0' });
  });
  return edits;
}

/** Imports `code` as if it were the module at `url`. */
function load(code: string, url: URL): Promise<unknown> {
  const resolved = code.replaceAll(/(?<= from ')[^']+(?=';)/g, (path) =>
    path.startsWith('.') ? new URL(path, url).href : import.meta.resolve(path),
  );
  return import(`data:text/javascript,${encodeURIComponent(resolved)}`);
}
