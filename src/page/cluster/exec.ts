/** Runs commands in containers over a WebSocket, using Kubernetes' channel protocol (v5.channel.k8s.io). */
import { apiPathForKind, discoveredKindOf } from './kinds.ts';
import { apiBasePath } from '../route.ts';
import { sessionToken } from './request.ts';

const PROTOCOL = 'v5.channel.k8s.io';
/**
 * The subprotocol prefix that carries the bearer token, since a page cannot set headers for a WebSocket. The server
 * selects a different subprotocol.
 */
const TOKEN_PROTOCOL = 'base64url.bearer.authorization.k8s.io.';
export const EXEC_STDIN_CHANNEL = 0;
const STDOUT = 1;
const STDERR = 2;
export const EXEC_STATUS_CHANNEL = 3;
export const EXEC_RESIZE_CHANNEL = 4;
const PIECE_BYTES = 64 * 1024;
/** The maximum number of bytes buffered in the browser's WebSocket before sending pauses. */
const WAITING_BYTES_MAX = 1024 * 1024;
const POLL_MS = 20;

export interface PodContainerRef {
  namespace: string;
  name: string;
  container: string;
}

export function openExec(
  { namespace, name, container }: PodContainerRef,
  command: readonly string[],
  { isTerminal }: { isTerminal: boolean },
): WebSocket {
  const query = new URLSearchParams({ container, stdin: 'true', stdout: 'true' });
  query.set(isTerminal ? 'tty' : 'stderr', 'true');
  for (const word of command) query.append('command', word);
  return openStream({ namespace, name }, 'exec', query);
}

/** Attaches to the terminal of the container's main process. */
export function openAttach({ namespace, name, container }: PodContainerRef): WebSocket {
  const query = new URLSearchParams({ container, stdin: 'true', stdout: 'true', tty: 'true' });
  return openStream({ namespace, name }, 'attach', query);
}

function openStream(pod: Omit<PodContainerRef, 'container'>, what: string, query: URLSearchParams): WebSocket {
  const pods = discoveredKindOf('', 'pods');
  const path = pods === undefined ? '' : apiPathForKind(pods, pod.namespace, pod.name);
  const address = `wss://${location.host}${apiBasePath}${path}/${what}?${query.toString()}`;
  const socket = new WebSocket(address, [PROTOCOL, ...tokenProtocol()]);
  socket.binaryType = 'arraybuffer';
  return socket;
}

function tokenProtocol(): string[] {
  if (sessionToken.value === undefined) return [];
  const text = btoa(sessionToken.value).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  return [TOKEN_PROTOCOL + text];
}

/**
 * Runs a command to completion, and returns what it wrote.
 * @throws Error with the command's error output, or with the reason why it did not run
 */
export function execAndCollectOutput(
  place: PodContainerRef,
  command: readonly string[],
  { input, outputBytesMax }: { input?: Uint8Array; outputBytesMax: number },
): Promise<Blob> {
  const socket = openExec(place, command, { isTerminal: false });
  const parts: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  let said = '';
  return new Promise((resolve, reject) => {
    const fail = (why: string): void => {
      socket.close();
      reject(new Error(why));
    };
    socket.onopen = () => {
      if (input !== undefined) void send(socket, input);
    };
    socket.onmessage = ({ data }) => {
      const message = new Uint8Array(data as ArrayBuffer);
      const [channel] = message;
      const content = message.subarray(1);
      if (channel === STDOUT) {
        bytes += content.length;
        parts.push(content);
        if (bytes > outputBytesMax) fail('the file is too large for the browser; use `kubectl cp`');
      } else if (channel === STDERR) said += new TextDecoder().decode(content);
      else if (channel === EXEC_STATUS_CHANNEL) {
        const end = JSON.parse(new TextDecoder().decode(content)) as { status?: string; message?: string };
        socket.close();
        if (end.status === 'Success') resolve(new Blob(parts));
        else reject(new Error(said.trim() || end.message));
      }
    };
    socket.onclose = () =>
      reject(new Error('the container is not running, or you do not have permission to exec into it'));
  });
}

async function send(socket: WebSocket, input: Uint8Array): Promise<void> {
  for (let at = 0; at < input.length && socket.readyState === WebSocket.OPEN; at += PIECE_BYTES) {
    while (socket.bufferedAmount > WAITING_BYTES_MAX) await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    socket.send(new Uint8Array([EXEC_STDIN_CHANNEL, ...input.subarray(at, at + PIECE_BYTES)]));
  }
}
