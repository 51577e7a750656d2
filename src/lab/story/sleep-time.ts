/** Reads from a container's command how long it runs, if all that takes time in it is `sleep`. Pure. */
import type { Container } from '#src/api/objects/container.ts';

const UNIT_MS: Readonly<Record<string, number>> = { '': 1000, s: 1000, m: 60_000, h: 3_600_000 };
const SLEEP = /(?<![\w-])sleep\s+(\d+(?:\.\d+)?)([smh]?)(?![\w.])/g;
/** With one of these, a script may sleep any number of times. */
const BRANCHES = /\b(while|until|for|if|case)\b|\|\||(?<![&>])&(?![&>])/;

/** Returns undefined if the command does not sleep, or not for a time that can be read from it. */
export function sleepTimeMsOf({ command = [], args = [] }: Pick<Container, 'command' | 'args'>): number | undefined {
  const script = [...command, ...args].join(' ');
  const sleeps = [...script.matchAll(SLEEP)];
  if (sleeps.length === 0 || BRANCHES.test(script)) return undefined;
  return sleeps.reduce((sum, [, count, unit = '']) => sum + Number(count) * UNIT_MS[unit]!, 0);
}
