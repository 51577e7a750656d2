/** Lint rules against code that is written only to keep the formatter from adding lines, and against a header that is repeated. */

const noLiteralSpread = {
  meta: { fixable: 'code' },
  create: (context) => ({
    'ObjectExpression > SpreadElement'(node) {
      const { argument } = node;
      if (argument.type !== 'ObjectExpression') return;
      const members = context.sourceCode.getText(argument).slice(1, -1).trim().replace(/,$/, '');
      context.report({
        node,
        message: 'Write these members directly. The compiler does not find a misspelt member inside `...{ }`.',
        fix: (fixer) => fixer.replaceText(node, members),
      });
    },
  }),
};

const isPlain = (element) =>
  element !== null && !['SpreadElement', 'RestElement', 'AssignmentPattern'].includes(element.type);

/** `[a, b] = [1, 2]`: as many names as values, with no holes, defaults or rest. */
const isParallel = ({ id, init }) =>
  id.type === 'ArrayPattern' &&
  init?.type === 'ArrayExpression' &&
  id.elements.length === init.elements.length &&
  [...id.elements, ...init.elements].every(isPlain);

const noParallelDeclaration = {
  meta: { fixable: 'code' },
  create: (context) => ({
    VariableDeclaration(node) {
      const declarator = node.declarations.find(isParallel);
      if (declarator === undefined) return;
      const { id, init } = declarator;
      const textOf = (part) => context.sourceCode.getText(part);
      const types = id.typeAnnotation?.typeAnnotation.elementTypes;
      const pairs = id.elements.map(
        (name, at) => `${textOf(name)}${types ? `: ${textOf(types[at])}` : ''} = ${textOf(init.elements[at])}`,
      );
      const keyword = `${node.parent.type === 'ExportNamedDeclaration' ? 'export ' : ''}${node.kind}`;
      const separator = node.parent.type === 'ForStatement' ? ', ' : `;\n${keyword} `;
      context.report({
        node: declarator,
        message: 'Declare one name on each line, beside its value.',
        // A named tuple type must be split by hand.
        fix: (fixer) => (id.typeAnnotation && !types ? null : fixer.replaceText(declarator, pairs.join(separator))),
      });
    },
  }),
};

const wordsOf = ({ value }) => value.replaceAll(/[\s*]+/g, ' ').trim();

const noRepeatedHeader = {
  meta: { fixable: 'code' },
  create: (context) => ({
    Program() {
      const [header, ...others] = context.sourceCode.getAllComments();
      if (header?.range[0] !== 0) return;
      for (const comment of others.filter((other) => other.type === 'Block' && wordsOf(other) === wordsOf(header)))
        context.report({
          loc: comment.loc,
          message: "This comment repeats the file's header. Remove it, or say what the header does not.",
          fix: (fixer) => fixer.removeRange([comment.range[0], comment.range[1] + 1]),
        });
    },
  }),
};

export const LAYOUT_RULES = {
  'no-literal-spread': noLiteralSpread,
  'no-parallel-declaration': noParallelDeclaration,
  'no-repeated-header': noRepeatedHeader,
};
