/** `kontiki version`: prints the versions that belong in a bug report. */
import { findProgramCommit } from '#src/host/commit.ts';
import { STORE_COMMAND_VERSIONS } from '#src/consensus/store/codec.ts';
import { formatKontikiVersion, versionInfo } from '#src/node/version.ts';
import { JSON_FLAG, readFlags } from '../usage.ts';

export const VERSION_FLAGS = { json: JSON_FLAG };

export function versionCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, VERSION_FLAGS);
  const commit = findProgramCommit();
  const { gitVersion } = versionInfo(commit);
  const { min, max } = STORE_COMMAND_VERSIONS;
  const info = {
    version: formatKontikiVersion(commit),
    kubernetes: gitVersion,
    commandVersions: { min, max },
    node: process.versions.node,
  };
  if (flags.values['json'] === true) console.log(JSON.stringify(info, null, 2));
  else
    console.log(
      `kontiki ${formatKontikiVersion(commit)}, serves Kubernetes ${gitVersion}, command versions ${min} to ${max}, node ${process.versions.node}`,
    );
  return Promise.resolve(0);
}
