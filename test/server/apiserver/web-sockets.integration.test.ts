/**
 * Tests of what browsers and fabric8 (Java) open as a WebSocket: watches, logs, and exec channels in every subprotocol.
 */
import test from 'ava';
import { WebSocket } from 'ws';
import { tokenKeys } from '#test/support/token-keys.ts';
import { listen, twoNodes, type TwoNodes } from '#test/support/two-nodes.ts';

const PODS = '/api/v1/namespaces/default/pods';

interface Heard {
  socket: WebSocket;
  messages: { text: string; isBinary: boolean }[];
  closed: Promise<number>;
  /** Resolves once `wanted` messages have arrived. */
  count(wanted: number): Promise<void>;
}

async function open(nodes: TwoNodes, path: string, protocols: string[] = [], options: object = {}): Promise<Heard> {
  const socket = new WebSocket(`wss://127.0.0.1:${nodes.port}${path}`, protocols, { ...nodes.tls, ...options });
  const messages: Heard['messages'] = [];
  const wake = new EventTarget();
  socket.on('message', (message: Buffer, isBinary) => {
    messages.push({ text: message.toString(isBinary ? 'latin1' : 'utf8'), isBinary });
    wake.dispatchEvent(new Event('message'));
  });
  const closed = new Promise<number>((resolve) => socket.once('close', resolve));
  await new Promise<void>((resolve, reject) => {
    socket.once('open', () => resolve());
    socket.once('error', reject);
  });
  const count = async (wanted: number): Promise<void> => {
    while (messages.length < wanted)
      await new Promise((resolve) => wake.addEventListener('message', resolve, { once: true }));
  };
  return { socket, messages, closed, count };
}

async function post(nodes: TwoNodes, path: string, object: object): Promise<string> {
  const body = JSON.stringify(object);
  const head = `POST /api/v1/namespaces/default/${path} HTTP/1.1\r\nHost: x\r\nConnection: close`;
  const answer = await nodes.ask(
    `${head}\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
  if (answer.status !== 201) throw new Error(`POST ${path}: ${answer.status} ${answer.body}`);
  return answer.body;
}

test('a watch over a WebSocket sends each event as a text message and closes at its timeout', async (t) => {
  const nodes = await twoNodes(t);
  const path = '/api/v1/namespaces/default/configmaps?watch=true';
  const watch = await open(nodes, path);
  t.is(watch.socket.protocol, '');
  for (const name of ['one', 'two'])
    await post(nodes, 'configmaps', { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } });
  await watch.count(2);
  const events = watch.messages.map(
    ({ text }) => JSON.parse(text) as { type: string; object: { metadata: { name: string } } },
  );
  t.deepEqual(
    events.map(({ type, object }) => [type, object.metadata.name]),
    [
      ['ADDED', 'one'],
      ['ADDED', 'two'],
    ],
  );
  t.false(watch.messages[0]?.isBinary);
  watch.socket.close();
  t.is(await (await open(nodes, `${path}&timeoutSeconds=1`)).closed, 1000);
  // Browsers drop the connection if the server accepts none of the offered subprotocols.
  const offered = await open(nodes, path, ['base64.binary.k8s.io']);
  t.is(offered.socket.protocol, 'base64.binary.k8s.io');
  offered.socket.close();
});

const refusalOf = async (nodes: TwoNodes, path: string, protocols: string[], options: object = {}): Promise<string> =>
  await new Promise((resolve, reject) => {
    const socket = new WebSocket(`wss://127.0.0.1:${nodes.port}${path}`, protocols, { ...nodes.tls, ...options });
    socket.on('error', () => undefined);
    socket.once('open', () => reject(new Error('it was upgraded')));
    socket.once('unexpected-response', (_request, response) => {
      let body = '';
      response.on('data', (chunk: Buffer) => (body += chunk.toString()));
      response.on('end', () => resolve(`${response.statusCode} ${body}`));
    });
  });

