/**
 * How an agent's requests to the API travel over a link between nodes, one stream for each (ports/transport.ts). The stream opens with
 * the request's head and carries its body; back come the head of the answer, as JSON with its length before it, and the body.
 */
import type { HttpHeaders } from '#src/base/ports/http.ts';

/** The stream method by which agents ask servers. */
export const AGENT_API = 'agent.api';

/** The header of the stream. */
export interface CarriedRequest {
  method: string;
  /** Path and query. */
  url: string;
  headers: HttpHeaders;
}

export interface CarriedHead {
  status: number;
  headers: HttpHeaders;
}

const LENGTH_BYTES = 4;

export function encodeHead(head: CarriedHead): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(head));
  const bytes = new Uint8Array(LENGTH_BYTES + text.length);
  new DataView(bytes.buffer).setUint32(0, text.length);
  bytes.set(text, LENGTH_BYTES);
  return bytes;
}

/** The head at the beginning of these bytes, and what follows it; undefined: more bytes are needed. */
export function decodeHead(bytes: Uint8Array): { head: CarriedHead; rest: Uint8Array } | undefined {
  if (bytes.length < LENGTH_BYTES) return undefined;
  const end = LENGTH_BYTES + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
  if (bytes.length < end) return undefined;
  const head = JSON.parse(new TextDecoder().decode(bytes.subarray(LENGTH_BYTES, end))) as CarriedHead;
  return { head, rest: bytes.subarray(end) };
}
