/**
 * Sends and receives every kind in protobuf. The real server checks Kontiki's encoder, and its responses check
 * Kontiki's decoder.
 */
import https from 'node:https';
import { buffer } from 'node:stream/consumers';
import { decodeProtobuf, isProtobufEnvelope } from '#src/api/protobuf.ts';
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import type { Answer, Fields } from '../requests/case.ts';
import { KINDS } from '../requests/objects.ts';
import { parsed, send, type Server } from '../requests/server.ts';

const PROTOBUF = 'application/vnd.kubernetes.protobuf';
const AGENT = { 'user-agent': 'compare/1' };

function createInProtobuf(to: Server, path: string, body: Uint8Array): Promise<Answer> {
  const headers = {
    ...AGENT,
    ...(to.token && { authorization: `Bearer ${to.token}` }),
    'content-type': PROTOBUF,
    accept: PROTOBUF,
  };
  return new Promise((resolve, reject) => {
    const request = https.request(new URL(path, to.url), { method: 'POST', agent: to.agent, headers }, (response) => {
      const decoded = (bytes: Buffer) =>
        isProtobufEnvelope(bytes) ? decodeProtobuf(bytes).object : parsed(bytes.toString());
      buffer(response)
        .then((bytes) => ({ status: response.statusCode ?? 0, headers: {}, body: decoded(bytes) }))
        .then(resolve, reject);
    });
    request.on('error', reject).end(body);
  });
}

/** Returns, for each kind, one server's responses to the same dry run in JSON and in protobuf. */
export async function playProtobuf(to: Server, namespace: string): Promise<Map<string, [Answer, Answer]>> {
  const answers = new Map<string, [Answer, Answer]>();
  for (const { name, path: pattern, many } of KINDS) {
    const text = JSON.stringify(many).replaceAll('$ns', namespace);
    const path = `${pattern.replace('$ns', namespace)}?dryRun=All`;
    const headers = { ...AGENT, 'content-type': 'application/json' };
    const inJson = await send(to, { method: 'POST', path, headers, body: text });
    const bytes = encodeProtobufObject(JSON.parse(text) as Fields);
    if (bytes !== undefined && inJson.status < 400)
      answers.set(`protobuf: ${name}`, [{ ...inJson, headers: {} }, await createInProtobuf(to, path, bytes)]);
  }
  return answers;
}
