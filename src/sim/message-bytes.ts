/** Measures a message between members without knowing its protocol. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { encodeWireFrame } from '#src/consensus/wire/frames.ts';

/** Returns the bytes that a link between real nodes would carry, without TLS and TCP. @throws LAB_CORE. */
export function peerMessageBytes(message: unknown): number {
  try {
    return encodeWireFrame([['m', '', message]]).length;
  } catch (error) {
    throw new KontikiError(
      'LAB_CORE',
      `the core sent a message that no link can carry: ${errorMessageOf(error)}`,
      'never',
    );
  }
}
