/**
 * `kontiki config check FILE`: reports the errors in a node's settings file, with line numbers, before a node rejects
 * the file.
 */
import { isMap, isScalar, type Document, type LineCounter } from 'yaml';
import { parseNodeConfig } from '#src/node/settings/config.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { readSettingsDocument } from '#src/host/user-files.ts';
import { addressRangeSettingMistakes } from '#src/node/settings/range-conflicts.ts';
import { InvalidSettingError } from '#src/node/settings/setting-row.ts';
import { inlineSettingsFiles } from './node-settings.ts';
import { JSON_FLAG, readFlags, requireSubcommand } from '../../usage.ts';

export const CONFIG_CHECK_FLAGS = { json: JSON_FLAG };

/**
 * The maximum number of validation passes. Each error costs another pass over the whole file, and an error that hides
 * others costs a few more.
 */
const CHECKS_MAX = 200;

export function checkSettingsCommand([given, ...rest]: string[]): Promise<number> {
  requireSubcommand(given, ['check']);
  const flags = readFlags(rest, CONFIG_CHECK_FLAGS, 1);
  const [file = ''] = flags.positionals;
  // This throws, with the line number, if the file is not valid YAML.
  const { document, lines } = readSettingsDocument(file, 'the file');
  const findings = findingsIn(document.toJS())
    .map((one) => ({ line: lineOf(document, lines, one.field), ...one }))
    .toSorted((a, b) => a.line - b.line);
  if (flags.values['json'] === true) console.log(JSON.stringify(findings, null, 2));
  else for (const { line, message } of findings) console.log(`${file}:${line}: ${message}`);
  if (findings.length === 0 && flags.values['json'] !== true) console.log(`${file} is valid`);
  return Promise.resolve(findings.length === 0 ? 0 : 1);
}

interface Finding {
  field: string;
  message: string;
}

/** Valid placeholder values for required settings. */
const STAND_INS: Record<string, unknown> = {
  name: 'a',
  api: { port: 1 },
  'api.port': 1,
  peer: { port: 2 },
  'peer.port': 2,
  'join.server': 'https://a',
  'join.token': 'a',
  'audit.policy': { apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules: [{ level: 'None' }] },
};
/** Maps each setting that names a file to the setting that receives the file's content. */
const OF_FILES: Record<string, string> = { 'join.tokenFile': 'join.token', 'audit.policyFile': 'audit.policy' };
/** A valid placeholder element for address lists. */
const ELEMENT = '192.0.2.1';

/**
 * Collects all errors in the settings. Validation stops at the first error, so each invalid setting is removed or
 * replaced with a valid value before validating again.
 */
function findingsIn(settings: unknown): Finding[] {
  const findings: Finding[] = [];
  const times = new Map<string, number>();
  const left = structuredClone(settings);
  for (let checks = 0; checks < CHECKS_MAX; checks += 1) {
    const finding = firstIn(left);
    if (finding === undefined) break;
    const { field } = finding;
    const before = times.get(field) ?? 0;
    times.set(field, before + 1);
    if (before === 0) findings.push(finding);
    // If the setting cannot be repaired on its own, for example because other settings contradict it, its enclosing
    // section is removed.
    const place = field.split('.').slice(0, before === 0 ? undefined : -before);
    if (place.length === 0) break;
    mend(left, place.join('.'));
    if (OF_FILES[field] !== undefined) mend(left, OF_FILES[field]);
  }
  return findings;
}

function firstIn(settings: unknown): Finding | undefined {
  try {
    const { ranges } = parseNodeConfig(inlineSettingsFiles(settings, { values: {}, positionals: [] }));
    return addressRangeSettingMistakes(ranges)[0];
  } catch (error) {
    if (isKontikiError(error, 'AUDIT_POLICY')) return { field: 'audit.policyFile', message: error.message };
    if (!isKontikiError(error, 'CONFIG_INVALID')) throw error;
    return { field: error instanceof InvalidSettingError ? error.field : '', message: error.message };
  }
}

/**
 * Returns the key that the field path starts with. Keys may contain dots, as label keys do, so the longest match wins.
 */
function keyIn(names: readonly string[], field: string): string | undefined {
  return names
    .filter((name) => field === name || (/^[.[]/.test(field.slice(name.length)) && field.startsWith(name)))
    .toSorted((a, b) => b.length - a.length)[0];
}

/** Returns the rest of a field path after `name`, treating `upstream[0]` like `upstream.0`. */
const behind = (field: string, name: string): string => field.slice(name.length + 1).replace(/^(\d+)\]/, '$1');

function mend(settings: unknown, field: string, path = field): void {
  if (typeof settings !== 'object' || settings === null) return;
  const values = settings as Record<string, unknown>;
  const key = keyIn(Object.keys(values), field) ?? field;
  if (key !== field) mend(values[key], behind(field, key), path);
  else if (Array.isArray(settings)) settings[Number(key)] = ELEMENT;
  else if (STAND_INS[path] === undefined) delete values[key];
  else values[key] = structuredClone(STAND_INS[path]);
}

/** The line of the setting, or of the mapping in which it is missing. */
function lineOf(document: Document, lines: LineCounter, field: string): number {
  let node: unknown = document.contents;
  let rest = field;
  let line = 1;
  while (isMap(node)) {
    const names = node.items.map(({ key }) => (isScalar(key) ? String(key.value) : ''));
    const name = keyIn(names, rest);
    if (name === undefined) break;
    const pair = node.items[names.indexOf(name)];
    if (isScalar(pair?.key) && pair.key.range) line = lines.linePos(pair.key.range[0]).line;
    node = pair?.value;
    rest = behind(rest, name);
  }
  return line;
}
