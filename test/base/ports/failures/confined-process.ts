/**
 * A program that attempts the operations that fail only without privileges, and prints the fault codes. confined.ts
 * starts it as root in its own network namespace, whose loopback device has no address.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { newIdentity, realMachine } from './machines.ts';

const NOBODY = 65_534;
const { crypto, transport, http, datagrams } = realMachine();
const identity = await newIdentity(crypto);
const ignore = (): void => undefined;
const serveHttp = (host: string, port: number): Promise<unknown> =>
  http.serve({ ...identity, clientAuthorityPem: identity.authorityPem, listen: [{ host, port }], handle: ignore });

const ATTEMPTS = {
  'open a file of root': () => createDisk(process.argv[2]!).open('a', { create: true }),
  'listen for peers on port 1': () =>
    transport.listen({ host: '0.0.0.0', port: 1, identity, frameBytesMax: 1000, accept: ignore }),
  'serve HTTP on port 1': () => serveHttp('0.0.0.0', 1),
  'serve HTTP without an address': () => serveHttp('::1', 0),
  'serve datagrams on port 1': () => datagrams.serve({ host: '0.0.0.0', port: 1, handle: ignore }),
  'serve datagrams without an address': () => datagrams.serve({ host: '::1', port: 0, handle: ignore }),
};
export type Attempt = keyof typeof ATTEMPTS;

process.setuid!(NOBODY);
const codes: Record<string, string> = {};
for (const [name, attempt] of Object.entries(ATTEMPTS))
  codes[name] = await attempt().then(
    () => 'no failure',
    (error: unknown) => (isKontikiError(error) ? error.code : String(error)),
  );
process.stdout.write(JSON.stringify(codes), () => process.exit(0));
