/**
 * The format of an agent's API requests on a link between nodes, with one stream per request (ports/transport.ts). The
 * stream's header is the request head, and the stream carries the request body. The reply is the response head as
 * length-prefixed JSON, followed by the response body.
 */
import type { HttpHeaders } from '#src/base/ports/http.ts';

/** The stream method with which agents send API requests to servers. */
export const AGENT_API_STREAM_METHOD = 'agent.api';

/** The head of an API request, sent as the stream's header. */
export interface AgentApiRequestHead {
  method: string;
  /** The request path with its query string. */
  url: string;
  headers: HttpHeaders;
}

export interface AgentApiResponseHead {
  status: number;
  headers: HttpHeaders;
}

const LENGTH_BYTES = 4;

export function encodeAgentApiResponseHead(head: AgentApiResponseHead): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(head));
  const bytes = new Uint8Array(LENGTH_BYTES + text.length);
  new DataView(bytes.buffer).setUint32(0, text.length);
  bytes.set(text, LENGTH_BYTES);
  return bytes;
}

/**
 * Decodes the response head at the start of these bytes, and returns it with the remaining bytes. Returns undefined if
 * more bytes are needed.
 */
export function decodeAgentApiResponseHead(
  bytes: Uint8Array,
): { head: AgentApiResponseHead; rest: Uint8Array } | undefined {
  if (bytes.length < LENGTH_BYTES) return undefined;
  const end = LENGTH_BYTES + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
  if (bytes.length < end) return undefined;
  const head = JSON.parse(new TextDecoder().decode(bytes.subarray(LENGTH_BYTES, end))) as AgentApiResponseHead;
  return { head, rest: bytes.subarray(end) };
}