test('an invalid WebSocket watch or log request is rejected with a Status before the handshake', async (t) => {
  const nodes = await twoNodes(t);
  t.regex(await refusalOf(nodes, '/api/v1/nothings?watch=true', []), /^404 .*could not find the requested resource/);
  t.regex(await refusalOf(nodes, `${PODS}/gone/log`, []), /^404 .*pods \\"gone\\" not found/);
  t.regex(await refusalOf(nodes, `${PODS}/p/log`, ['v9.k8s.io']), /^400 .*use one of binary\.k8s\.io/);
});

test('logs over a WebSocket are sent as binary messages, or as base64 for text-only clients', async (t) => {
  // Use fresh nodes, so that no other test has written to this log.
  const nodes = await twoNodes(t, {});
  const attached = await open(nodes, `${PODS}/p/attach?stdin=1&stdout=1`, ['v4.channel.k8s.io']);
  attached.socket.send(Buffer.concat([Buffer.from([0]), Buffer.from('hello\n')]));
  const text = (heard: Heard): string => heard.messages.map((message) => message.text).join('');
  while (!text(attached).includes('heard hello')) await attached.count(attached.messages.length + 1);
  attached.socket.close();
  const plain = await open(nodes, `${PODS}/p/log`);
  t.is(await plain.closed, 1000);
  t.deepEqual([text(plain), plain.messages[0]], ['heard hello\n', { text: '', isBinary: true }]);
  const encoded = await open(nodes, `${PODS}/p/log`, ['base64.binary.k8s.io']);
  t.is(await encoded.closed, 1000);
  t.is(Buffer.from(text(encoded), 'base64').toString(), 'heard hello\n');
  t.false(encoded.messages[1]?.isBinary);
});

const EXEC = `${PODS}/p/exec?command=sh&command=-c&command=${encodeURIComponent('read x; echo "got $x"; exit 3')}&stdin=1&stdout=1`;
const byChannel = ({ messages }: Heard, decode: (message: string) => [number, string]): Map<number, string> => {
  const said = new Map<number, string>();
  for (const { text } of messages) {
    const [channel, payload] = decode(text);
    said.set(channel, (said.get(channel) ?? '') + payload);
  }
  return said;
};
const binary = (message: string): [number, string] => [message.charCodeAt(0), message.slice(1)];
const base64 = (message: string): [number, string] => [Number(message[0]), atob(message.slice(1))];

for (const [protocol, decode, outcome] of [
  ['', binary, /^command terminated with non-zero exit code/],
  ['channel.k8s.io', binary, /^command terminated/],
  ['base64.channel.k8s.io', base64, /^command terminated/],
  ['v4.channel.k8s.io', binary, /"reason":"NonZeroExitCode"/],
  ['v4.base64.channel.k8s.io', base64, /"reason":"NonZeroExitCode"/],
  ['v5.channel.k8s.io', binary, /"reason":"NonZeroExitCode"/],
] as const) {
  test(`exec works over a WebSocket with the subprotocol '${protocol}'`, async (t) => {
    const nodes = await twoNodes(t);
    const exec = await open(nodes, EXEC, protocol === '' ? [] : [protocol]);
    t.is(exec.socket.protocol, protocol);
    if (decode === base64) exec.socket.send(`0${btoa('it\n')}`);
    else exec.socket.send(Buffer.from('\0it\n'));
    t.is(await exec.closed, 1000);
    const said = byChannel(exec, decode);
    t.is(said.get(1), 'got it\n');
    t.regex(said.get(3) ?? '', outcome);
  });
}

test('port-forward works over a WebSocket without a subprotocol, and with base64 channels', async (t) => {
  const nodes = await twoNodes(t);
  const echo = await listen(t, (server) => server.on('connection', (socket) => socket.pipe(socket)));
  const forwarded = async (protocols: string[], sent: string | Buffer, decode: typeof binary): Promise<string> => {
    const forward = await open(nodes, `${PODS}/p/portforward?ports=${echo}`, protocols);
    forward.socket.send(sent);
    await forward.count(3);
    forward.socket.close();
    return byChannel(forward, decode).get(0)?.slice(2) ?? '';
  };
  t.is(await forwarded([], Buffer.from('\0hi'), binary), 'hi');
  t.is(await forwarded(['v4.base64.channel.k8s.io'], `0${btoa('hi')}`, base64), 'hi');
});

