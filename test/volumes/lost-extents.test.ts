/** Tests how a read of a snapshot reports lost blocks. */
import { duplexPair } from 'node:stream';
import test from 'ava';
import { requestVolumeContent, serveVolumeContentRequest } from '#src/drivers/volume-content-stream.ts';
import { emptyRegion } from '#src/volumes/process/blocks.ts';
import { extentsOf } from '#src/volumes/process/snapshots/extents.ts';
import { BLOCK_STATE } from '#src/volumes/replication/block-checksums.ts';

test('lost blocks reach the reader as marked zeros, between the intact blocks of their region', async (t) => {
  const [reader, server] = duplexPair();
  t.teardown(() => server.destroy());
  void serveVolumeContentRequest(server, async function* () {
    const region = emptyRegion();
    region.data.fill(7);
    region.states.fill(BLOCK_STATE.lost, 1, 3);
    yield* extentsOf(region, 2 ** 20, (block) => block < 4);
    return {};
  });
  const pieces = await Array.fromAsync(requestVolumeContent(reader, {}));
  t.deepEqual(
    pieces.map(({ offset, bytes, isLost }) => [offset - 2 ** 40, bytes.length, bytes[0], isLost]),
    [
      [0, 4096, 7, undefined],
      [4096, 8192, 0, true],
      [12_288, 4096, 7, undefined],
    ],
  );
});
