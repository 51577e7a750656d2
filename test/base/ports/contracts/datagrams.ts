/**
 * Contract tests that every implementation of the Datagrams port must pass. Each call to `make` returns another process
 * on the same machine.
 */
import type { TestFn } from 'ava';

import type { Datagrams } from '#src/base/ports/datagrams.ts';

export function datagramsContract(
  test: TestFn,
  name: string,
  make: () => { datagrams: Datagrams; within: <T>(work: Promise<T>) => Promise<T> },
): void {
  const host = '127.0.0.1';
  const any = (): boolean => true;

  for (const transport of ['udp', 'tcp'] as const)
    test(`${name}: a query over ${transport} returns the accepted response, and the server sees the client's address`, async (t) => {
      const { datagrams, within } = make();
      const server = await datagrams.serve({
        host,
        port: 0,
        handle(message, client, answer) {
          t.is(client.transport, transport);
          t.is(client.address, host);
          answer(Uint8Array.from(message, (byte) => byte + 1));
        },
      });
      const target = { host, port: server.port };
      const message = new Uint8Array(transport === 'tcp' ? 60_000 : 500).fill(7);
      const reply = await within(
        datagrams.ask({ target, transport, message, accept: (bytes) => bytes[0] === 8, timeoutMs: 5000 }),
      );
      t.deepEqual(Uint8Array.from(reply), message.fill(8));
      await server.close();
      await t.throwsAsync(within(datagrams.ask({ target, transport, message, accept: any, timeoutMs: 5000 })), {
        code: 'DATAGRAM_UNREACHABLE',
      });
    });

  test(`${name}: a query that cannot be sent fails with DATAGRAM_UNREACHABLE`, async (t) => {
    const { datagrams, within } = make();
    // The host is not an IP address, so the query fails before it reaches the kernel.
    const asked = { target: { host: 'nowhere', port: 53 }, transport: 'udp', message: Uint8Array.of(1) } as const;
    await t.throwsAsync(within(datagrams.ask({ ...asked, accept: any, timeoutMs: 5000 })), {
      code: 'DATAGRAM_UNREACHABLE',
    });
  });

  test(`${name}: a query without an acceptable response fails with DATAGRAM_TIMEOUT`, async (t) => {
    const { datagrams, within } = make();
    const server = await datagrams.serve({ host, port: 0, handle: (_, __, answer) => answer(Uint8Array.of(1)) });
    const asked = { target: { host, port: server.port }, transport: 'udp', message: Uint8Array.of(1) } as const;
    await t.throwsAsync(within(datagrams.ask({ ...asked, accept: () => false, timeoutMs: 50 })), {
      code: 'DATAGRAM_TIMEOUT',
    });
    await server.close();
  });

  test(`${name}: servers can share a port only if all set \`shared\`, and the port keeps working when one closes`, async (t) => {
    const { datagrams, within } = make();
    const options = {
      host,
      handle: (_: unknown, __: unknown, answer: (reply: Uint8Array) => void) => answer(Uint8Array.of(1)),
    };
    const first = await datagrams.serve({ ...options, port: 0, shared: true });
    const second = await datagrams.serve({ ...options, port: first.port, shared: true });
    await t.throwsAsync(datagrams.serve({ ...options, port: first.port }), {
      code: 'DATAGRAM_ADDRESS_IN_USE',
      message: new RegExp(`127.0.0.1:${first.port} is in use`),
    });
    await first.close();
    const target = { host, port: first.port };
    for (let i = 0; i < 10; i += 1)
      t.is(
        (
          await within(
            datagrams.ask({ target, transport: 'udp', message: Uint8Array.of(i), accept: any, timeoutMs: 5000 }),
          )
        ).length,
        1,
      );
    await second.close();
  });
}
