/** Removes the join token from a machine that has joined. With it a stolen disk would let further machines in, perhaps as servers. */
import { rm } from 'node:fs/promises';
import { resolve, sep } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import { USED_TOKEN } from '#src/cluster/join.ts';
import { isThere } from '#src/host/cluster-files.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { readSettingsDocument } from '#src/host/user-files.ts';

export interface TokenPlaces {
  data: string;
  isAgent: boolean;
  /** The file of `--config`, and that of `--join-token-file`; '': none. */
  settingsFile: string;
  tokenFile: string;
}

/**
 * A server has all keys anyway, so only files in its data directory are changed. A token file elsewhere is the operator's, and other
 * nodes may need it. Never rejects.
 */
export async function removeUsedToken(
  { data, isAgent, settingsFile, tokenFile }: TokenPlaces,
  log: Log,
): Promise<void> {
  const isOwn = (file: string): boolean => resolve(file).startsWith(resolve(data) + sep);
  const stays = (file: string, why: string): void =>
    log.warn('this node has joined and no longer needs its join token; remove it from this machine', { file, why });
  let file = settingsFile;
  try {
    const settings = settingsFile === '' ? undefined : readSettingsDocument(settingsFile).document;
    const token = settings?.getIn(['join', 'token']);
    if (settings !== undefined && token !== undefined && token !== USED_TOKEN && (isAgent || isOwn(settingsFile))) {
      // Without `join`, a node that has lost its directory would begin a cluster of its own.
      settings.setIn(['join', 'token'], USED_TOKEN);
      await writeOutput(settingsFile, settings.toString(), { isSecret: true });
    }
    const named = settings?.getIn(['join', 'tokenFile']);
    file = typeof named === 'string' ? named : tokenFile;
    if (!isAgent || file === '' || !isThere(file)) return;
    if (isOwn(file)) await rm(file);
    else stays(file, 'the file is outside of the data directory');
  } catch (error) {
    stays(file, messageOf(error));
  }
}
