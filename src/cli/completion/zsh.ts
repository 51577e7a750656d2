/** Generates the zsh completion script, to be installed as `_kontiki` in `fpath` or loaded with `source`. */
import {
  shellSingleQuote,
  subcommandNamesOf,
  flagValueCompletion,
  shellCompletionFormsOf,
  type CommandDescription,
  type ShellCompletionSource,
  type ShellCompletionForm,
} from './grammar.ts';

const ZSH_HEAD = `#compdef kontiki
# Completion of kontiki for zsh, made by 'kontiki completion zsh'.
_kontiki_nodes() {
  local data=.kontiki at=\${words[(I)--data]}
  (( at )) && data=\${words[at + 1]/#\\~/$HOME}
  compadd -- \${(u)\${(f)"$(sed -n '/^users:/q; s/^- name: kontiki-//p' $data/kubeconfig 2>/dev/null)"}}
}
_kontiki() {
`;
// A script in fpath is the body of the completion function; a sourced script must register itself with compdef.
const TAIL = `}
if [[ \${funcstack[1]} = _kontiki ]]; then _kontiki "$@"; else compdef _kontiki kontiki; fi
`;
const ACTIONS = { directory: '_files -/', file: '_files', node: '_kontiki_nodes', nothing: ' ' };

export function buildZshCompletionScript(commands: readonly CommandDescription[]): string {
  const entries = commands
    .map(({ name, summary }) => `    ${shellSingleQuote(`${escaped(name)}:${summary}`)}\n`)
    .join('');
  return [
    ZSH_HEAD,
    '  local -a commands=(\n',
    entries,
    '  )\n',
    '  if (( CURRENT == 2 )); then _describe command commands; return; fi\n',
    '  shift words; (( CURRENT-- ))\n',
    '  case $words[1] in\n',
    ...commands.map(branchOf),
    '  esac\n',
    TAIL,
  ].join('');
}

function branchOf(command: CommandDescription): string {
  const ways = shellCompletionFormsOf(command);
  const tasks = subcommandNamesOf(ways);
  if (tasks.length === 0) return `    ${command.name}) ${ways.map(argumentsOf).join('')} ;;\n`;
  return [
    `    ${command.name})\n`,
    `      if (( CURRENT == 2 )); then compadd -- ${tasks.join(' ')}; return; fi\n`,
    '      shift words; (( CURRENT-- ))\n',
    '      case $words[1] in\n',
    ...ways.map((way) => `        ${way.task}) ${argumentsOf(way)} ;;\n`),
    '      esac ;;\n',
  ].join('');
}

function argumentsOf({ flags, names, isRepeated }: ShellCompletionForm): string {
  const options = Object.entries(flags).map(([name, flag]) => {
    const offer = flagValueCompletion(name, flag);
    const value = offer === undefined ? '' : `:${escaped(flag.value ?? 'VALUE')}:${actionOf(offer)}`;
    return shellSingleQuote(`--${name}${offer === undefined ? '' : '='}[${escaped(flag.meaning)}]${value}`);
  });
  const places = names.map((offer, at) =>
    shellSingleQuote(`${isRepeated && at === names.length - 1 ? '*' : at + 1}:name:${actionOf(offer)}`),
  );
  return ['_arguments', ...options, shellSingleQuote('--help[show the flags]'), ...places].join(' ');
}

const actionOf = (offer: ShellCompletionSource): string =>
  offer.of === 'words' ? `(${offer.words.join(' ')})` : ACTIONS[offer.of];

/** Escapes brackets and colons, which would end a description in zsh's completion syntax. */
const escaped = (text: string): string => text.replaceAll(/[[\]:]/g, String.raw`\$&`);
