/** Turns the names among a fault's hosts into addresses. They are looked up once, by the node's resolver. */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import type { FaultHost } from '#src/base/fault-request.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

/** @throws POD_FAULT_REFUSED. */
export async function withResolvedHosts<T extends { hosts?: readonly FaultHost[] | undefined }>(fault: T): Promise<T> {
  return fault.hosts === undefined ? fault : { ...fault, hosts: (await Promise.all(fault.hosts.map(resolve))).flat() };
}

async function resolve(given: FaultHost): Promise<FaultHost[]> {
  const [address = '', length] = given.host.split('/');
  const family = isIP(address);
  if (family !== 0 && Number(length ?? 0) <= (family === 4 ? 32 : 128)) return [given];
  const found = await lookup(given.host, { all: true }).catch((error: unknown) => {
    const message = `'hosts' has ${given.host}, which is no address or range, and no name that the node resolves: ${errorMessageOf(error)}`;
    throw new KontikiError('POD_FAULT_REFUSED', message, 'never');
  });
  return found.map((one) => ({ ...given, host: one.address }));
}
