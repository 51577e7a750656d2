/** What must hold for the example operators. The password is random, so a comparison with other runs cannot judge it. */
import { hash } from 'node:crypto';

interface Seen {
  kind: string;
  metadata: { name: string };
  data?: { password?: string };
  status?: { checksum?: string };
}

export function checksumMatches({ objects, isSettled }: { objects: Seen[]; isSettled: boolean }): string | undefined {
  if (!isSettled) return undefined;
  for (const { kind, metadata, status } of objects) {
    if (kind !== 'Database' || status?.checksum === undefined) continue;
    const secret = objects.find((one) => one.kind === 'Secret' && one.metadata.name === metadata.name);
    if (hash('sha256', secret?.data?.password ?? '') !== status.checksum)
      return `Database/${metadata.name} has the checksum of another password than its Secret`;
  }
  return undefined;
}
