/** A lint rule against new copies of what src/base has once. It knows the usual way to write each; docs/CONTRIBUTING.md lists them all. */

/** FNV's prime and offset basis with 32 bits, and its prime with 64. */
const FNV_CONSTANTS = [0x01000193, 0x811c9dc5, 0x100000001b3n];

/** `typeof x === 'object' && x !== null && !Array.isArray(x)` and its negation, in any order. */
const RECORD_TESTS = [/^typeof (.+) [!=]== 'object'$/, /^(.+) [!=]== null$/, /^!?Array\.isArray\((.+)\)$/];

/** A number of milliseconds that is doubled, or multiplied by a power of two. */
const DOUBLED_MS = /(?:Ms|_MS) \* 2\b|\b2 \* [\w.#]*(?:Ms|_MS)$/;

const operandsOf = (node, operator) =>
  node.type === 'LogicalExpression' && node.operator === operator
    ? [...operandsOf(node.left, operator), ...operandsOf(node.right, operator)]
    : [node];

const oneOfEach = {
  create(context) {
    const textOf = (node) => context.sourceCode.getText(node);
    const report = (node, what, file) => {
      if (!context.filename.endsWith(`/src/base/${file}`))
        context.report({ node, message: `This is a copy of ${what}: use src/base/${file}.` });
    };
    return {
      Literal(node) {
        if (FNV_CONSTANTS.includes(node.value)) report(node, 'FNV-1a', 'fnv1a.ts');
      },
      LogicalExpression(node) {
        if (node.parent.type === 'LogicalExpression' && node.parent.operator === node.operator) return;
        const operands = operandsOf(node, node.operator).map(textOf);
        const [first, ...others] = RECORD_TESTS.map((test) => operands.flatMap((text) => test.exec(text)?.[1] ?? []));
        if (first.some((subject) => others.every((subjects) => subjects.includes(subject))))
          report(node, 'isRecord', 'is-record.ts');
      },
      CallExpression(node) {
        if (node.callee.property?.name !== 'min') return;
        const isDoubled = (argument) => argument.operator === '*' && DOUBLED_MS.test(textOf(argument));
        if (node.arguments.some(isDoubled)) report(node, 'exponential back-off', 'backoff.ts');
      },
    };
  },
};

export const COPY_RULES = { 'one-of-each': oneOfEach };
