/** Tests the completion of `kontiki` command lines in the real shells. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { describeCommands } from '#src/cli/cli.ts';
import { completionScriptFor, type CompletionShell } from '#src/cli/commands/completion.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { needs } from '#test/support/needs.ts';

const KUBECONFIG = `contexts:
- name: kontiki
- name: kontiki-n1
- name: kontiki-n2
users:
- name: kontiki-admin
`;

/** Each row has the typed text and all expected completions. */
const CASES: readonly [typed: string, offered: string[]][] = [
  ['kontiki transfer', ['transfer-leader']],
  ['kontiki token ', ['create', 'list', 'withdraw']],
  ['kontiki token create --o', ['--once']],
  ['kontiki stop ', ['n1', 'n2']],
  ['kontiki member remove ', ['n1', 'n2']],
  ['kontiki stop --data elsewhere ', ['far']],
  ['kontiki up --runtime ', ['auto', 'containerd', 'docker', 'process']],
  ['kontiki snapshot verify back', ['backup']],
  ['kontiki recover else', ['elsewhere/']],
  ['kontiki completion ', ['bash', 'fish', 'zsh']],
];

const folder = mkdtempSync(join(tmpdir(), 'kt-completion-'));
test.after.always(() => rmSync(folder, { recursive: true }));
test.before(async () => {
  mkdirSync(join(folder, '.kontiki'));
  mkdirSync(join(folder, 'elsewhere'));
  writeFileSync(join(folder, 'backup'), '');
  writeFileSync(join(folder, '.kontiki/kubeconfig'), KUBECONFIG);
  writeFileSync(join(folder, 'elsewhere/kubeconfig'), 'contexts:\n- name: kontiki-far\nusers:\n');
  const commands = await describeCommands();
  for (const shell of ['bash', 'zsh', 'fish'] as const)
    writeFileSync(join(folder, `kontiki.${shell}`), completionScriptFor(shell, commands));
});

/** Runs a shell script that reads one typed text per line and prints one line of completions for each. */
function answersOf(shell: CompletionShell, script: string, typed: readonly string[]): string[] {
  const answer = execFileSync(findProgram(shell) ?? shell, [...(shell === 'zsh' ? ['-f'] : []), '-c', script], {
    cwd: folder,
    input: `${typed.join('\n')}\n`,
    env: { HOME: folder, ZDOTDIR: folder, OUT: join(folder, 'out'), TERM: 'dumb', PATH: '/usr/bin:/bin' },
    timeout: 60_000,
    encoding: 'utf8',
  });
  return answer.split('\n').slice(0, -1);
}

const isThere = (shell: CompletionShell): boolean => findProgram(shell) !== undefined;

needs('bash', isThere('bash'))('bash', (t) => {
  const script = `source ./kontiki.bash
while IFS= read -r line; do
  read -ra COMP_WORDS <<< "$line"; [[ $line != *' ' ]] || COMP_WORDS+=('')
  COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _kontiki; echo "\${COMPREPLY[*]}"
done`;
  const answers = answersOf(
    'bash',
    script,
    CASES.map(([typed]) => typed),
  );
  for (const [at, [typed, offered]] of CASES.entries())
    // The shell itself appends the slash to a directory.
    t.deepEqual(
      answers[at]?.split(' ').toSorted(),
      offered.map((word) => word.replace('/', '')),
      typed,
    );
});

needs('fish', isThere('fish'))('fish', (t) => {
  const script = `source ./kontiki.fish
while read -l line; echo (complete -C $line | string replace -r '\\t.*' ''); end`;
  const answers = answersOf(
    'fish',
    script,
    CASES.map(([typed]) => typed),
  );
  for (const [at, [typed, offered]] of CASES.entries()) t.deepEqual(answers[at]?.split(' ').toSorted(), offered, typed);
});

/** zsh completes a word only when there is a single match, so the test types the first letters of one. */
needs('zsh', isThere('zsh'))('zsh', (t) => {
  writeFileSync(
    join(folder, '.zshrc'),
    `autoload -Uz compinit; compinit -u -D
source ./kontiki.zsh
tell() { print -r -- "$BUFFER" > $OUT; BUFFER= }
begin() { print ready > $OUT }
zle -N tell; zle -N zle-line-init begin
bindkey '^G' tell
bindkey '^I' complete-word
`,
  );
  const script = `zmodload zsh/zpty
zpty -b typist 'zsh -i -d'
answer() { while [[ ! -s $OUT ]]; do zpty -r -t typist x; sleep 0.02; done; cat $OUT; rm $OUT }
answer > /dev/null
while IFS= read -r line; do zpty -w -n typist "$line"$'\\t\\a'; answer; done
zpty -d typist`;
  const cases = CASES.map(([typed, [first = '']]) => {
    const before = typed.slice(0, typed.lastIndexOf(' ') + 1);
    return { typed: before + (typed.endsWith(' ') ? first : typed.slice(before.length)), whole: before + first };
  });
  const answers = answersOf(
    'zsh',
    script,
    cases.map(({ typed }) => typed),
  );
  for (const [at, { typed, whole }] of cases.entries()) t.is(answers[at]?.trimEnd(), whole, typed);
});

test('the fish completion lists every flag of every command, and marks those that take a value', async (t) => {
  const commands = await describeCommands();
  const text = completionScriptFor('fish', commands);
  for (const { name, forms } of commands)
    for (const [flag, { type }] of forms.flatMap(({ flags }) => Object.entries(flags)))
      t.regex(text, new RegExp(`__kontiki_at ${name}\\b.* -l ${flag} -d .*'${type === 'boolean' ? '$' : ' -r '}`, 'm'));
});
