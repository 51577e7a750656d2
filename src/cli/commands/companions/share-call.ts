/** `kontiki share-call`: makes one of a node's calls to a Pod's volume on a share (src/drivers/volumes/share-calls.ts). */
import { serveShareCall } from '#src/drivers/volumes/share-process.ts';
import { UsageError } from '../../usage.ts';

export function shareCallCommand(): number {
  if (process.send === undefined) throw new UsageError('nodes start this command themselves, for volumes on a share');
  serveShareCall();
  return 0;
}
