/** Parses a log line: strips terminal codes, and extracts its level and fields. */

/** Matches escape sequences (ECMA-48), and control characters except tabs and line ends. */
const CODES =
  /\u001B(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001B]*(?:\u0007|\u001B\\)|[@-Z\\-_])|[\u0000-\u0008\u000B-\u001F\u007F]/g;

export const stripTerminalCodes = (text: string): string => text.replace(CODES, '');

export type DetectedLogLevel = 'error' | 'warning' | 'info' | 'debug';

/** The level names that common programs use, in lower case. */
const WORDS: Readonly<Record<string, DetectedLogLevel>> = {
  ...Object.fromEntries(
    ['emerg', 'alert', 'crit', 'critical', 'fatal', 'panic', 'error', 'err'].map((w) => [w, 'error']),
  ),
  ...Object.fromEntries(['warning', 'warn'].map((w) => [w, 'warning'])),
  ...Object.fromEntries(['notice', 'info', 'information', 'log'].map((w) => [w, 'info'])),
  ...Object.fromEntries(['debug', 'trace', 'verbose'].map((w) => [w, 'debug'])),
};
/** The letters that klog begins its lines with: E0131 09:00:00. */
const KLOG: Readonly<Record<string, DetectedLogLevel>> = { E: 'error', F: 'error', W: 'warning', I: 'info' };
/** The numeric levels of pino and bunyan. */
const NUMBERS: readonly [from: number, level: DetectedLogLevel][] = [
  [50, 'error'],
  [40, 'warning'],
  [30, 'info'],
  [0, 'debug'],
];
/** How many characters at the start of a line are searched for a level, which usually appears next to the time. */
const START_CHARACTERS = 120;
/** Matches a level given as a field: `level=warn`, `"severity":"ERROR"`, `"level":40`. */
const NAMED = /["']?\b(?:level|lvl|severity|loglevel)["']?\s*[:=]\s*["']?(\w+)/i;
/**
 * Matches a standalone level in capitals or in brackets. A bare lower-case "error" is not matched, since it also occurs
 * in ordinary messages.
 */
const ALONE =
  /(?:^|[\s[(|])(EMERG|ALERT|CRIT|CRITICAL|FATAL|PANIC|ERROR|ERR|WARNING|WARN|NOTICE|INFO|DEBUG|TRACE)(?=$|[\s\]):|])|[[(](emerg|alert|crit|critical|fatal|panic|error|warning|warn|notice|info|debug|trace)[\])]/;

/** Returns the log level of a line; undefined if the line has none. */
export function detectLineLevel(text: string): DetectedLogLevel | undefined {
  const [, named] = NAMED.exec(text) ?? [];
  if (named !== undefined) {
    const number = Number(named);
    const level = Number.isNaN(number) ? WORDS[named.toLowerCase()] : NUMBERS.find(([from]) => number >= from)?.[1];
    if (level !== undefined) return level;
  }
  const [, letter] = /^([EFWI])\d{4} \d\d:/.exec(text) ?? [];
  if (letter !== undefined) return KLOG[letter];
  const [, capitals, bracketed] = ALONE.exec(text.slice(0, START_CHARACTERS)) ?? [];
  return WORDS[(capitals ?? bracketed ?? '').toLowerCase()];
}

/** The fields of a line that is JSON, or ends with it. Undefined if it is plain text. */
export function parseJsonLogFields(
  text: string,
): { before: string; fields: [name: string, value: string][] } | undefined {
  const from = text.indexOf('{');
  if (from === -1 || !text.trimEnd().endsWith('}')) return undefined;
  try {
    const value: unknown = JSON.parse(text.slice(from));
    if (typeof value !== 'object' || value === null) return undefined;
    const fields = Object.entries(value).map(([name, its]): [string, string] => [
      name,
      typeof its === 'string' ? its : JSON.stringify(its, undefined, 2),
    ]);
    return fields.length === 0 ? undefined : { before: text.slice(0, from).trim(), fields };
  } catch {
    return undefined;
  }
}
