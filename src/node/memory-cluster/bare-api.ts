/**
 * A cluster API over a given store, without a node around it. The simulator's search uses it where complete nodes would
 * be too slow.
 */
import type { Client } from '#src/client/client.ts';
import { createRegistry, type RegistryPorts } from '#src/server/registry/registry.ts';

type Ports = Pick<RegistryPorts, 'clock' | 'log' | 'random' | 'proposer' | 'reader' | 'isFederated'>;

/** Creates the API and returns a client with administrator permissions. */
export const createApiOnlyClient = (ports: Ports): Client =>
  createRegistry({ ...ports, config: { serviceCidr: '10.96.0.0/16' } }).clientFor({
    user: 'admin',
    groups: ['system:masters', 'system:authenticated'],
  });
