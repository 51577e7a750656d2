/** Contract tests that every implementation of the Transport port must pass. */
import type { ExecutionContext, TestFn } from 'ava';

import type { Crypto } from '#src/base/ports/crypto.ts';
import type { LinkKind, LinkTlsCredentials, Transport, TransportLink } from '#src/base/ports/transport.ts';

export interface TransportSetup {
  crypto: Crypto;
  /** The transport of the listening side. `client` is that of the connecting side. */
  server: Transport;
  client: Transport;
  /** The address at which the client reaches a listener on 127.0.0.1. */
  addressOf: (port: number) => string;
  /** Lets time pass until the promise settles. */
  run: <T>(promise: Promise<T>) => Promise<T>;
}

const frameBytesMax = 4 * 1024 * 1024;

async function identityOf(
  crypto: Crypto,
  authority: { certificatePem: string; privateKeyPem: string },
  name: string,
): Promise<LinkTlsCredentials> {
  const keys = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem: keys.publicKeyPem,
    commonName: name,
    organizations: ['kontiki:nodes'],
    usages: ['server', 'client'],
    validityDays: 1,
  });
  return { certificatePem, privateKeyPem: keys.privateKeyPem, authorityPem: authority.certificatePem };
}

export function transportContract(test: TestFn, name: string, make: () => TransportSetup): void {
  async function pair(t: ExecutionContext, setup: TransportSetup, kind: LinkKind = 'peer') {
    const { crypto, server, client, addressOf, run } = setup;
    const authority = await crypto.createAuthority({ commonName: 'peers', validityDays: 1 });
    const a = await identityOf(crypto, authority, 'a');
    const b = await identityOf(crypto, authority, 'b');
    const accepted = Promise.withResolvers<{ link: TransportLink; kind: LinkKind }>();
    const listener = await run(
      server.listen({
        host: '127.0.0.1',
        port: 0,
        identity: a,
        frameBytesMax,
        accept: (link, got) => accepted.resolve({ link, kind: got }),
      }),
    );
    // Closes the listener even if an assertion fails, because an open listener would keep the test run from exiting.
    t.teardown(() => run(listener.close()));
    const address = addressOf(listener.port);
    const options = { address, kind, identity: b, expectedCommonName: 'a', frameBytesMax, timeoutMs: 60_000 };
    const near = await run(client.connect(options));
    const far = await run(accepted.promise);
    return { near, far: far.link, kind: far.kind, listener, options, authority };
  }

  /**
   * Collects the next `count` frames of a link. They are copied because the bytes are valid only during the callback.
   */
  function frames(link: TransportLink, count: number): Promise<Uint8Array[]> {
    const got: Uint8Array[] = [];
    return new Promise((resolve) =>
      link.onFrame((frame) => {
        got.push(frame.slice());
        if (got.length === count) resolve(got);
      }),
    );
  }

  const closed = (link: TransportLink): Promise<string> => new Promise((resolve) => link.onClose(resolve));

  test(`${name}: both ends of a link identify each other by certificate, and the listener learns the link's kind`, async (t) => {
    const setup = make();
    const { near, far, kind, listener } = await pair(t, setup, 'bulk');
    t.is(near.peer.commonName, 'a');
    t.like(far.peer, { commonName: 'b', organizations: ['kontiki:nodes'] });
    t.is(kind, 'bulk');
    near.close('done');
    await setup.run(listener.close());
  });

  test(`${name}: frames arrive intact and in order in both directions, including those sent before a handler was set`, async (t) => {
    const setup = make();
    const { near, far, listener } = await pair(t, setup);
    const sizes = [1, 70_000, 0, 300, 1_000_000];
    for (const size of sizes) near.send(new Uint8Array(size).fill(size % 251));
    const got = await setup.run(frames(far, sizes.length));
    t.deepEqual(
      got.map((frame) => frame.length),
      sizes,
    );
    t.true(got.every((frame) => frame.every((byte) => byte === frame.length % 251)));
    far.send(new Uint8Array([7]));
    t.deepEqual([...((await setup.run(frames(near, 1)))[0] ?? [])], [7]);
    near.close('done');
    await setup.run(listener.close());
  });

  test(`${name}: changing a buffer after send() does not change the frame that arrives`, async (t) => {
    const setup = make();
    const { near, far, listener } = await pair(t, setup);
    const sizes = [20, 300, 40_000, 1_000_000];
    for (const size of sizes) {
      const buffer = Buffer.alloc(size, 1);
      near.send(buffer);
      buffer.fill(2);
    }
    const got = await setup.run(frames(far, sizes.length));
    t.true(got.every((frame) => frame.every((byte) => byte === 1)));
    near.close('done');
    await setup.run(listener.close());
  });

  test(`${name}: both ends see a close with its reason, after the frames sent before it`, async (t) => {
    const setup = make();
    const { near, far, listener } = await pair(t, setup);
    const arrived = frames(far, 1);
    const both = Promise.all([closed(near), closed(far)]);
    near.send(new Uint8Array([1]));
    near.close('enough of it');
    await setup.run(arrived);
    const [, atFar] = await setup.run(both);
    t.is(atFar, 'enough of it');
    t.notThrows(() => near.send(new Uint8Array([2])));
    await setup.run(listener.close());
  });

  test(`${name}: closing a listener closes the links that it accepted`, async (t) => {
    const setup = make();
    const { near, listener, options } = await pair(t, setup);
    const gone = closed(near);
    await setup.run(listener.close());
    await setup.run(gone);
    await t.throwsAsync(setup.run(setup.client.connect(options)), { code: 'NETWORK_UNREACHABLE' });
  });

  test(`${name}: listening on an address in use fails with an error that names the address`, async (t) => {
    const setup = make();
    const { near, listener, options } = await pair(t, setup);
    const again = setup.server.listen({
      host: '127.0.0.1',
      port: listener.port,
      identity: options.identity,
      frameBytesMax,
      accept: () => undefined,
    });
    await t.throwsAsync(setup.run(again), {
      code: 'NETWORK_ADDRESS_IN_USE',
      message: new RegExp(`127.0.0.1:${listener.port}`),
    });
    near.close('done');
    await setup.run(listener.close());
  });

  test(`${name}: renewed certificates apply to new links, and open links keep working`, async (t) => {
    const setup = make();
    const { crypto, run, client } = setup;
    const { near, far, listener, options } = await pair(t, setup);
    const next = await crypto.createAuthority({ commonName: 'next', validityDays: 1 });
    listener.renew(await identityOf(crypto, next, 'a'));
    await t.throwsAsync(run(client.connect(options)), { code: 'NETWORK_CERTIFICATE' });
    const link = await run(client.connect({ ...options, identity: await identityOf(crypto, next, 'b') }));
    t.is(link.peer.commonName, 'a');
    near.send(new Uint8Array([1, 2]));
    t.deepEqual([...((await run(frames(far, 1)))[0] ?? [])], [1, 2]);
    link.close('done');
  });

  test(`${name}: a link is rejected if a certificate comes from another authority or has an unexpected name`, async (t) => {
    const setup = make();
    const { near, listener, options, authority } = await pair(t, setup);
    const { crypto, client, run } = setup;
    const stranger = await identityOf(
      crypto,
      await crypto.createAuthority({ commonName: 'others', validityDays: 1 }),
      'b',
    );
    await t.throwsAsync(run(client.connect({ ...options, identity: stranger })), { code: 'NETWORK_CERTIFICATE' });
    const wrong = { ...options, expectedCommonName: 'c' };
    await t.throwsAsync(run(client.connect(wrong)), { code: 'NETWORK_CERTIFICATE', message: /'a', not 'c'/ });
    // Only the listener can detect this case: the client trusts the server, but presents a certificate that the server
    // does not trust.
    const half = { ...stranger, authorityPem: authority.certificatePem };
    const link = await run(client.connect({ ...options, identity: half })).catch((error: unknown) => error as Error);
    t.true(link instanceof Error, 'the link was opened');
    near.close('done');
    await setup.run(listener.close());
  });
}
