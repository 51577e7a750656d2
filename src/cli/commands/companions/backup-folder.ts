/** `kontiki backup-folder`: makes a node's calls to a folder of backups (src/host/backup-folders/backup-folders.ts). */
import { serveBackupFolder } from '#src/host/backup-folders/folder-process.ts';
import { keepFreedMemory } from '#src/host/malloc.ts';
import { UsageError } from '../../usage.ts';

export function backupFolderCommand(): number {
  if (process.send === undefined) throw new UsageError('nodes start this command themselves, for backups to a folder');
  // With the malloc thresholds that this process inherits, each pack would get new pages. It ends when it is idle.
  keepFreedMemory();
  serveBackupFolder();
  return 0;
}
