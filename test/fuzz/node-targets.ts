/** What callers send to a node's API and DNS ports. */
import assert from 'node:assert/strict';
import { deflateSync, constants } from 'node:zlib';
import { encode as encodeDns } from 'dns-packet';
import { ApiError } from '#src/api/api-error.ts';
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { encodeSpdyFrame, type SpdyFrame } from '#src/base/spdy/frames.ts';
import { SPDY_DICTIONARY, SpdyHeaderWriter } from '#src/base/spdy/header-block.ts';
import { createSpdyConnection } from '#src/base/spdy/spdy.ts';
import { ANONYMOUS_JSON_BYTES_MAX, parseAnonymousJson, parseStrictJson } from '#src/base/strict-json.ts';
import { parseJoinRequest } from '#src/cluster/join.ts';
import { emptyDnsReply, encodeDnsRejection, encodeDnsReply, parseDnsQuery } from '#src/network/dns/message.ts';
import { parseServiceAccountClaims } from '#src/server/registry/tokens/claims.ts';
import { peekSessionUser } from '#src/server/registry/tokens/dashboard-tokens.ts';
import { decodeJwt, TOKEN_CHARACTERS_MAX } from '#src/server/registry/tokens/jwt.ts';
import { type FuzzTarget, piecesOf } from './fuzzer.ts';
import { mutateJson, mutateProtobuf } from './mutations.ts';

const JSON_SAMPLE = String.raw`{"a":[1,-2.5e3,true,null,{"b":"c\n\u00e9\ud83d\ude00"}],"big":12345678901234567890,"a":{}}`;
const isJsonFault = (error: unknown): boolean => isKontikiError(error) && error.code.startsWith('JSON_');

function isAccepted(parse: () => unknown): boolean {
  try {
    parse();
    return true;
  } catch {
    return false;
  }
}

function spdySession(): Buffer {
  const writer = new SpdyHeaderWriter();
  const headers = (type: string): Uint8Array => writer.write(new Map([['streamtype', type]]));
  const frames: SpdyFrame[] = [
    { type: 'settings', values: new Map([[7, 65_536]]) },
    { type: 'synStream', streamId: 1, fin: false, headers: headers('stdin') },
    { type: 'synStream', streamId: 3, fin: true, headers: headers('error') },
    { type: 'data', streamId: 1, payload: Buffer.from('ls\n'), fin: false },
    { type: 'headers', streamId: 1, fin: false, headers: headers('more') },
    { type: 'ping', id: 1 },
    { type: 'windowUpdate', streamId: 1, delta: 10 },
    { type: 'rstStream', streamId: 3, status: 5 },
    { type: 'goAway', lastStreamId: 0, status: 0 },
  ];
  return Buffer.concat(frames.map((frame) => encodeSpdyFrame(frame)));
}

const COMPRESSED_HEADERS = deflateSync(Buffer.from('\0\0\0\u0001\0\0\0\u0006accept\0\0\0\u0004gzip'), {
  dictionary: SPDY_DICTIONARY,
  finishFlush: constants.Z_SYNC_FLUSH,
});

const POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'a', labels: { a: 'b' }, creationTimestamp: '2026-01-01T00:00:00Z' },
  spec: {
    containers: [{ name: 'c', resources: { limits: { cpu: '1' } }, livenessProbe: { tcpSocket: { port: 80 } } }],
  },
};
const REVISION = { apiVersion: 'apps/v1', kind: 'ControllerRevision', data: { a: [1] }, revision: 1 };
const ENVELOPE_BYTES = 4;

const CLAIMS = [
  { iss: 'https://kontiki/people', aud: 'session', sub: 'ann', groups: ['a'], exp: 1, jti: 'j', iat: 1, until: 2 },
  {
    iss: 'https://kubernetes.default.svc.cluster.local',
    sub: 'system:serviceaccount:n:a',
    aud: ['api'],
    exp: 2,
    nbf: 1,
    iat: 1,
    jti: 'j',
    'kubernetes.io': { namespace: 'n', serviceaccount: { name: 'a', uid: 'u' }, pod: { name: 'p', uid: 'u' } },
  },
];
const TOKEN_HEADER = Buffer.from('{"alg":"ES256","kid":"k"}').toString('base64url');
const tokenWith = (claims: Buffer): string => `${TOKEN_HEADER}.${claims.toString('base64url')}.AAAA`;

