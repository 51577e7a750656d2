/** `kontiki lab init`: writes a starter experiment, on a Raft rule or on an operator. */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { STARTER_RAFT_RULES_MODULE, starterExperimentText } from '#src/lab/starter.ts';
import { KONTIKI_INVOCATION } from '../self.ts';
import { quoteShellWord, readFlags, UsageError } from '../usage.ts';

const OPERATOR = new URL('../../../cluster-config/experiments/first-operator/', import.meta.url);
const OPERATOR_FILES = ['operator.mjs', 'crd.yaml', 'database.yaml'];

export const LAB_INIT_FLAGS = {
  operator: {
    type: 'boolean',
    meaning: 'write a small operator and an experiment on it, by default into my-operator/',
  },
} as const;

export async function labInitCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_INIT_FLAGS, 'optional');
  const isOperator = flags.values['operator'] === true;
  const [path = isOperator ? 'my-operator/experiment.yaml' : 'experiment.yaml'] = flags.positionals;
  if (!/\.ya?ml$/.test(path)) throw new UsageError(`'${path}' must end with .yaml`);
  const files = isOperator ? operatorFiles(path) : ruleFiles(path);
  const other = isOperator ? '--operator other/experiment.yaml' : 'other.yaml';
  for (const file of files.keys())
    if (existsSync(file)) throw new UsageError(`${file} already exists; name another file, as in lab init ${other}`);
  if (isOperator) mkdirSync(dirname(path), { recursive: true });
  // Check that every file is writable before writing the first one.
  const outputs = await Promise.all(
    [...files].map(async ([file, text]) => ({ output: await prepareOutputFile(file), text })),
  );
  for (const { output, text } of outputs) await output.write(text);
  const next = isOperator ? `run ${quoteShellWord(path)}` : `compare ${quoteShellWord(path)} --html report.html`;
  console.log(
    `${new Intl.ListFormat('en-GB').format(files.keys())} are written; now: ${KONTIKI_INVOCATION} lab ${next}`,
  );
  return 0;
}

function ruleFiles(path: string): Map<string, string> {
  const rules = path.replace(/\.ya?ml$/, '-rules.ts');
  return new Map([
    [path, starterExperimentText(basename(rules))],
    [rules, STARTER_RAFT_RULES_MODULE],
  ]);
}

function operatorFiles(path: string): Map<string, string> {
  if (OPERATOR_FILES.includes(basename(path)))
    throw new UsageError(`'${path}' is the name of one of the operator's manifests; name the experiment differently`);
  const read = (name: string): string => readFileSync(new URL(name, OPERATOR), 'utf8');
  return new Map([
    [path, read('experiment.yaml')],
    ...OPERATOR_FILES.map((name) => [join(dirname(path), name), read(name)] as const),
  ]);
}
