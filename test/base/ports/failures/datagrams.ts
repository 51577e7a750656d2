/** Provokes the failures of the port Datagrams. */
import type { ExecutionContext } from 'ava';
import type { DatagramServer } from '#src/base/ports/datagrams.ts';
import type { PortFailures } from '../contracts/failures.ts';
import { confined } from './confined.ts';
import { HOST, PATIENCE_MS, realMachine, SHORT_MS, simulatedMachine, type Machine } from './machines.ts';

/** The failures of the real datagram driver, as `operation CODE`. */
const DATAGRAM_FAILURES = [
  'serve DATAGRAM_ADDRESS_IN_USE',
  'serve DATAGRAM_PERMISSION',
  'serve DATAGRAM_ADDRESS',
  'ask DATAGRAM_TIMEOUT',
  'ask DATAGRAM_UNREACHABLE',
] as const;

const serve = ({ datagrams }: Machine, port = 0): Promise<DatagramServer> =>
  datagrams.serve({ host: HOST, port, handle: () => undefined });

function ask({ datagrams, run }: Machine, port: number, timeoutMs: number): Promise<unknown> {
  const message = Uint8Array.of(1);
  return run(datagrams.ask({ target: { host: HOST, port }, transport: 'udp', message, accept: () => true, timeoutMs }));
}

const onAny = (make: () => Machine) => ({
  async 'serve DATAGRAM_ADDRESS_IN_USE'(t: ExecutionContext) {
    const machine = make();
    const server = await serve(machine);
    t.teardown(() => server.close());
    return serve(machine, server.port);
  },
  async 'ask DATAGRAM_TIMEOUT'(t: ExecutionContext) {
    const machine = make();
    const server = await serve(machine);
    t.teardown(() => server.close());
    return ask(machine, server.port, SHORT_MS);
  },
  async 'ask DATAGRAM_UNREACHABLE'() {
    const machine = make();
    const server = await serve(machine);
    await server.close();
    return ask(machine, server.port, PATIENCE_MS);
  },
});

export const datagramFailures: PortFailures<(typeof DATAGRAM_FAILURES)[number]> = {
  port: 'datagrams',
  failures: DATAGRAM_FAILURES,
  sources: ['src/drivers/datagrams/datagrams.ts'],
  codes: /^DATAGRAM_/,
  real: {
    ...onAny(realMachine),
    'serve DATAGRAM_PERMISSION': confined('serve datagrams on port 1'),
    'serve DATAGRAM_ADDRESS': confined('serve datagrams without an address'),
  },
  simulated: {
    ...onAny(simulatedMachine),
    'serve DATAGRAM_PERMISSION': () => serve(simulatedMachine('no permission')),
    'serve DATAGRAM_ADDRESS': () => serve(simulatedMachine('no such address')),
  },
};