function readToken(token: string): unknown {
  const jwt = decodeJwt(token);
  return [jwt && parseServiceAccountClaims(jwt.claims), peekSessionUser(token), jwt?.keyId];
}

export const NODE_TARGETS: FuzzTarget[] = [
  {
    name: 'strict JSON',
    samples: [JSON_SAMPLE, '[[[[]]]]', '"a"'],
    bytesMax: 262_144,
    parse(input) {
      const parsed = parseStrictJson(input);
      assert.ok(
        isAccepted(() => JSON.parse(new TextDecoder().decode(input))),
        'what is accepted is JSON',
      );
      return parsed;
    },
    isRefusal: isJsonFault,
  },
  {
    name: 'JSON of anonymous callers',
    samples: [JSON_SAMPLE],
    bytesMax: ANONYMOUS_JSON_BYTES_MAX,
    parse(input) {
      const value = parseAnonymousJson(input);
      assert.deepEqual(value, parseStrictJson(input).value);
      return value;
    },
    isRefusal: isJsonFault,
  },
  {
    name: 'join requests',
    samples: [
      JSON.stringify({
        secret: 's',
        incarnation: 'i',
        nodeName: 'n1',
        peerAddress: '192.0.2.1:2380',
        nowMs: 1,
        role: 'agent',
        apiAddresses: { dnsNames: ['a'], ipAddresses: ['192.0.2.1'] },
      }),
    ],
    bytesMax: ANONYMOUS_JSON_BYTES_MAX,
    mutate: mutateJson,
    parse: (input) => parseJoinRequest(parseAnonymousJson(input)),
    isRefusal: (error) => isKontikiError(error) && error.retry === 'never',
  },
  {
    name: 'tokens',
    samples: CLAIMS.map((claims) => tokenWith(Buffer.from(JSON.stringify(claims)))),
    bytesMax: TOKEN_CHARACTERS_MAX + 100,
    parse: (input) => readToken(input.toString('latin1')),
  },
  {
    name: 'claims of tokens',
    samples: CLAIMS.map((claims) => JSON.stringify(claims)),
    bytesMax: TOKEN_CHARACTERS_MAX,
    mutate: mutateJson,
    parse: (input) => readToken(tokenWith(input)),
  },
  {
    name: 'API objects in protobuf',
    samples: [POD, REVISION].map((object) => encodeProtobufObject(object)!),
    bytesMax: 262_144,
    mutate: (input, prng, room) =>
      Buffer.concat([input.subarray(0, ENVELOPE_BYTES), mutateProtobuf(input.subarray(ENVELOPE_BYTES), prng, room)]),
    parse: (input) => decodeProtobuf(input),
    isRefusal: (error) => error instanceof ApiError && error.status < 500,
  },
  {
    name: 'SPDY connections',
    samples: [
      spdySession(),
      encodeSpdyFrame({ type: 'synStream', streamId: 1, fin: false, headers: COMPRESSED_HEADERS }),
    ],
    bytesMax: 131_072,
    parse(input, prng) {
      const seen = { closed: '', streams: 0, written: [] as Uint8Array[] };
      const nothing = (): void => undefined;
      const write = (bytes: Uint8Array): boolean => seen.written.push(bytes) > 0;
      const connection = createSpdyConnection({
        role: 'server',
        transport: { write, drained: () => Promise.resolve(), pause: nothing, resume: nothing, end: nothing },
        onStream: () => void (seen.streams += 1),
        onClose: (reason) => void (seen.closed = reason),
      });
      for (const piece of piecesOf(input, prng)) connection.receive(piece);
      return seen;
    },
  },
  {
    name: 'DNS queries',
    samples: [
      encodeDns({ type: 'query', id: 1, questions: [{ type: 'A', name: 'web.shop.svc.cluster.local' }] }),
      Buffer.from('00020100000100000000000101610474657374000021000100002904d0000080000008000a000401020304', 'hex'),
    ],
    bytesMax: 65_535,
    parse(input, prng) {
      const query = parseDnsQuery(input, prng.chance(0.5) ? 'udp' : 'tcp');
      const reply =
        'junk' in query ? query.junk && encodeDnsRejection(query.junk) : encodeDnsReply(query, emptyDnsReply(3));
      assert.ok((reply?.length ?? 0) <= input.length, 'an empty reply is no larger than its query');
      return query;
    },
  },
];
