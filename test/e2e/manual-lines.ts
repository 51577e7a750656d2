/** Reads commands from the manual for tests that run them verbatim, and tracks which commands no test has used. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '#test/support/lab.ts';

const pageOf = (name: string): string => readFileSync(join(PROJECT, 'docs', name), 'utf8');

/** The commands in the fenced blocks of a text, without comments. */
function commandsIn(text: string): string[] {
  return [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)]
    .flatMap(([, language, block = '']) => (language === '' || language === 'sh' ? block.split(/(?<!\\)\n/) : []))
    .map((line) => line.replace(/ +# .*/, '').trim())
    .filter((line) => line !== '');
}

export class Manual {
  readonly #taken = new Set<string>();

  /** The commands below a heading, up to the next heading. */
  commands(page: string, heading: string): string[] {
    const commands = commandsIn(this.#section(page, heading));
    for (const command of commands) this.#taken.add(`${page}: ${command}`);
    return commands;
  }

  /** Finds a command by its beginning in the running text below a heading. */
  inText(page: string, heading: string, start: string): string {
    const spans = [...this.#section(page, heading).matchAll(/`([^`\n]+)`/g)].map(([, span = '']) => span);
    const found = spans.find((span) => span.startsWith(start));
    if (found === undefined) throw new Error(`'${heading}' in ${page} has no command that begins with '${start}'`);
    return found;
  }

  /** Returns the commands of a manual page that no test has fetched with `commands`. */
  untaken = (page: string): string[] =>
    commandsIn(pageOf(page)).filter((command) => !this.#taken.has(`${page}: ${command}`));

  #section(page: string, heading: string): string {
    const section = pageOf(page)
      .split(/^(?=#+ )/m)
      .find((part) => part.replace(/^#+ /, '').startsWith(heading));
    if (section === undefined) throw new Error(`${page} has no heading '${heading}'`);
    return section;
  }
}
