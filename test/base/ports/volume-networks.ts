/** Two volume processes, `a` and `b`, on the real VolumeNetwork driver or on the simulated one. */
import type { ExecutionContext } from 'ava';
import type {
  VolumeContentHandler,
  VolumeNetwork,
  VolumePeerAddress,
  VolumePeerHandler,
  VolumeServerHandle,
} from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { createVolumeNetwork } from '#src/drivers/volume-network.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { SimProcessIncarnation, SimVolumeNetwork } from '#src/search/worlds/volumes/process/network.ts';
import { settle } from '#test/support/virtual.ts';
import { certificatesOf } from '#test/volumes/process-world.ts';

export interface VolumeNetworkPair {
  /** The VolumeNetwork of process `a`. */
  caller: VolumeNetwork;
  /** Makes `b` listen until the test ends. */
  listen(listener: Partial<VolumePeerHandler>, port?: number): Promise<VolumeServerHandle>;
  /** Returns the destination at which `a` reaches this TCP port of `b`. */
  destination(port: number): VolumePeerAddress;
  /** Lets time pass until the promise settles. */
  run<T>(promise: Promise<T>): Promise<T>;
}

export type MakePair = (t: ExecutionContext) => Promise<VolumeNetworkPair>;

let certificates: ReturnType<typeof certificatesOf> | undefined;

async function pairOf(
  t: ExecutionContext,
  [a, b]: readonly [VolumeNetwork, VolumeNetwork],
  { host, run }: { host: string; run: VolumeNetworkPair['run'] },
): Promise<VolumeNetworkPair> {
  const all = await (certificates ??= certificatesOf('a', 'b'));
  const refuse = (): never => {
    throw new Error('the test expects no such call');
  };
  return {
    caller: a,
    async listen({ linked = refuse, contentHandlerFor = refuse }, port = 0) {
      const listening = await b.listen(all.get('b')!, port, { linked, contentHandlerFor });
      t.teardown(() => listening.close());
      return listening;
    },
    destination: (port) => ({ node: 'b', address: `${host}:${port}`, certificates: all.get('a')! }),
    run,
  };
}

export const realPair: MakePair = (t) =>
  pairOf(t, [createVolumeNetwork('test'), createVolumeNetwork('test')], {
    host: '127.0.0.1',
    run: (promise) => promise,
  });

export const simulatedPair: MakePair = (t) => {
  const world = createSimWorld();
  const network = new SimVolumeNetwork(world, createPrng(1), () => false);
  const portOf = (node: string): VolumeNetwork => network.portFor(new SimProcessIncarnation(node, world.clock()));
  return pairOf(t, [portOf('a'), portOf('b')], { host: 'b', run: (promise) => settle(world, promise) });
};

/** Reads all pieces and the result of a response to a content request. */
export async function collect(
  response: ReturnType<VolumeContentHandler>,
): Promise<{ pieces: VolumeExtent[]; result: unknown }> {
  const pieces: VolumeExtent[] = [];
  for (;;) {
    const next = await response.next();
    if (next.done === true) return { pieces, result: next.value };
    pieces.push(next.value);
  }
}
