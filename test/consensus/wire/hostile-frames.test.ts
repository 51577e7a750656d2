/**
 * A peer with a valid certificate can send arbitrary bytes. That may close the link, but must not affect anything else.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { Packr } from 'msgpackr';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { createBulkLink } from '#src/consensus/wire/bulk-link.ts';
import { encodeWireFrame, WIRE_PROTOCOL_VERSION, type PeerHello } from '#src/consensus/wire/frames.ts';
import { createPeerLink } from '#src/consensus/wire/peer-link.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const hello: PeerHello = { protocol: WIRE_PROTOCOL_VERSION, clusterId: 'c', node: 'b', incarnation: 'i', version: 'v' };
/** An encoder with all of msgpackr's features, including those that the protocol does not use. */
const packr = new Packr({ structuredClone: true, moreTypes: true, useRecords: false });

const word = fc.constantFrom(
  'h',
  'm',
  'q',
  'r',
  'f',
  'p',
  'o',
  's',
  'a',
  'd',
  'w',
  'e',
  'c',
  'toString',
  'valueOf',
  '',
);
const value = fc.oneof(
  fc.constantFrom(0, 1, 2, 3, -1, 0.5, Number.NaN, 2 ** 53, null, undefined, true, 'ping', 'never'),
  fc.constant(hello),
  fc.uint8Array({ maxLength: 3 }),
  fc.date(),
  fc.dictionary(fc.constantFrom('a', '__proto__', 'length', 'then'), fc.nat()),
  fc.array(fc.nat(), { maxLength: 2 }),
  fc.constantFrom(new Map([[1, 2]]), new Set([1]), new Error('x'), /x/),
);
const message = fc.tuple(word, fc.array(value, { maxLength: 5 })).map(([first, rest]) => [first, ...rest]);
const change = fc.record({ at: fc.nat(), to: fc.nat(255) });

type Kind = 'peer' | 'bulk';

/** Creates a link that only receives frames. Work scheduled on the clock runs immediately. */
function listening(kind: Kind): { receive: (frame: Uint8Array) => void; closed: () => boolean } {
  let handle: ((frame: Uint8Array) => void) | undefined;
  let onClose: ((reason: string) => void) | undefined;
  let closed = false;
  const link: TransportLink = {
    peer: { commonName: 'b', organizations: [], address: 'x:1' },
    send: () => undefined,
    bufferedBytes: () => 0,
    onFrame: (given) => (handle = given),
    onClose: (given) => (onClose = given),
    onDrain: () => undefined,
    close(reason) {
      if (closed) return;
      closed = true;
      onClose?.(reason);
    },
  };
  const common = { link, clock: byHand().clock, log: memoryLog(), hello, admit: () => undefined };
  if (kind === 'bulk') createBulkLink({ ...common, handlerOf: () => () => Promise.resolve() });
  else
    createPeerLink({
      ...common,
      onMessage: () => undefined,
      onRequest: (_method, payload) => Promise.resolve(payload),
      onClose: () => undefined,
    });
  return { receive: (frame) => handle?.(frame), closed: () => closed };
}

for (const kind of ['peer', 'bulk'] as const) {
  test(`property: no frame received on a ${kind} link causes an exception`, async (t) => {
    let ended = 0;
    const frame = fc
      .tuple(kind === 'peer' ? fc.array(message, { maxLength: 3 }) : message, fc.array(change, { maxLength: 2 }))
      .map(([content, changes]) => {
        const bytes = new Uint8Array(packr.pack(content));
        for (const { at, to } of changes) bytes[at % bytes.length] = to;
        return bytes;
      });
    await fc.assert(
      fc.property(fc.array(frame, { maxLength: 6 }), (frames) => {
        const { receive, closed } = listening(kind);
        receive(new Uint8Array(encodeWireFrame(kind === 'peer' ? [['h', hello]] : ['h', hello])));
        t.false(closed());
        for (const one of frames) t.notThrows(() => receive(one));
        if (closed()) ended += 1;
      }),
      { numRuns: runs(2000) },
    );
    t.true(ended > 100, `${ended} links were ended`);
  });
}
