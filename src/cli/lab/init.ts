/** `kontiki lab init`: writes a starter experiment, on a Raft rule, an operator, a reconciler or an application. */
import { existsSync, globSync, mkdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { STARTER_RAFT_RULES_MODULE, starterExperimentText } from '#src/lab/measurement/starter.ts';
import {
  adapterForGoModule,
  GO_LAYOUT_PATTERNS,
  definitionsFolderFor,
  starterReconcilerExperiment,
  starterReconcilerMain,
} from '#src/lab/exhaustive/starter.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { quoteShellWord, readFlags, UsageError } from '../usage.ts';

const EXPERIMENTS = new URL('../../../cluster-config/experiments/', import.meta.url);
/** The examples that are copied, by their flags. */
const EXAMPLES = {
  operator: { folder: 'first-operator/', files: ['operator.mjs', 'crd.yaml', 'database.yaml'] },
  application: { folder: 'applications/redis/', files: ['redis.yaml'] },
};
type ExampleKind = keyof typeof EXAMPLES;

export const LAB_INIT_FLAGS = {
  operator: {
    type: 'boolean',
    meaning: 'write a small operator and an experiment on it, by default into my-operator/',
  },
  reconciler: {
    type: 'boolean',
    meaning: 'write what lets the search call your Reconciler in Go, by default into kontiki/',
  },
  application: {
    type: 'boolean',
    meaning: 'write an experiment that cuts the power of a Redis, by default into my-application/',
  },
} as const;

export async function labInitCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LAB_INIT_FLAGS, 'optional');
  const [kind, second] = (['operator', 'reconciler', 'application'] as const).filter(
    (name) => flags.values[name] === true,
  );
  if (second !== undefined) throw new UsageError(`--${kind} and --${second} are both given; leave one of them out`);
  const folder = kind === 'reconciler' ? 'kontiki/' : kind && `my-${kind}/`;
  const [path = `${folder ?? ''}experiment.yaml`] = flags.positionals;
  if (!/\.ya?ml$/.test(path)) throw new UsageError(`'${path}' must end with .yaml`);
  const files = kind === 'reconciler' ? reconcilerFiles(path) : kind ? exampleFiles(kind, path) : ruleFiles(path);
  const adapter = adapterBeside(path);
  // The adapter is ours, and changes with Kontiki and with controller-runtime. The other two files are the user's by now.
  if (kind === 'reconciler' && [...files.keys()].every(existsSync)) {
    await (await prepareOutputFile(adapter)).write(files.get(adapter)!);
    console.log(`${adapter} is written again; your other files are unchanged`);
    return 0;
  }
  const other = kind ? `--${kind} other/experiment.yaml` : 'other.yaml';
  for (const file of files.keys())
    if (existsSync(file)) throw new UsageError(`${file} already exists; name another file, as in lab init ${other}`);
  if (kind) mkdirSync(dirname(path), { recursive: true });
  // Check that every file is writable before writing the first one.
  const outputs = await Promise.all(
    [...files].map(async ([file, text]) => ({ output: await prepareOutputFile(file), text })),
  );
  for (const { output, text } of outputs) await output.write(text);
  const next = kind ? `run ${quoteShellWord(path)}` : `compare ${quoteShellWord(path)} --html report.html`;
  const first = kind === 'reconciler' ? "put your names into the first two, run 'go mod tidy', and then" : 'now';
  console.log(
    `${new Intl.ListFormat('en-GB').format(files.keys())} are written; ${first}: ${KONTIKI_INVOCATION} lab ${next}`,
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

const adapterBeside = (path: string): string => join(dirname(path), 'kontiki.go');

function reconcilerFiles(path: string): Map<string, string> {
  const textOf = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8') : '');
  const goMod = textOf('go.mod');
  const goModule = /^module\s+(\S+)/m.exec(goMod)?.[1];
  if (goModule === undefined) throw new UsageError("--reconciler needs go.mod; run it in your operator's top folder");
  const folderOf = (pattern: string): string | undefined => globSync(pattern).map(dirname).sort()[0];
  const layout = { api: folderOf(GO_LAYOUT_PATTERNS.api), controller: folderOf(GO_LAYOUT_PATTERNS.controller) };
  return new Map([
    [path, starterReconcilerExperiment(definitionsFolderFor(textOf('config/crd/kustomization.yaml')))],
    [join(dirname(path), 'main.go'), starterReconcilerMain(goModule, layout)],
    [
      adapterBeside(path),
      adapterForGoModule(readFileSync(new URL('reconcilers/go/check/kontiki.go', EXPERIMENTS), 'utf8'), goMod),
    ],
  ]);
}

function exampleFiles(kind: ExampleKind, path: string): Map<string, string> {
  const { folder, files } = EXAMPLES[kind];
  if (files.includes(basename(path)))
    throw new UsageError(`'${path}' is the name of one of the ${kind}'s manifests; name the experiment differently`);
  const read = (name: string): string => readFileSync(new URL(folder + name, EXPERIMENTS), 'utf8');
  return new Map([
    [path, read('experiment.yaml')],
    ...files.map((name) => [join(dirname(path), name), read(name)] as const),
  ]);
}
