/** Tests of the proxy between the real gRPC client and server. */
import { promisify } from 'node:util';
import {
  Client,
  credentials,
  Metadata,
  Server,
  ServerCredentials,
  status,
  type handleBidiStreamingCall,
  type handleServerStreamingCall,
  type handleUnaryCall,
  type MethodDefinition,
  type ServiceError,
} from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import { HOST, poolOf, proxyLab, routeOf } from '#test/support/ingress-proxy.ts';

const same = (bytes: Buffer): Buffer => bytes;
const method = (name: string, requestStream: boolean, responseStream: boolean): MethodDefinition<Buffer, Buffer> => ({
  path: `/shop.Cart/${name}`,
  requestStream,
  responseStream,
  requestSerialize: same,
  requestDeserialize: same,
  responseSerialize: same,
  responseDeserialize: same,
});
const CART = {
  get: method('Get', false, false),
  list: method('List', false, true),
  talk: method('Talk', true, true),
};

const get: handleUnaryCall<Buffer, Buffer> = (call, done) => {
  const user = call.metadata.get('x-user-bin')[0];
  const trailers = new Metadata();
  trailers.set('x-seen', String(user));
  if (call.request.length > 0) done(null, call.request, trailers);
  else done({ code: status.NOT_FOUND, details: 'no cart: ä', metadata: trailers });
};
const list: handleServerStreamingCall<Buffer, Buffer> = (call) => {
  for (let i = 0; i < 100; i += 1) call.write(Buffer.alloc(10_000, i));
  call.end();
};
const talk: handleBidiStreamingCall<Buffer, Buffer> = (call) => {
  call.on('data', (part: Buffer) => call.write(part));
  call.on('end', () => call.end());
};

async function lab(t: ExecutionContext): Promise<Client> {
  const server = new Server();
  server.addService(CART, { get, list, talk });
  const port = await promisify(server.bindAsync.bind(server))(`${HOST}:0`, ServerCredentials.createInsecure());
  t.teardown(() => server.forceShutdown());
  const { http, use } = await proxyLab(t);
  await use({
    pools: { pods: poolOf([port ?? 0], { protocol: 'h2c' }) },
    routes: [routeOf('/shop.Cart', 'pods', { handling: { isGrpc: true } })],
  });
  const client = new Client(`${HOST}:${http}`, credentials.createInsecure());
  t.teardown(() => client.close());
  return client;
}

const ask = (client: Client, path: string, request: Buffer, metadata = new Metadata()) =>
  new Promise<{ error: ServiceError | null; value: Buffer | undefined; trailers: Metadata }>((resolve) => {
    let answer: { error: ServiceError | null; value: Buffer | undefined };
    const call = client.makeUnaryRequest(path, same, same, request, metadata, (error, value) => {
      answer = { error, value };
    });
    // The `status` event is the call's last event, so the result is complete then.
    call.on('status', ({ metadata: trailers }) => setImmediate(() => resolve({ ...answer, trailers })));
  });

test('a unary gRPC call passes through the proxy with its metadata and errors unchanged', async (t) => {
  const client = await lab(t);
  const metadata = new Metadata();
  metadata.set('x-user-bin', Buffer.from('ann'));
  const right = await ask(client, CART.get.path, Buffer.from('hello'), metadata);
  t.is(right.value?.toString(), 'hello');
  t.deepEqual(right.trailers.get('x-seen'), ['ann']);
  const wrong = await ask(client, CART.get.path, Buffer.alloc(0), metadata);
  t.like(wrong.error, { code: status.NOT_FOUND, details: 'no cart: ä' });
  t.is((await ask(client, '/shop.Other/Get', Buffer.from('a'))).error?.code, status.UNIMPLEMENTED);
});

test('server-streaming and bidirectional gRPC calls pass through the proxy', async (t) => {
  const client = await lab(t);
  let bytes = 0;
  const listed = client.makeServerStreamRequest(CART.list.path, same, same, Buffer.from('a'));
  for await (const part of listed) bytes += (part as Buffer).length;
  t.is(bytes, 1_000_000);
  const talked = client.makeBidiStreamRequest(CART.talk.path, same, same);
  const words = ['one', 'two', 'three'];
  const heard: string[] = [];
  talked.write(Buffer.from('one'));
  for await (const part of talked) {
    heard.push(String(part));
    const next = words[heard.length];
    if (next === undefined) talked.end();
    else talked.write(Buffer.from(next));
  }
  t.deepEqual(heard, words);
});
