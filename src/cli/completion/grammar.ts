/**
 * What can be typed after `kontiki`, from the tables with which the commands read their flags and print their help. Pure.
 * Read next: zsh.ts and ../commands/completion.ts, each of which writes it down for one shell.
 */
import type { Form } from '../help.ts';
import type { Flag, FlagTable } from '../usage.ts';

/** What a shell offers for a word. `node`: the names in the cluster's kubeconfig, which needs no node that answers. */
export type Offer = { of: 'directory' | 'file' | 'node' | 'nothing' } | { of: 'words'; words: readonly string[] };

/** One way to call a command, with its task if it has several: `token create`. */
export interface Way {
  command: string;
  task?: string;
  flags: FlagTable;
  /** For the words after command and task. */
  names: readonly Offer[];
  /** The last of these may be given any number of times. */
  isRepeated: boolean;
}

export interface CommandDescription {
  name: string;
  summary: string;
  forms: readonly Form[];
}

/** Placeholders in the usage of a command: `FILE`, `[NAME]`, `TYPE/NAME`. */
const OFFERS: Readonly<Record<string, Offer>> = {
  DIR: { of: 'directory' },
  FILE: { of: 'file' },
  NAME: { of: 'node' },
};
const NOTHING: Offer = { of: 'nothing' };
const TASKS = /^[a-z|]+$/;

export function waysOf({ name: command, forms }: CommandDescription): Way[] {
  const ways = new Map<string, Way>();
  for (const { names, flags } of forms) {
    const [first = '', ...rest] = names.split(' ');
    const isTasks = TASKS.test(first);
    // `server --data DIR …` shows flags that are needed, not names.
    const places = (isTasks ? rest : names.startsWith('--') ? [] : [first, ...rest]).filter((word) => word !== '');
    for (const task of isTasks ? first.split('|') : ['']) {
      const known = ways.get(task);
      const isRepeated = places.at(-1) === '...]';
      const named = places.filter((word) => !word.startsWith('...')).map((word) => offerFor(word));
      ways.set(task, {
        command,
        ...(task === '' ? {} : { task }),
        flags: { ...known?.flags, ...flags },
        names: known === undefined ? named : known.names,
        isRepeated: isRepeated || known?.isRepeated === true,
      });
    }
  }
  return [...ways.values()];
}

const offerFor = (place: string): Offer => OFFERS[place.replaceAll(/[[\]]/g, '')] ?? NOTHING;

/** What fits behind a flag; undefined for one without a value. */
export function valueOffer(name: string, { type, value, choices }: Flag): Offer | undefined {
  if (type === 'boolean') return undefined;
  if (choices !== undefined) return { of: 'words', words: choices };
  if (name === 'node') return { of: 'node' };
  // Elsewhere a NAME behind a flag is a new one.
  return value === 'NAME' ? NOTHING : (OFFERS[value ?? ''] ?? NOTHING);
}

export const tasksOf = (ways: readonly Way[]): string[] => ways.flatMap(({ task }) => task ?? []);

/** Between single quotes, as all three shells read it. Texts of ours have no backslash. */
export const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;
