/** Measures a message between members without knowing its protocol. */
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { encodeWireFrame } from '#src/consensus/wire/frames.ts';

/** Returns the bytes that a link between real nodes would carry, without TLS and TCP. Faults: LAB_CORE. */
export function peerMessageBytes(message: unknown): number {
  try {
    return encodeWireFrame([['m', '', message]]).length;
  } catch (error) {
    throw new Fault('LAB_CORE', `the core sent a message that no link can carry: ${errorMessageOf(error)}`, 'never');
  }
}
