/**
 * Sends telemetry requests to other nodes. They use the bulk links, so that a long response does not delay heartbeats.
 * A response is either bytes or a JSON value.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { findInvalidField, isNonNegativeInteger, boundedStringCheck, oneOfCheck } from '#src/base/shape.ts';

const METHOD = 'telemetry.ask';
/** The method for requests from agents to servers. It is the only telemetry method that servers serve to agents. */
const OF_AGENTS = 'telemetry.cluster';
/** The maximum size of a response. */
export const TELEMETRY_RESPONSE_BYTES_MAX = 64 * 1024 * 1024;
/** The longest timeout that another node may set on a request. */
const TIMEOUT_MS_MAX = 10 * 60_000;
/** The kinds of responses, encoded in the first byte. */
const KINDS = { bytes: 1, json: 2, fault: 3 } as const;

const ASKED = { question: boundedStringCheck(100), timeoutMs: isNonNegativeInteger };
const FAULT = {
  code: boundedStringCheck(100),
  message: boundedStringCheck(10_000),
  retry: oneOfCheck('never', 'later', 'elsewhere'),
};

export type TelemetryRequester = (question: string, body: unknown, options: { timeoutMs: number }) => Promise<unknown>;

/** Serves the telemetry requests of other nodes. */
export const servePeerTelemetry = (peers: Peers, ask: TelemetryRequester): void =>
  serve(peers, METHOD, (_from, ...asked) => ask(...asked));

/** Serves agents' requests about the cluster. `from` is the node name of the agent's link. */
export const serveAgentTelemetry = (peers: Peers, answer: (from: string, question: string) => Promise<unknown>): void =>
  serve(peers, OF_AGENTS, answer);

function serve(
  peers: Peers,
  method: string,
  ask: (from: string, ...asked: Parameters<TelemetryRequester>) => Promise<unknown>,
): void {
  peers.onStream(method, (from, header, stream) => {
    const wrong = findInvalidField(header, ASKED);
    if (wrong !== undefined)
      throw new KontikiError('TELEMETRY_QUESTION', `a question without a proper '${wrong}'`, 'never');
    const { question, body, timeoutMs } = header as { question: string; body: unknown; timeoutMs: number };
    const answer = ask(from, question, body, { timeoutMs: Math.min(timeoutMs, TIMEOUT_MS_MAX) });
    void answer
      .then(packed, packedFault)
      .then(async (bytes) => {
        await stream.write(bytes);
        stream.end();
      })
      .catch((error: unknown) => stream.cancel(errorMessageOf(error)));
    return Promise.resolve();
  });
}

/** The fault code that a node without telemetry responds with. */
export const NO_TELEMETRY_CODE = 'TELEMETRY_NONE';

/**
 * Rejects telemetry requests on a node without telemetry, so that the requesting node knows that no data is missing.
 */
export function rejectPeerTelemetry(peers: Peers): void {
  for (const method of [METHOD, OF_AGENTS])
    peers.onStream(method, () =>
      Promise.reject(new KontikiError(NO_TELEMETRY_CODE, 'this node keeps no telemetry', 'never')),
    );
}

/**
 * Sends a telemetry request to another node.
 * @throws those of the other node's telemetry; WIRE_UNREACHABLE, WIRE_REFUSED, WIRE_LOST; TELEMETRY_TIMEOUT.
 */
export const requestPeerTelemetry = (ground: Asking, node: string, asked: Asked): Promise<unknown> =>
  sendRequest(METHOD, ground, node, asked);

/**
 * Sends an agent's request about the cluster to a server.
 * @throws those of `requestPeerTelemetry`, and any that the server responds with.
 */
export const requestServerTelemetry = (ground: Asking, server: string, asked: Asked): Promise<unknown> =>
  sendRequest(OF_AGENTS, ground, server, asked);

interface Asking {
  peers: Pick<Peers, 'openStream'>;
  clock: Clock;
}

interface Asked {
  question: string;
  body: unknown;
  timeoutMs: number;
}

async function sendRequest(method: string, { peers, clock }: Asking, node: string, asked: Asked): Promise<unknown> {
  let stream: ByteStream | undefined;
  let isLate = false;
  const timer = clock.after(asked.timeoutMs, () => {
    isLate = true;
    stream?.cancel('it took too long');
  });
  try {
    stream = await peers.openStream(node, method, asked);
    return unpacked(await allOf(stream));
  } catch (error) {
    if (
      isKontikiError(error, 'WIRE_REFUSED') &&
      error.message.includes(`${FIXED_TEXTS.unknownStreamMethod} '${method}'`)
    )
      throw new KontikiError(NO_TELEMETRY_CODE, 'it runs an older release, and keeps no telemetry', 'never', error);
    // The message is reworded because users think in terms of nodes, not links.
    if (isKontikiError(error, 'WIRE_UNREACHABLE') && !isLate)
      throw new KontikiError(
        error.code,
        `it cannot be reached (${errorMessageOf(error.cause ?? error)})`,
        error.retry,
        error,
      );
    if (!isLate) throw error;
    throw new KontikiError(
      'TELEMETRY_TIMEOUT',
      `${node} did not answer within ${asked.timeoutMs / 1000} s`,
      'later',
      error,
    );
  } finally {
    timer.cancel();
  }
}

async function allOf(stream: ByteStream): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for (let chunk = await stream.read(); chunk; chunk = await stream.read()) {
    length += chunk.length;
    if (length > TELEMETRY_RESPONSE_BYTES_MAX) {
      stream.cancel('the answer is too long');
      throw new KontikiError(
        'TELEMETRY_TOO_MUCH',
        `an answer of more than ${TELEMETRY_RESPONSE_BYTES_MAX >> 20} MB`,
        'never',
      );
    }
    chunks.push(chunk);
  }
  stream.end();
  const all = new Uint8Array(length);
  let at = 0;
  for (const chunk of chunks) {
    all.set(chunk, at);
    at += chunk.length;
  }
  return all;
}

function marked(kind: number, content: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(content.length + 1);
  bytes[0] = kind;
  bytes.set(content, 1);
  return bytes;
}

const jsonOf = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value ?? null));

const packed = (answer: unknown): Uint8Array =>
  answer instanceof Uint8Array ? marked(KINDS.bytes, answer) : marked(KINDS.json, jsonOf(answer));

function packedFault(error: unknown): Uint8Array {
  const { code, retry } = isKontikiError(error) ? error : { code: 'TELEMETRY_FAILED', retry: 'later' };
  return marked(KINDS.fault, jsonOf({ code, message: errorMessageOf(error).slice(0, 10_000), retry }));
}

function unpacked(bytes: Uint8Array): unknown {
  const content = bytes.subarray(1);
  if (bytes[0] === KINDS.bytes) return content;
  const value = JSON.parse(new TextDecoder().decode(content)) as unknown;
  if (bytes[0] === KINDS.json) return value;
  if (findInvalidField(value, FAULT) !== undefined)
    throw new KontikiError('TELEMETRY_FAILED', 'another node gave an answer that this one cannot read', 'elsewhere');
  const { code, message, retry } = value as { code: string; message: string; retry: KontikiError['retry'] };
  throw new KontikiError(code, message, retry);
}
