/**
 * Runs the VolumeNetwork contract tests on the real driver and the simulated one. The port's failures are tested in
 * failures.test.ts.
 */
import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeConnection, VolumeContentHandler, VolumePeerIdentity } from '#src/base/ports/volume-network.ts';
import { collect, realPair, simulatedPair } from './volume-networks.ts';

const closeOf = (connection: VolumeConnection): Promise<void> => new Promise((resolve) => connection.onClose(resolve));

for (const [side, makePair] of [
  ['real', realPair],
  ['simulated', simulatedPair],
] as const) {
  test(`${side} volume network: a connection identifies its caller, and delivers bytes in order in both directions`, async (t) => {
    const pair = await makePair(t);
    const callers: VolumePeerIdentity[] = [];
    const { port } = await pair.listen({
      linked(caller, accepted) {
        callers.push(caller);
        accepted.onData((chunk) => accepted.write([chunk]));
      },
    });
    const parts = Array.from({ length: 50 }, (_, at) => Buffer.alloc(4096, at));
    const sent = Buffer.concat(parts);
    const connection: VolumeConnection = pair.caller.connect(pair.destination(port), () => connection.write(parts));
    let echoed = Buffer.alloc(0);
    connection.onData((chunk) => {
      echoed = Buffer.concat([echoed, chunk]);
      if (echoed.length >= sent.length) connection.close();
    });
    await pair.run(closeOf(connection));
    t.true(echoed.equals(sent));
    t.deepEqual(callers, [{ node: 'a', isAgent: false }]);
  });

  test(`${side} volume network: closing a listener ends the connections that it accepted`, async (t) => {
    const pair = await makePair(t);
    const accepted = Promise.withResolvers<void>();
    const listening = await pair.listen({ linked: () => accepted.resolve() });
    const connection = pair.caller.connect(pair.destination(listening.port), () => undefined);
    connection.onData(() => t.fail('nothing was sent'));
    const closed = closeOf(connection);
    await pair.run(accepted.promise);
    t.is(listening.connections, 1);
    listening.close();
    await pair.run(closed);
    t.true(connection.isClosed);
  });

  test(`${side} volume network: a connection closes without opening if a different node listens at the address`, async (t) => {
    const pair = await makePair(t);
    const { port } = await pair.listen({ linked: () => undefined });
    let wasOpened = false;
    const connection: VolumeConnection = pair.caller.connect({ ...pair.destination(port), node: 'c' }, () => {
      wasOpened = true;
      connection.close();
    });
    await pair.run(closeOf(connection));
    t.false(wasOpened);
  });

  test(`${side} volume network: a volume content request yields the data chunks, and then the result or the KontikiError`, async (t) => {
    const pair = await makePair(t);
    const piece = { offset: 4096, bytes: Buffer.alloc(4096, 7) };
    const answerer: VolumeContentHandler = async function* (request) {
      yield await Promise.resolve(piece);
      if ('shallFail' in request) throw new KontikiError('VOLUME_FULL', 'the disk is full', 'later');
      return { request };
    };
    const to = pair.destination((await pair.listen({ contentHandlerFor: () => answerer })).port);
    const ask = (request: object, node = to.node) =>
      pair.run(collect(pair.caller.askContent({ ...to, node }, request)));
    const { pieces, result } = await ask({ id: 'v' });
    // An implementation may or may not allow freeing a piece.
    t.deepEqual(
      pieces.map(({ isFreeable: _hint, ...content }) => content),
      [piece],
    );
    t.deepEqual(result, { request: { id: 'v' } });
    await t.throwsAsync(ask({ shallFail: true }), { code: 'VOLUME_FULL' });
    await t.throwsAsync(ask({ id: 'v' }, 'c'), { code: 'VOLUME_LINK' }, 'another node listens at the address');
  });
}
