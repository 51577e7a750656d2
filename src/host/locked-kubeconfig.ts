/**
 * Reads and writes the kubeconfig in a data directory. On a machine with an operator's key (locked-keys.ts), a node
 * locks the kubeconfig that it creates, because a readable one would give the disk's finder all that the key protects.
 * Commands unlock it with the same key. A file that is readable stays readable, since kubectl may be using it.
 */
import { existsSync } from 'node:fs';
import { decodeText } from '#src/base/text.ts';
import { openSealedBytes, sealBytes } from '#src/drivers/crypto/sealing.ts';
import { isFileLocked, lockedFileContent, readDecryptedKeyFile, readKeyEncryptionKey } from './locked-keys.ts';
import { writeOutputFile } from './output-file.ts';

/** Returns the text of a kubeconfig, whether it is locked or not. @throws KEY_FILE, and those of reading. */
export const readKubeconfigText = (path: string): string =>
  decodeText(readDecryptedKeyFile(path, { openNow: openSealedBytes }));

/** Writes a kubeconfig of a data directory. @throws KEY_FILE, CLI_CANNOT_WRITE. */
export async function writeNodeKubeconfig(path: string, text: string): Promise<void> {
  const key = !existsSync(path) || isFileLocked(path) ? readKeyEncryptionKey() : undefined;
  const content = key === undefined ? text : lockedFileContent(text, { sealNow: sealBytes }, key);
  await writeOutputFile(path, content, { isSecret: true });
}
