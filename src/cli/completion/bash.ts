/** Completion for bash. It works without the package bash-completion. */
import {
  type CommandDescription,
  flagValueCompletion,
  type ShellCompletionForm,
  shellCompletionFormsOf,
  type ShellCompletionSource,
  shellSingleQuote,
  subcommandNamesOf,
} from './grammar.ts';

const BASH_HEAD = `# Completion of kontiki for bash, made by 'kontiki completion bash'.
_kontiki_offer() {
  case "$1" in
    directory) compopt -o filenames 2>/dev/null; mapfile -t COMPREPLY < <(compgen -d -- "$word") ;;
    file) compopt -o filenames 2>/dev/null; mapfile -t COMPREPLY < <(compgen -f -- "$word") ;;
    node)
      mapfile -t COMPREPLY < <(compgen -W "$(sed -n '/^users:/q; s/^- name: kontiki-//p' "$data/kubeconfig" 2>/dev/null | sort -u)" -- "$word") ;;
    words) mapfile -t COMPREPLY < <(compgen -W "$2" -- "$word") ;;
  esac
}
_kontiki() {
  local word="\${COMP_WORDS[COMP_CWORD]}" before="\${COMP_WORDS[COMP_CWORD - 1]}" data=.kontiki
  local command="\${COMP_WORDS[1]}" task='' tasks='' flags='' valued='' names=() last='' from=2 place=0 i
  COMPREPLY=()
  # The shell takes '=' for a word of its own.
  [ "$word" != = ] || word=''
  [ "$before" != = ] || before="\${COMP_WORDS[COMP_CWORD - 2]}"
  for ((i = 2; i < COMP_CWORD; i++)); do
    if [ "\${COMP_WORDS[i]}" = --data ]; then
      data="\${COMP_WORDS[i + 1]}"
      [ "$data" != = ] || data="\${COMP_WORDS[i + 2]}"
      data="\${data/#\\~/$HOME}"
    fi
  done
`;

const TAIL = `  for ((i = from; i < COMP_CWORD; i++)); do
    case "\${COMP_WORDS[i]}" in
      --*) case " $valued " in *" \${COMP_WORDS[i]} "*) i=$((i + 1)); [ "\${COMP_WORDS[i]}" != = ] || i=$((i + 1)) ;; esac ;;
      -*) ;;
      *) place=$((place + 1)) ;;
    esac
  done
  case "$word" in
    -*) _kontiki_offer words "$flags --help" ;;
    *) _kontiki_offer "\${names[place]:-$last}" ;;
  esac
}
complete -F _kontiki kontiki
`;

export function buildBashCompletionScript(commands: readonly CommandDescription[]): string {
  const names = [...commands.map(({ name }) => name), 'help'];
  return [
    BASH_HEAD,
    `  if [ "$COMP_CWORD" = 1 ]; then _kontiki_offer words ${shellSingleQuote(names.join(' '))}; return; fi\n`,
    '  case "$command" in\n',
    ...commands.flatMap((one) => {
      const tasks = subcommandNamesOf(shellCompletionFormsOf(one));
      return tasks.length === 0 ? [] : [`    ${one.name}) tasks=${shellSingleQuote(tasks.join(' '))} ;;\n`];
    }),
    '  esac\n',
    '  if [ -n "$tasks" ]; then\n',
    '    if [ "$COMP_CWORD" = 2 ]; then _kontiki_offer words "$tasks"; return; fi\n',
    '    task="${COMP_WORDS[2]}" from=3\n',
    '  fi\n',
    '  case "$command $task" in\n',
    ...commands.flatMap((one) => shellCompletionFormsOf(one).map(branchOf)),
    '  esac\n',
    TAIL,
  ].join('');
}

function branchOf({ command, task = '', flags, names, isRepeated }: ShellCompletionForm): string {
  const all = Object.entries(flags);
  const valued = all.flatMap(([name, flag]) => {
    const offer = flagValueCompletion(name, flag);
    return offer === undefined ? [] : [{ name: `--${name}`, offer }];
  });
  const lines = [
    `flags=${shellSingleQuote(all.map(([name]) => `--${name}`).join(' '))}`,
    `valued=${shellSingleQuote(valued.map(({ name }) => name).join(' '))}`,
    `names=(${names.map(({ of }) => of).join(' ')})`,
    ...(isRepeated ? [`last=${names.at(-1)?.of ?? ''}`] : []),
    ...(valued.length === 0
      ? []
      : ['case "$before" in', ...valued.map(({ name, offer }) => `  ${name}) ${call(offer)}; return ;;`), 'esac']),
  ];
  return `    ${shellSingleQuote(`${command} ${task}`)})\n${lines.map((line) => `      ${line}\n`).join('')}      ;;\n`;
}

const call = (offer: ShellCompletionSource): string =>
  `_kontiki_offer ${offer.of}${offer.of === 'words' ? ` ${shellSingleQuote(offer.words.join(' '))}` : ''}`;
