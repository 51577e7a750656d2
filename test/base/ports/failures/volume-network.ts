/** Provokes the failures of the port VolumeNetwork. */
import type { ExecutionContext } from 'ava';
import { VOLUME_EXTENT_BYTES_MAX } from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { PortFailures } from '../contracts/failures.ts';
import { collect, realPair, simulatedPair, type MakePair } from '../volume-networks.ts';

/** The errors that the real driver can produce, as `operation CODE`. */
const VOLUME_NETWORK_FAILURES = [
  'listen EADDRINUSE',
  'askContent VOLUME_LINK',
  'askContent VOLUME_FAILED',
  'askContent VOLUME_FRAME',
] as const;

function onAny(makePair: MakePair) {
  const askFor = (makePiece: () => Promise<VolumeExtent>) => async (t: ExecutionContext) => {
    const pair = await makePair(t);
    async function* answerer(): AsyncGenerator<VolumeExtent> {
      yield await makePiece();
    }
    const { port } = await pair.listen({ contentHandlerFor: () => answerer });
    return await pair.run(collect(pair.caller.askContent(pair.destination(port), {})));
  };
  return {
    async 'listen EADDRINUSE'(t: ExecutionContext) {
      const pair = await makePair(t);
      return await pair.listen({}, (await pair.listen({})).port);
    },
    async 'askContent VOLUME_LINK'(t: ExecutionContext) {
      const pair = await makePair(t);
      const listening = await pair.listen({});
      listening.close();
      return await pair.run(collect(pair.caller.askContent(pair.destination(listening.port), {})));
    },
    'askContent VOLUME_FAILED': askFor(() => Promise.reject(new Error('a bug in the other process'))),
    'askContent VOLUME_FRAME': askFor(() =>
      Promise.resolve({ offset: 0, bytes: Buffer.alloc(VOLUME_EXTENT_BYTES_MAX + 4096) }),
    ),
  };
}

export const volumeNetworkFailures: PortFailures<(typeof VOLUME_NETWORK_FAILURES)[number]> = {
  port: 'volume network',
  failures: VOLUME_NETWORK_FAILURES,
  sources: ['src/drivers/volume-network.ts', 'src/drivers/volume-content-stream.ts'],
  // VOLUME_PEER only ends a TLS handshake. Callers see a closed connection, or VOLUME_LINK.
  codes: /^VOLUME_(?!PEER)/,
  real: onAny(realPair),
  simulated: onAny(simulatedPair),
};
