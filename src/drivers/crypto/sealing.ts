/** Authenticated encryption with AES-256-GCM. The sealed form is the nonce, the ciphertext and the tag. */
import { type CipherGCM, createCipheriv, createDecipheriv, type DecipherGCM, randomBytes } from 'node:crypto';
import { assert, KontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';

const nonceBytes = 12;
const tagBytes = 16;
const keyBytes = 32;

/** Encrypts bytes, and binds them to `context`. */
export function sealBytes(key: Uint8Array, plain: Uint8Array, context: string): Uint8Array {
  assert(key.length === keyBytes, `a sealing key has ${key.length} bytes instead of ${keyBytes}`);
  const nonce = randomBytes(nonceBytes);
  const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(new TextEncoder().encode(context));
  const sealed = new Uint8Array(nonceBytes + plain.length + tagBytes);
  sealed.set(nonce);
  runCipher(cipher, { from: plain, to: sealed.subarray(nonceBytes) });
  sealed.set(cipher.getAuthTag(), nonceBytes + plain.length);
  return sealed;
}

/** Decrypts what `sealBytes` has encrypted. @throws SEAL_BROKEN. */
export function openSealedBytes(key: Uint8Array, sealed: Uint8Array, context: string, into?: Uint8Array): Uint8Array {
  assert(key.length === keyBytes, `a sealing key has ${key.length} bytes instead of ${keyBytes}`);
  try {
    const end = sealed.length - tagBytes;
    const decipher = createDecipheriv('aes-256-gcm', key, sealed.subarray(0, nonceBytes))
      .setAAD(new TextEncoder().encode(context))
      .setAuthTag(sealed.subarray(Math.max(end, 0)));
    const text = sealed.subarray(nonceBytes, end);
    const plain = into?.subarray(0, text.length) ?? new Uint8Array(text.length);
    runCipher(decipher, { from: text, to: plain });
    return plain;
  } catch (error) {
    const message = `the sealed bytes of ${context} do not open: another key, another context, or damage`;
    throw new KontikiError('SEAL_BROKEN', message, 'never', error);
  }
}

/**
 * Node allocates two buffers of the input's size for each `update`. Pieces of this size reuse the same memory, whereas
 * larger buffers get new pages from the kernel, which costs three times as much as the encryption.
 */
const cipherPieceBytes = 48 * 1024;

function runCipher(cipher: CipherGCM | DecipherGCM, { from, to }: { from: Uint8Array; to: Uint8Array }): void {
  for (let at = 0; at < from.length; at += cipherPieceBytes) {
    const piece = cipher.update(from.subarray(at, at + cipherPieceBytes));
    to.set(piece, at);
    if (piece.buffer.byteLength === piece.length) freeBuffer(piece);
  }
  // GCM buffers no bytes, so `final` only computes or checks the tag.
  cipher.final();
}
