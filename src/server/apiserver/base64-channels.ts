/**
 * `base64.channel.k8s.io`, for clients that can send only text: each message is the channel as a digit and its bytes in base64.
 * The relaying code sees a WebSocket with binary channels.
 */
import type { HttpUpgrade, HttpWebSocket } from '#src/base/ports/http.ts';

const DIGIT_ZERO = 0x30;

export async function acceptChannelWebSocket(
  upgrade: HttpUpgrade,
  protocol: string | undefined,
): Promise<HttpWebSocket> {
  const socket = await upgrade.acceptWebSocket(protocol);
  return /^(?:v\d\.)?base64\./.test(protocol ?? '') ? inBase64(socket) : socket;
}

function inBase64(socket: HttpWebSocket): HttpWebSocket {
  return {
    send: (message) => socket.send(encoded(message), { text: true }),
    bufferedBytes: () => socket.bufferedBytes(),
    onMessage: (handle) =>
      socket.onMessage((message, isText) => {
        const plain = decoded(message);
        if (plain === undefined) socket.close(1007, 'a message is a digit and base64');
        else handle(plain, isText);
      }),
    onClose: (handle) => socket.onClose(handle),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    close: (code, reason) => socket.close(code, reason),
  };
}

function encoded(message: Uint8Array): Uint8Array {
  const digit = String.fromCharCode(DIGIT_ZERO + (message[0] ?? 0));
  return new TextEncoder().encode(`${digit}${message.subarray(1).toBase64()}`);
}

function decoded(message: Uint8Array): Uint8Array | undefined {
  try {
    const bytes = Uint8Array.fromBase64(new TextDecoder().decode(message.subarray(1)));
    const plain = new Uint8Array(bytes.length + 1);
    plain[0] = (message[0] ?? DIGIT_ZERO) - DIGIT_ZERO;
    plain.set(bytes, 1);
    return plain;
  } catch {
    return undefined;
  }
}
