import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { readImports } from '#test/scripts/imports.ts';
import { main } from '#src/cli/cli.ts';
import { COMMANDS } from '#src/cli/command-table.ts';
import { SERVER_V8_FLAGS } from '#src/local/processes.ts';
import {
  commandBundleFile,
  SINGLE_FILE_BUNDLES,
  currentBundleFolder,
  fileFingerprint,
  hashProgramSources,
  preferAgentCommand,
  PROGRAM_ROOT,
  TEST_CLUSTER_BUNDLE,
} from '#src/local/bundles.ts';
import { needs } from '#test/support/needs.ts';

const run = (...args: string[]): string => execFileSync(process.execPath, args, { encoding: 'utf8' });

/**
 * Runs the commands from the sources in this process and returns their output. Loading the sources in another process
 * would take a second.
 */
async function saidBySources(commands: readonly string[][]): Promise<string> {
  const { log } = console;
  let text = '';
  console.log = (line: string) => void (text += `${line}\n`);
  try {
    for (const args of commands) {
      await main(args);
      console.log('END');
    }
  } finally {
    console.log = log;
  }
  return text;
}

needs('the joined program, which npm test makes', currentBundleFolder() !== undefined, { serial: true })(
  'the bundled program prints the same help as the sources',
  async (t) => {
    const byBundle = SINGLE_FILE_BUNDLES.map((bundle) =>
      Object.keys(COMMANDS).filter((name) => COMMANDS[name]!.bundle === bundle),
    );
    const names = byBundle.flat();
    const fileOf = (name: string): string | undefined => commandBundleFile(COMMANDS[name]!.bundle);
    for (const name of names) t.truthy(fileOf(name), name);
    const helpOf = (name: string): string[] => [name, '--help'];
    /**
     * Runs all commands in one process, because starting one and loading the program takes longer than printing the
     * help.
     */
    const toldByQuick = (commands: string[][]): string => {
      const calls = commands.map((args) => [fileOf(args[0] ?? ''), args]);
      const all = `for (const [file, args] of ${JSON.stringify(calls)}) { await (await import(file)).main(args); console.log('END'); }`;
      return run('-e', `(async () => { ${all} })()`);
    };
    // Runs some commands through src/main.ts, as users do: two that are in no command bundle, and one from each bundle.
    const typed = [['help'], ...['server', ...byBundle.map(([name = '']) => name)].map(helpOf)];
    const said = typed.map((args) => `${run(join(PROGRAM_ROOT, 'src/main.ts'), ...args)}END\n`);
    // TEST_CLUSTER_BUNDLE is left out, because its file is not a module and only src/main.ts runs it.
    const quick = names.filter((name) => COMMANDS[name]!.bundle !== TEST_CLUSTER_BUNDLE).map(helpOf);
    t.is(said.join('') + toldByQuick(quick), await saidBySources([...typed, ...quick]));
  },
);

for (const args of [
  ['status', '--wrong'],
  ['sim', '--wrong'],
])
  test(`kontiki ${args.join(' ')} prints a usage line and exits with code 2, bundled or not`, (t) => {
    const { status, stderr } = spawnSync(process.execPath, [join(PROGRAM_ROOT, 'src/main.ts'), ...args], {
      encoding: 'utf8',
    });
    t.is(status, 2, stderr);
    t.regex(stderr, new RegExp(`kontiki -- ${args[0]} --help' shows the flags`));
  });

test('frequent commands load neither the Docker client nor gRPC, which would dominate their startup time', (t) => {
  const commands = ['up', 'start', 'status', 'volume'];
  const help = `for (const one of ${JSON.stringify(commands)}) await main([one, '--help']);`;
  const heavy = 'Object.keys(require.cache).filter((path) => /docker|grpc/.test(path))';
  const cli = JSON.stringify(join(PROGRAM_ROOT, 'src/cli/cli.ts'));
  const told = run(
    '-e',
    `import(${cli}).then(async ({ main }) => { ${help} console.log('heavy:', ${heavy}.length); })`,
  );
  t.regex(told, /^heavy: 0$/m);
});

test('the command table, which every start reads, loads no other module', (t) => {
  t.notRegex(readFileSync(join(PROGRAM_ROOT, 'src/cli/command-table.ts'), 'utf8'), /^import (?!type )/m);
});

test('the telemetry process, which every node starts, does not import the kubelet', (t) => {
  const loading = readImports(PROGRAM_ROOT, ['src', 'actors']).noticing(['src/kubelet/kubelet.ts']);
  t.true(loading.has('src/cli/commands/node/agent.ts'));
  t.false(loading.has('src/cli/commands/companions/telemetry.ts'));
});

test("a server's V8 flags keep Node's built-in code cache usable", (t) => {
  const main = JSON.stringify(join(PROGRAM_ROOT, 'src/main.ts'));
  const tag = "process.getBuiltinModule('node:v8').cachedDataVersionTag()";
  const told = run(...SERVER_V8_FLAGS, '-e', `import(${main}).then(() => console.log('tag:', ${tag}))`, 'main', 'help');
  t.regex(told, new RegExp(`^tag: ${run('-p', tag).trim()}$`, 'm'));
});

test('a copy of a checkout does not run the bundles that were built from the original', async (t) => {
  const copy = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-copy-')));
  t.teardown(() => rmSync(copy, { recursive: true }));
  const module = 'src/local/bundles.ts';
  for (const path of [module, 'package.json']) cpSync(join(PROGRAM_ROOT, path), join(copy, path));
  const bundles = join(copy, '.cache/joined/0123');
  mkdirSync(bundles, { recursive: true });
  const inCopy = (await import(join(copy, module))) as { currentBundleFolder: typeof currentBundleFolder };
  const chosenIfBuiltIn = (root: string): string | undefined => {
    writeFileSync(join(bundles, 'whole.json'), JSON.stringify([fileFingerprint(join(root, module))]));
    return inCopy.currentBundleFolder();
  };
  t.is(chosenIfBuiltIn(PROGRAM_ROOT), undefined);
  t.is(chosenIfBuiltIn(copy), bundles);
});

test('hashProgramSources returns the same hash while the sources are unchanged', (t) => {
  t.is(hashProgramSources(), hashProgramSources());
  t.regex(hashProgramSources(), /^[0-9a-f]{16}$/);
});

test('`kontiki server` with a settings file of role agent runs the `agent` command', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const agent = join(folder, 'agent.yaml');
  const server = join(folder, 'server.yaml');
  writeFileSync(agent, 'name: a\nrole: "agent" # of the second room\n');
  writeFileSync(server, 'name: b\nlabels:\n  role: agent\n');
  const given = (file: string): string[] => ['server', '--data', folder, '--config', file];
  t.deepEqual(preferAgentCommand(given(agent)), ['agent', ...given(agent).slice(1)]);
  t.deepEqual(preferAgentCommand(['server', `--config=${agent}`]), ['agent', `--config=${agent}`]);
  for (const words of [given(server), given(join(folder, 'missing')), ['server', '--config'], ['status'], []])
    t.deepEqual(preferAgentCommand(words), words);
});
