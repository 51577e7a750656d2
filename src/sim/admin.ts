/** Who the user is in a simulated cluster that has a registry, and no certificates. */
import type { Identity } from '#src/client/client.ts';

export const API_ONLY_CLUSTER_ADMIN: Identity = { user: 'admin', groups: ['system:masters', 'system:authenticated'] };