/** Python's kr8s has this limit. */
const SMALL_MESSAGES = { maxPayload: 64 * 1024 };
const LARGE = 'x'.repeat(1 << 20);

for (const [protocol, decode] of [
  ['v4.channel.k8s.io', binary],
  ['v4.base64.channel.k8s.io', base64],
] as const) {
  test(`a client that takes 64 KiB at once gets a large download through port-forward with ${protocol}`, async (t) => {
    const nodes = await twoNodes(t);
    const port = await listen(t, (server) => server.on('connection', (socket) => socket.end(LARGE)));
    const forward = await open(nodes, `${PODS}/p/portforward?ports=${port}`, [protocol], SMALL_MESSAGES);
    t.is(await forward.closed, 1000);
    t.true(byChannel(forward, decode).get(0)?.slice(2) === LARGE);
  });

  test(`a client that takes 64 KiB at once gets a large output of exec with ${protocol}`, async (t) => {
    const command = ['dd', 'if=/dev/zero', `bs=${LARGE.length}`, 'count=1'].map((word) => `command=${word}`).join('&');
    const exec = await open(await twoNodes(t), `${PODS}/p/exec?${command}&stdout=1`, [protocol], SMALL_MESSAGES);
    t.is(await exec.closed, 1000);
    t.is(byChannel(exec, decode).get(1)?.length, LARGE.length);
  });
}

test('a client that takes 64 KiB at once gets a long line from attach and from the log', async (t) => {
  const nodes = await twoNodes(t, {});
  const line = `${LARGE.slice(0, 200_000)}\n`;
  const attached = await open(nodes, `${PODS}/p/attach?stdin=1&stdout=1`, ['v4.channel.k8s.io'], SMALL_MESSAGES);
  attached.socket.send(Buffer.from(`\0${line}`));
  while (attached.socket.readyState === WebSocket.OPEN && !attached.messages.at(-1)?.text.endsWith('\n'))
    await Promise.race([attached.count(attached.messages.length + 1), attached.closed]);
  attached.socket.close();
  t.true(byChannel(attached, binary).get(1) === `heard ${line}`);
  for (const [protocol, decode] of [
    ['binary.k8s.io', String],
    ['base64.binary.k8s.io', atob],
  ] as const) {
    const log = await open(nodes, `${PODS}/p/log`, [protocol], SMALL_MESSAGES);
    t.is(await log.closed, 1000);
    t.true(log.messages.map(({ text }) => decode(text)).join('') === `heard ${line}`);
  }
});

async function tokenOf(nodes: TwoNodes): Promise<string> {
  await post(nodes, 'serviceaccounts', { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: 'page' } });
  const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec: {} };
  const answer = await post(nodes, 'serviceaccounts/page/token', request);
  return (JSON.parse(answer) as { status: { token: string } }).status.token;
}

test('a browser can authenticate with a bearer token subprotocol, which is never the subprotocol selected', async (t) => {
  const nodes = await twoNodes(t, { tokens: await tokenKeys() });
  const token = await tokenOf(nodes);
  const named = (bearer: string): string =>
    `base64url.bearer.authorization.k8s.io.${Buffer.from(bearer).toString('base64url')}`;
  const anonymous = { cert: undefined, key: undefined };
  const path = '/api/v1/namespaces/default/configmaps?watch=true';
  // The token authenticates, and the request is then rejected for lack of permission.
  const known = await refusalOf(nodes, path, [named(token), 'base64.binary.k8s.io'], anonymous);
  t.regex(known, /^403 .*system:serviceaccount:default:page\\" cannot watch/);
  t.regex(await refusalOf(nodes, path, ['x'], anonymous), /^403 .*system:anonymous/);
  for (const protocols of [
    [named('wrong'), 'x'],
    [named(token)],
    [named(token), named(token).replace('io.', 'io.A'), 'x'],
  ])
    t.regex(await refusalOf(nodes, path, protocols, anonymous), /^401 /);
});
