/** Lint rules that keep a source file to one subject: one header, doc comments on declarations, and only exports that are used. */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/** The folders whose files can use an export. */
const USERS = ['src', 'actors', 'test', '.build', '.ci', 'cluster-config'];
/** Modules that users import for their rules, policies, cores and controllers, and generated ones: their exports need no user here. */
const PUBLIC =
  /^(src\/api\/(objects|facts)\/|src\/consensus\/raft\/|src\/sim\/cores\/core\.ts|actors\/(scheduler\/(policy|scheduler)|controllers\/controllers)\.ts)/;

/** The path from the root of the repository; undefined for a file that is not part of the product. */
function productPath({ filename }) {
  const path = relative(ROOT, filename).replaceAll('\\', '/');
  return /^(src|actors)\//.test(path) && !path.endsWith('.d.ts') ? path : undefined;
}

const isDoc = (comment) => comment.type === 'Block' && comment.value.startsWith('*');
/** A divider such as `// ── reads ──` names a part of one subject. */
const isDivider = (comment) => /^ (──|--)/.test(comment.value);

/** The comments after the header that describe no code: a blank line, a doc comment or the end of the block follows them. */
function looseComments({ sourceCode }) {
  const { text } = sourceCode;
  return sourceCode.getAllComments().filter(({ range: [start, end] }) => {
    const isHeader = /^(#!.*\n)?(\/\/.*\n)*$/.test(text.slice(0, start));
    return !isHeader && /^(\n\n|\s*\/\*\*|\s*\}|\s*$)/.test(text.slice(end, end + 200));
  });
}

const oneHeader = {
  create(context) {
    if (productPath(context) === undefined) return {};
    return {
      Program(node) {
        if (!/^(#!.*\n)?\/[/*]/.test(context.sourceCode.text))
          context.report({ node, message: 'Begin the file with a comment that says what its subject is.' });
        for (const comment of looseComments(context))
          if (comment.loc.start.column === 0 && !isDoc(comment) && !isDivider(comment))
            context.report({
              loc: comment.loc,
              message:
                'A file has one header, at its top. Move this subject to a file of its own, or put the comment on a declaration.',
            });
      },
    };
  },
};

const attachedDocs = {
  create(context) {
    if (productPath(context) === undefined) return {};
    return {
      Program() {
        for (const { loc } of looseComments(context).filter(isDoc))
          context.report({
            loc,
            message: 'This doc comment has no declaration. Put it directly above the one that it describes.',
          });
      },
    };
  },
};

/** For each module, the texts of the files that name it: in an import, or as the URL of a worker. */
function readUsers() {
  const users = new Map();
  for (const folder of USERS)
    for (const name of readdirSync(join(ROOT, folder), { recursive: true })) {
      if (!/\.(tsx?|m?js)$/.test(name)) continue;
      const file = join(folder, name);
      const text = readFileSync(join(ROOT, file), 'utf8');
      for (const [, named] of text.matchAll(/['"]([#.][\w./-]+\.(?:tsx?|js))['"]/g)) {
        const module = named.startsWith('#') ? named.slice(1) : join(dirname(file), named);
        if (!users.has(module)) users.set(module, []);
        if (module !== file) users.get(module).push(text);
      }
    }
  return users;
}

let users;

const usedExports = {
  create(context) {
    const path = productPath(context);
    if (path === undefined || PUBLIC.test(path)) return {};
    return {
      ExportNamedDeclaration({ declaration, specifiers }) {
        const declared = declaration ? context.sourceCode.getDeclaredVariables(declaration) : [];
        const unused = declared
          .filter(({ scope, references }) => scope.type === 'module' && references.every(({ init }) => init))
          .map(({ identifiers }) => identifiers[0]);
        // `export { name as formerName }` keeps programs working that were written for an earlier release.
        const passedOn = specifiers.filter(({ local, exported }) => local.name === exported.name);
        for (const node of [...unused, ...passedOn.map(({ exported }) => exported)]) {
          const word = new RegExp(`(?<![\\w$])${RegExp.escape(node.name)}(?![\\w$])`);
          if (!(users ??= readUsers()).get(path)?.some((text) => word.test(text)))
            context.report({ node, message: `Nobody uses the export '${node.name}'. Remove it.` });
        }
      },
    };
  },
};

export const FILE_RULES = { 'one-header': oneHeader, 'attached-docs': attachedDocs, 'used-exports': usedExports };
