/** Edits a node's settings file, preserving comments and all other settings. */
import { chmodSync, mkdirSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { Document } from 'yaml';
import { USED_JOIN_TOKEN_PLACEHOLDER } from '#src/cluster/join.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readSettingsDocument, readTextFile } from '#src/host/user-files.ts';
import type { NodeSettingsFile } from './preflight.ts';

/**
 * Applies `change` to a settings file, and returns a function that undoes it.
 * @throws CONFIG_INVALID, CLI_CANNOT_WRITE.
 */
export async function editNodeSettingsFile(
  file: string,
  change: (settings: Document) => void,
): Promise<() => Promise<void>> {
  const before = pathExistsOrThrow(file) ? readTextFile(file) : undefined;
  const settings = before === undefined ? new Document() : readSettingsDocument(file).document;
  // The file shipped in the Debian package has only comments.
  if (settings.toJS() === null) settings.contents = settings.createNode({});
  change(settings);
  await writeNodeSettingsFile(file, settings.toString());
  return async () => (before === undefined ? rmSync(file, { force: true }) : await writeNodeSettingsFile(file, before));
}

export async function writeNodeSettingsFile(file: string, text: string): Promise<void> {
  mkdirSync(dirname(file), { recursive: true });
  // Restrict access first: the file may receive a join token, and the package installs it world-readable.
  if (pathExistsOrThrow(file)) chmodSync(file, 0o600);
  await writeOutputFile(file, text, { isSecret: true });
}

/** Applies the settings of a first start to a settings file that an earlier node on this machine may have left. */
export function applyFirstStartSettings(file: Document, settings: NodeSettingsFile): void {
  for (const key of ['role', 'join', 'peers']) file.delete(key);
  for (const [key, value] of Object.entries(settings) as [string, unknown][])
    if (typeof value === 'object' && value !== null && file.has(key))
      for (const [inner, one] of Object.entries(value)) file.setIn([key, inner], one);
    else file.set(key, file.createNode(value));
}

/**
 * Removes the join token that a command wrote to the settings, once the node has joined. A server node removes the
 * token by itself only from a file in its data directory, since any other file may belong to the operator and hold a
 * permanent token.
 */
export async function removeJoinTokenFromSettings(file: string): Promise<void> {
  const token = readNodeSettingsFile(file).join?.token;
  if (token !== undefined && token !== USED_JOIN_TOKEN_PLACEHOLDER)
    await editNodeSettingsFile(file, (settings) => settings.setIn(['join', 'token'], USED_JOIN_TOKEN_PLACEHOLDER));
}

/** Reads a settings file; the result is empty if the file does not exist. @throws CONFIG_INVALID. */
export function readNodeSettingsFile(file: string | undefined): Partial<NodeSettingsFile> {
  if (file === undefined || !pathExistsOrThrow(file)) return {};
  return (readSettingsDocument(file).document.toJS() as Partial<NodeSettingsFile> | null) ?? {};
}
