/** Changes the settings file of a node. Comments and all other settings stay. */
import { chmodSync, mkdirSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { Document } from 'yaml';
import { USED_TOKEN } from '#src/cluster/join.ts';
import { isThere } from '#src/host/cluster-files.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { readSettingsDocument, readTextFile } from '#src/host/user-files.ts';
import type { Settings } from './preflight.ts';

/** Returns the function that undoes the change. Faults: CONFIG_INVALID, CLI_CANNOT_WRITE. */
export async function editSettings(file: string, change: (settings: Document) => void): Promise<() => Promise<void>> {
  const before = isThere(file) ? readTextFile(file) : undefined;
  const settings = before === undefined ? new Document() : readSettingsDocument(file).document;
  // The package's file has only comments.
  if (settings.toJS() === null) settings.contents = settings.createNode({});
  change(settings);
  await writeSettings(file, settings.toString());
  return async () => (before === undefined ? rmSync(file, { force: true }) : await writeSettings(file, before));
}

export async function writeSettings(file: string, text: string): Promise<void> {
  mkdirSync(dirname(file), { recursive: true });
  // It may get a join token, and the package's file is readable for all.
  if (isThere(file)) chmodSync(file, 0o600);
  await writeOutput(file, text, { isSecret: true });
}

/** Gives the settings of a first start to a file that an earlier node of this machine may have left. */
export function applyFirstSettings(file: Document, settings: Settings): void {
  for (const key of ['role', 'join', 'peers']) file.delete(key);
  for (const [key, value] of Object.entries(settings) as [string, unknown][])
    if (typeof value === 'object' && value !== null && file.has(key))
      for (const [inner, one] of Object.entries(value)) file.setIn([key, inner], one);
    else file.set(key, file.createNode(value));
}

/**
 * For a command that has written a token, once the node has joined. A server removes it by itself only from a file in its data
 * directory, since another may be the operator's, with a permanent token.
 */
export async function forgetToken(file: string): Promise<void> {
  const token = settingsIn(file).join?.token;
  if (token !== undefined && token !== USED_TOKEN)
    await editSettings(file, (settings) => settings.setIn(['join', 'token'], USED_TOKEN));
}

/** Empty if there is no such file. Faults: CONFIG_INVALID. */
export function settingsIn(file: string | undefined): Partial<Settings> {
  if (file === undefined || !isThere(file)) return {};
  return (readSettingsDocument(file).document.toJS() as Partial<Settings> | null) ?? {};
}
