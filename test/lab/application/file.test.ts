import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { loadApplicationExperiment } from '#src/cli/lab/application/command.ts';
import { readApplicationExperiment } from '#src/lab/application/experiment.ts';

const EXAMPLES = fileURLToPath(new URL('../../../cluster-config/experiments/applications/', import.meta.url));

for (const name of readdirSync(EXAMPLES))
  test(`the example ${name} is a pair in which one value differs, and leaves no value unfilled`, (t) => {
    const { variants } = loadApplicationExperiment(`${EXAMPLES}${name}/experiment.yaml`);
    const [safe, unsafe] = variants.map(({ values }) => values);
    t.is(Object.keys(safe!).filter((key) => safe![key] !== unsafe![key]).length, 1);
    t.notRegex(JSON.stringify(variants.map(({ manifests }) => manifests)), /\$\{/);
  });

test("a variant's values replace only their own names in manifests", (t) => {
  const file = `{ application: { apply: a }, client: { write: w, read: r }, faults: { kind: kill, target: a=b }, values: { A: 1, B: 2 }, variants: { name: v, values: { B: 3 } } }`;
  const { variants } = readApplicationExperiment('e.yaml', file, () => ['x: ${A} ${B} ${HOME} $A']);
  t.deepEqual(variants[0]?.manifests, [{ x: '1 3 ${HOME} $A' }]);
});

test('all mistakes of a file are reported at once, each with its line', (t) => {
  const file = `application: { apply: absent.yaml }
client: { image: redis, write: w, raed: r }
faults:
  - { kind: power, target: app=db, for: 5s }
  - { kind: kill, target: node/n1 }
variants: [{ name: a, values: { N: 1 } }]`;
  const read = (): never => {
    throw new Error('no such file');
  };
  const { message } = t.throws(() => readApplicationExperiment('e.yaml', file, read), { code: 'LAB_FILE' });
  for (const mistake of [
    /^e.yaml:1:\d+: application.apply: is 'absent.yaml', which cannot be read: no such file/m,
    /^e.yaml:2:\d+: client.raed: is not known/m,
    /^e.yaml:2:\d+: client.read: is missing/m,
    /^e.yaml:4:\d+: faults\[0\].for: is not for power/m,
    /faults: leave no node for the client's Pod/,
    /^e.yaml:6:\d+: variants\[0\].values.N: must be/m,
  ])
    t.regex(message, mistake);
});
