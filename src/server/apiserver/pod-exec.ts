/**
 * exec and attach: relays between a WebSocket of the client and a stream to the Pod's kubelet, which speaks the channel
 * protocol itself. A message is one byte for the channel (0 stdin, 1 stdout, 2 stderr, 3 the final Status as JSON, 4 resize as
 * JSON, in v5 also 255 with the number of a closed channel) and its payload. On the stream each message has a length frame
 * (base/length-frames.ts).
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpWebSocket } from '#src/base/ports/http.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import { requestedContainerName } from './pod-logs.ts';
import { booleanQueryParam } from './query.ts';
import { createStreamIdleTimer, sendOnChannel, waitForClientDrain } from './stream-socket.ts';

/** The protocol version that can close stdin (KEP-4006). */
export const EXEC_PROTOCOL_V5 = 'v5.channel.k8s.io';
/**
 * The supported protocols, newest first. The oldest reports the outcome as plain text, and is used for a client that
 * offers no protocol.
 */
export const WEBSOCKET_EXEC_PROTOCOLS = [
  EXEC_PROTOCOL_V5,
  'v4.channel.k8s.io',
  'v4.base64.channel.k8s.io',
  'channel.k8s.io',
  'base64.channel.k8s.io',
];
/** The longest message that is relayed in either direction. */
export const EXEC_MESSAGE_BYTES_MAX = 4 * 1024 * 1024;
/** The maximum number of client bytes buffered for the kubelet; beyond it the server stops reading from the client. */
const PENDING_BYTES_MAX = 1024 * 1024;

/** The header of a `kubelet.exec` stream; `attach` connects to the main process of the container. */
export interface ExecRequest {
  namespace: string;
  pod: string;
  uid: string;
  container: string;
  attach: boolean;
  command: string[];
  stdin: boolean;
  stdout: boolean;
  stderr: boolean;
  tty: boolean;
}

/** Encodes the outcome for the protocol: a Status, or before v4 the text of a failure. */
export function encodeExecOutcome(protocol: string, status: Uint8Array): Uint8Array {
  if (/^v[45]\./.test(protocol)) return status;
  const { status: outcome, message } = JSON.parse(new TextDecoder().decode(status)) as {
    status?: string;
    message?: string;
  };
  return new TextEncoder().encode(outcome === 'Success' ? '' : (message ?? 'unknown error'));
}

/** Relays messages from the handshake until one side closes. Never rejects. */
export async function relayWebSocketExec(
  socket: HttpWebSocket,
  stream: ByteStream,
  at: { protocol: string; clock: Clock },
): Promise<void> {
  const closed = { value: false };
  const idle = createStreamIdleTimer(at.clock, () => {
    stream.cancel('nothing went over the connection for too long');
    socket.close(1000, 'idle for too long');
  });
  relayIn(socket, stream, { closed, touch: idle.touch });
  await relayOut(socket, stream, { ...at, closed, touch: idle.touch });
  idle.stop();
}

/** Parses the query of exec or attach. @throws ApiError 400. */
export function execRequestOf(query: URLSearchParams, pod: Pod, attach: boolean): ExecRequest {
  const name = pod.metadata.name ?? '';
  const container = requestedContainerName(query, pod);
  const command = query.getAll('command');
  if (!attach && command.length === 0) throw badRequest('you must specify at least one command for the container');
  if (isPodTerminal(pod)) {
    throw badRequest(
      `cannot ${attach ? 'attach' : 'exec into'} a container in a completed pod; current phase is ${pod.status?.phase}`,
    );
  }
  const flag = (option: string): boolean => booleanQueryParam(query, option) ?? false;
  const streams = { stdin: flag('stdin'), stdout: flag('stdout'), stderr: flag('stderr'), tty: flag('tty') };
  if (!streams.stdin && !streams.stdout && !streams.stderr)
    throw badRequest('must specify at least one of stdin, stdout or stderr');
  // A terminal has a single output, so stderr is dropped. Kubernetes rejects a separate stderr only from old clients.
  if (streams.tty) streams.stderr = false;
  return {
    namespace: pod.metadata.namespace ?? '',
    pod: name,
    uid: pod.metadata.uid ?? '',
    container,
    attach,
    command,
    ...streams,
  };
}

interface Relay {
  closed: { value: boolean };
  touch: () => void;
}

function relayIn(socket: HttpWebSocket, stream: ByteStream, { closed, touch }: Relay): void {
  let pendingBytes = 0;
  let paused = false;
  let last: Promise<void> = Promise.resolve();
  socket.onMessage((message) => {
    touch();
    if (message.length > EXEC_MESSAGE_BYTES_MAX) {
      stream.cancel(`a message of ${message.length} bytes; at most ${EXEC_MESSAGE_BYTES_MAX}`);
      socket.close(1009, 'the message is too large');
      return;
    }
    pendingBytes += message.length;
    if (!paused && pendingBytes > PENDING_BYTES_MAX) {
      paused = true;
      socket.pause();
    }
    const frame = encodeLengthPrefixedFrame(message);
    last = last
      .then(async () => await stream.write(frame))
      .then(
        () => {
          pendingBytes -= message.length;
          if (!paused || pendingBytes > PENDING_BYTES_MAX / 2) return;
          paused = false;
          socket.resume();
        },
        () => {
          // The stream has ended. The socket is resumed, because `relayOut` can close it only while it is being read.
          if (paused) socket.resume();
        },
      );
  });
  socket.onClose(() => {
    closed.value = true;
    stream.cancel('the client went away');
  });
}

async function relayOut(
  socket: HttpWebSocket,
  stream: ByteStream,
  at: Relay & { protocol: string; clock: Clock },
): Promise<void> {
  const reader = new LengthPrefixedFrameReader(EXEC_MESSAGE_BYTES_MAX);
  try {
    for (;;) {
      const chunk = await stream.read();
      if (chunk === undefined || at.closed.value) break;
      at.touch();
      for (const message of reader.push(chunk)) {
        // Clients parse the outcome from a single message.
        if (message[0] === 3) socket.send(outcome(message, at.protocol));
        else sendOnChannel(socket, message[0]!, message.subarray(1));
      }
      await waitForClientDrain(at.clock, socket, () => at.closed.value);
    }
    if (!at.closed.value) socket.close(1000, '');
  } catch (error) {
    stream.cancel(errorMessageOf(error));
    if (!at.closed.value) socket.close(1011, closeReason(error));
  }
}

function outcome(message: Uint8Array, protocol: string): Uint8Array {
  return new Uint8Array([3, ...encodeExecOutcome(protocol, message.subarray(1))]);
}

/** The reason in a close frame has at most 123 bytes (RFC 6455 §5.5). */
function closeReason(error: unknown): string {
  return errorMessageOf(error)
    .replaceAll(/[^\x20-\x7e]/g, '?')
    .slice(0, 120);
}
