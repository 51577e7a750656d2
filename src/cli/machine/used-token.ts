/**
 * Removes the join token from a machine that has joined. Otherwise a stolen disk would let more machines join, possibly
 * as servers.
 */
import { rm } from 'node:fs/promises';
import { resolve, sep } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { USED_JOIN_TOKEN_PLACEHOLDER } from '#src/cluster/join.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readSettingsDocument } from '#src/host/user-files.ts';

export interface JoinTokenLocations {
  data: string;
  isAgent: boolean;
  /** The paths given with `--config` and `--join-token-file`; '' if the flag was not given. */
  settingsFile: string;
  tokenFile: string;
}

/**
 * Removes the used token from the node's files. On a server, which has all keys anyway, only files in its data
 * directory are changed: a token file elsewhere belongs to the operator, and other nodes may need it. Never rejects.
 */
export async function removeUsedJoinToken(
  { data, isAgent, settingsFile, tokenFile }: JoinTokenLocations,
  log: Log,
): Promise<void> {
  const isOwn = (file: string): boolean => resolve(file).startsWith(resolve(data) + sep);
  const stays = (file: string, why: string): void =>
    log.warn('this node has joined and no longer needs its join token; remove it from this machine', {
      file,
      reason: why,
    });
  let file = settingsFile;
  try {
    const settings = settingsFile === '' ? undefined : readSettingsDocument(settingsFile).document;
    const token = settings?.getIn(['join', 'token']);
    if (
      settings !== undefined &&
      token !== undefined &&
      token !== USED_JOIN_TOKEN_PLACEHOLDER &&
      (isAgent || isOwn(settingsFile))
    ) {
      // Keep the `join` section, because without it a node that has lost its data directory would bootstrap a new
      // cluster.
      settings.setIn(['join', 'token'], USED_JOIN_TOKEN_PLACEHOLDER);
      await writeOutputFile(settingsFile, settings.toString(), { isSecret: true });
    }
    const named = settings?.getIn(['join', 'tokenFile']);
    file = typeof named === 'string' ? named : tokenFile;
    if (!isAgent || file === '' || !pathExistsOrThrow(file)) return;
    if (isOwn(file)) await rm(file);
    else stays(file, 'the file is outside of the data directory');
  } catch (error) {
    stays(file, errorMessageOf(error));
  }
}
