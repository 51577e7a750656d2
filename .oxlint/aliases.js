/** Former names and paths exist for programs that were written for earlier releases. Our own code uses the present ones. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/** The entries of `imports` in package.json that lead somewhere else than they say, as pairs of prefixes. */
const FORMER_PATHS = Object.entries(JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')).imports)
  .map(([former, present]) => [former.replace('*', ''), present.replace('./', '#').replace('*', '')])
  .filter(([former, present]) => former !== present);

const aliasesByModule = new Map();

/** Maps each former name of a module of the product, declared as `export { name as formerName }`, to its present name. */
function aliasesOf(path) {
  if (!aliasesByModule.has(path)) {
    const isProduct = /^(src|actors)\/.*\.tsx?$/.test(path) && existsSync(join(ROOT, path));
    const lists = isProduct ? readFileSync(join(ROOT, path), 'utf8').match(/^export (type )?\{[^}]*\}/gm) : null;
    const pairs = (lists ?? []).join().matchAll(/(\w+) as (\w+)/g);
    aliasesByModule.set(path, new Map(pairs.map(([, present, former]) => [former, present])));
  }
  return aliasesByModule.get(path);
}

/** The names that are read from an expression whose value is a whole module. */
function membersRead({ parent }) {
  if (parent.type === 'AwaitExpression') return membersRead(parent);
  if (parent.type === 'MemberExpression') return [parent.property];
  if (parent.type === 'TSQualifiedName') return [parent.right];
  return parent.id?.type === 'ObjectPattern' ? parent.id.properties.flatMap(({ key }) => key ?? []) : [];
}

const noAliases = {
  create(context) {
    const check = (source, names) => {
      const specifier = source?.value;
      if (typeof specifier !== 'string' || !/^[#.]/.test(specifier)) return;
      const moved = FORMER_PATHS.find(([former]) => specifier.startsWith(former));
      if (moved)
        context.report({ node: source, message: `This is a former path. Import '${specifier.replace(...moved)}'.` });
      const aliases = aliasesOf(
        specifier.startsWith('#') ? specifier.slice(1) : relative(ROOT, join(dirname(context.filename), specifier)),
      );
      for (const node of names.filter(({ name }) => aliases.has(name)))
        context.report({ node, message: `'${node.name}' is a former name. Import '${aliases.get(node.name)}'.` });
    };
    const namesOf = (specifier) =>
      specifier.type === 'ImportNamespaceSpecifier'
        ? context.sourceCode
            .getDeclaredVariables(specifier)[0]
            .references.flatMap(({ identifier }) => membersRead(identifier))
        : (specifier.imported ?? []);
    return {
      ImportDeclaration: ({ source, specifiers }) => check(source, specifiers.flatMap(namesOf)),
      ExportNamedDeclaration: ({ source, specifiers }) =>
        check(
          source,
          specifiers.map(({ local }) => local),
        ),
      ImportExpression: (node) => check(node.source, membersRead(node)),
    };
  },
};

export const ALIAS_RULES = { 'no-aliases': noAliases };
