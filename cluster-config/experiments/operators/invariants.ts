/** What must hold for the example operators. The password is random, so a comparison with other runs cannot judge it. */
import { hash } from 'node:crypto';

interface Seen {
  kind: string;
  metadata: { name: string };
  data?: { password?: string };
  status?: { checksum?: string };
}

export default {
  checksumMatches({ objects, isQuiet }: { objects: Seen[]; isQuiet: boolean }) {
    const databases = objects.filter(({ kind, status }) => kind === 'Database' && status?.checksum !== undefined);
    if (!isQuiet || databases.length === 0) return { notApplicable: 'no Database with a checksum is at rest' };
    for (const { metadata, status } of databases) {
      const secret = objects.find((one) => one.kind === 'Secret' && one.metadata.name === metadata.name);
      if (hash('sha256', secret?.data?.password ?? '') !== status?.checksum)
        return `Database/${metadata.name} has the checksum of another password than its Secret`;
    }
    return true;
  },
};
