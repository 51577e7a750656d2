/**
 * Tests of HTTP head parsing: a head that two programs could interpret differently is rejected, and all others are
 * parsed faithfully.
 */
import test from 'ava';
import {
  isHttpHeadParseError,
  parseRequestHead,
  parseResponseHead,
  RequestHeadReader,
} from '#src/network/ingress/head.ts';

const HOST = 'Host: x.example';
const REFUSED: [title: string, lines: string[], status?: number][] = [
  ['two lengths', ['POST / HTTP/1.1', HOST, 'Content-Length: 3', 'Content-Length: 3']],
  ['a list of lengths', ['POST / HTTP/1.1', HOST, 'Content-Length: 3, 3']],
  ['a signed length', ['POST / HTTP/1.1', HOST, 'Content-Length: +3']],
  ['a length beside chunks', ['POST / HTTP/1.1', HOST, 'Content-Length: 3', 'Transfer-Encoding: chunked']],
  ['chunks twice', ['POST / HTTP/1.1', HOST, 'Transfer-Encoding: chunked', 'Transfer-Encoding: chunked'], 501],
  ['another coding', ['POST / HTTP/1.1', HOST, 'Transfer-Encoding: xchunked'], 501],
  ['chunks in HTTP/1.0', ['POST / HTTP/1.0', HOST, 'Transfer-Encoding: chunked']],
  ['a space before a colon', ['POST / HTTP/1.1', HOST, 'Content-Length : 3']],
  ['a folded line', ['GET / HTTP/1.1', HOST, 'A: b', ' c: d']],
  ['a line without a colon', ['GET / HTTP/1.1', HOST, 'nothing']],
  ['a bare line feed', ['GET / HTTP/1.1', `${HOST}\nA: b`]],
  ['a bare carriage return', ['GET / HTTP/1.1', `${HOST}\rA: b`]],
  ['a zero byte', ['GET / HTTP/1.1', HOST, 'A: b\0c']],
  ['no host', ['GET / HTTP/1.1']],
  ['two hosts', ['GET / HTTP/1.1', HOST, HOST]],
  ['a host with a path', ['GET / HTTP/1.1', 'Host: x.example/y']],
  ['a host with a user', ['GET / HTTP/1.1', 'Host: a@x.example']],
  ['a user in the target', ['GET http://a@x.example/ HTTP/1.1', HOST]],
  ['two spaces', ['GET  / HTTP/1.1', HOST]],
  ['a fragment', ['GET /#a HTTP/1.1', HOST]],
  ['no path', ['GET x HTTP/1.1', HOST]],
  ['another version', ['GET / HTTP/1.2', HOST]],
  ['a tunnel', ['CONNECT / HTTP/1.1', HOST], 405],
  ['another expectation', ['POST / HTTP/1.1', HOST, 'Expect: gold'], 417],
  ['too many fields', ['GET / HTTP/1.1', HOST, ...Array.from({ length: 1000 }, () => 'A: b')], 431],
];
for (const [title, lines, status = 400] of REFUSED)
  test(`parseRequestHead rejects a request with status ${status}: ${title}`, (t) => {
    const head = parseRequestHead(lines.join('\r\n'));
    t.true(isHttpHeadParseError(head));
    if (isHttpHeadParseError(head)) t.is(head.status, status);
  });

test('parseRequestHead removes hop-by-hop headers from a request', (t) => {
  const head = parseRequestHead(
    [
      'POST http://X.example:8080/a?b HTTP/1.1',
      'Host: X.example:8080',
      'Connection: close, X-Hop, Cookie',
      'X-Hop: 1',
      'Cookie: a=b',
      'X_Real_IP: 1.2.3.4',
      'content-length: 5',
      'TE: trailers',
      'Accept:  a/b ',
    ].join('\r\n'),
  );
  t.like(head, {
    method: 'POST',
    target: '/a?b',
    host: 'x.example',
    authority: 'X.example:8080',
    length: 5,
    isLast: true,
  });
  t.deepEqual(isHttpHeadParseError(head) ? [] : head.fields.map(({ key, value }) => [key, value]), [
    ['cookie', 'a=b'],
    ['accept', 'a/b'],
  ]);
});

const UPGRADES: [lines: string[], want: string | undefined][] = [
  [['GET / HTTP/1.1', HOST, 'Connection: keep-alive, Upgrade', 'Upgrade: websocket'], 'websocket'],
  [['GET / HTTP/1.1', HOST, 'Upgrade: websocket'], undefined],
  // An h2c upgrade is ignored, because later requests on the tunnel would bypass the routing rules.
  [['GET / HTTP/1.1', HOST, 'Connection: Upgrade', 'Upgrade: h2c'], undefined],
  [['POST / HTTP/1.1', HOST, 'Connection: Upgrade', 'Upgrade: websocket', 'Content-Length: 4'], undefined],
];
for (const [lines, want] of UPGRADES)
  test(`parseRequestHead of a head with ${lines.slice(2).join(', ')} gives the upgrade protocol ${want}`, (t) => {
    t.is((parseRequestHead(lines.join('\r\n')) as { upgrade?: string }).upgrade, want);
  });

const ANSWERS: [method: string, lines: string[], want: object][] = [
  ['GET', ['HTTP/1.1 200 OK', 'Content-Length: 3'], { length: 3, isLast: false }],
  ['GET', ['HTTP/1.1 200 OK', 'Content-Length: 3', 'Transfer-Encoding: chunked'], { length: 'chunked' }],
  ['GET', ['HTTP/1.1 200'], { length: 'open', isLast: true }],
  ['GET', ['HTTP/1.0 200 OK', 'Content-Length: 3'], { length: 3, isLast: true }],
  ['HEAD', ['HTTP/1.1 200 OK', 'Content-Length: 3'], { length: 0, isLast: false }],
  ['GET', ['HTTP/1.1 304 Not Modified'], { length: 0, isLast: false }],
  ['GET', ['HTTP/1.1 200 OK', 'Content-Length: 3', 'Content-Length: 4'], { status: 502 }],
  ['GET', ['nonsense'], { status: 502 }],
];
for (const [method, lines, want] of ANSWERS)
  test(`parseResponseHead finds the body framing of the response to ${method}: ${lines.join(', ')}`, (t) => {
    t.like(parseResponseHead(lines.join('\r\n'), method), want);
  });

test('RequestHeadReader parses consecutive heads correctly, even when they differ in only one line', (t) => {
  const reader = new RequestHeadReader();
  const texts = [
    ['GET /a HTTP/1.1', HOST, 'A: b'],
    ['POST /b HTTP/1.1', HOST, 'A: b'],
    ['GET /b HTTP/1.0', HOST, 'A: b'],
    ['GET http://y.example/ HTTP/1.1', HOST, 'A: b'],
    ['GET http://x.example/c HTTP/1.1', HOST, 'A: b'],
    ['GET /d HTTP/1.1', HOST, 'A: b'],
    ['CONNECT /d HTTP/1.1', HOST, 'A: b'],
    ['GET /d HTTP/1.1', HOST, 'A: c'],
    ['GET /d HTTP/1.1', HOST, 'Content-Length: 3'],
    ['GET /d HTTP/1.1', HOST, 'Content-Length: 3', 'Content-Length: 3'],
  ].map((lines) => lines.join('\r\n'));
  for (const text of texts) for (let i = 0; i < 2; i += 1) t.deepEqual(reader.read(text), parseRequestHead(text), text);
});
