/**
 * Finds the nodes that systemd runs on this machine by reading the unit files, since a stopped node has no process to
 * query. Every command without `--data` may run this code, so it only reads files.
 */
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { hasSystemd } from '#src/host/supervisor.ts';
import { SYSTEMD_UNIT_NAME } from './unit.ts';

/** The folder for the administrator's units. */
export const SYSTEMD_ADMIN_UNIT_FOLDER = '/etc/systemd/system';
/** The systemd unit directories, in order of precedence. */
const UNIT_FOLDERS = [
  SYSTEMD_ADMIN_UNIT_FOLDER,
  '/run/systemd/system',
  '/usr/lib/systemd/system',
  '/lib/systemd/system',
];

export interface InstalledSystemdUnit {
  name: string;
  /** The unit file, then its drop-ins. */
  files: string[];
  /** The leading words of `ExecStart` that start the Kontiki program. */
  program: string[];
  data: string;
  /** The path of the settings file, or undefined if the unit passes the settings as flags. */
  settings: string | undefined;
}

/**
 * Whether `KONTIKI_SYSTEMD=off` is set, in which case commands neither look for nor install a systemd node. Tests set
 * it.
 */
export const isSystemdOff = (): boolean => process.env['KONTIKI_SYSTEMD'] === 'off';

/** The units that start a node, `kontiki.service` first. */
export function installedSystemdUnits(): InstalledSystemdUnit[] {
  return isSystemdOff() || !hasSystemd() ? [] : findNodeSystemdUnits(UNIT_FOLDERS);
}

/** The units that run a node in this data directory. */
export const systemdUnitsOfDirectory = (directory: string): InstalledSystemdUnit[] =>
  installedSystemdUnits().filter((unit) => isSamePath(unit.data, directory) && unitHasConfiguredNode(unit));

/**
 * Finds the systemd units in these directories that start a node. Units with names other than `kontiki.service` are
 * searched for only in the first directory.
 */
export function findNodeSystemdUnits(folders: readonly string[]): InstalledSystemdUnit[] {
  const others = namesIn(folders[0] ?? '').filter((name) => name.endsWith('.service'));
  return [...new Set([SYSTEMD_UNIT_NAME, ...others])].flatMap((name) => {
    const file = folders.map((folder) => join(folder, name)).find((path) => existsSync(path));
    if (file === undefined) return [];
    const dropIns = folders.flatMap((folder) =>
      namesIn(join(folder, `${name}.d`))
        .filter((one) => one.endsWith('.conf'))
        .map((one) => ({ one, path: join(folder, `${name}.d`, one) })),
    );
    const files = [file, ...dropIns.toSorted((a, b) => (a.one < b.one ? -1 : 1)).map(({ path }) => path)];
    const node = nodeIn(name, files.map((path) => textOf(path) ?? '').join('\n'));
    return node === undefined ? [] : [{ name, files, ...node }];
  });
}

/**
 * Whether a unit has a configured node. False for the Debian package's unit before the first `up` or `join`, when its
 * settings file has only comments.
 */
export function unitHasConfiguredNode({ settings }: InstalledSystemdUnit): boolean {
  if (settings === undefined) return true;
  // An unreadable settings file is assumed to be configured, because other users cannot read a node's settings.
  return existsSync(settings) && /^\s*[^#\s]/m.test(textOf(settings) ?? 'unreadable');
}

export const isSamePath = (a: string, b: string): boolean => realPathOf(a) === realPathOf(b);

/** The value of a flag in a command line. */
export function findFlagValue(words: readonly string[], flag: string): string | undefined {
  const at = words.indexOf(flag);
  return at === -1 ? words.find((word) => word.startsWith(`${flag}=`))?.slice(flag.length + 1) : words[at + 1];
}

/**
 * Parses the node's program and paths from a unit's text. Returns undefined if the unit starts something else or takes
 * its paths from variables.
 */
function nodeIn(name: string, unit: string): Omit<InstalledSystemdUnit, 'name' | 'files'> | undefined {
  const lines = unit
    .replaceAll(/^\s*[#;].*\n/gm, '')
    .replaceAll('\\\n', ' ')
    .split('\n');
  const last = (key: string): string =>
    lines.flatMap((line) => new RegExp(`^\\s*${key}\\s*=(.*)`).exec(line)?.[1] ?? []).at(-1) ?? '';
  const words = wordsOf(last('ExecStart').replace(/^\s*[-+!:]*/, ''));
  const at = words.findIndex((word) => word === 'server' || word === 'agent');
  const program = words.slice(0, Math.max(at, 0));
  const folder = last('WorkingDirectory').trim().replace(/^-/, '') || '/';
  // A checkout may be in any directory, so the unit's name is checked too.
  if (![name, ...program, folder].some((word) => word.includes('kontiki'))) return undefined;
  const data = findFlagValue(words, '--data');
  const settings = findFlagValue(words, '--config');
  if (
    at === -1 ||
    data === undefined ||
    [data, settings ?? ''].some((path) => /[$%]/.test(path.replaceAll(/\$\$|%%/g, '')))
  )
    return undefined;
  const pathOf = (word: string): string => resolve(folder, unescaped(word));
  return { program: program.map(unescaped), data: pathOf(data), settings: settings && pathOf(settings) };
}

const unescaped = (word: string): string => word.replaceAll(/([$%])\1/g, '$1');

const wordsOf = (line: string): string[] =>
  (line.match(/(?:"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'])+/g) ?? []).map((word) =>
    word.replaceAll(/"((?:\\.|[^"\\])*)"|'([^']*)'/g, (_all, double?: string, single?: string) =>
      double === undefined ? (single ?? '') : double.replaceAll(/\\(.)/g, '$1'),
    ),
  );

function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    return []; // The directory does not exist.
  }
}

function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined; // The file belongs to another user, or is a dangling link.
  }
}

function realPathOf(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return resolve(path); // The path does not exist yet.
  }
}
