/** Images between nodes: real exchanges on engines that are maps, with links in memory. */
import test from 'ava';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { createImageExchange, fullName, isRegistryAway, type ImageExchange } from '#src/kubelet/images.ts';
import type { RegistryCredentials, Runtime } from '#src/base/ports/runtime.ts';
import { Fault } from '#src/base/fault.ts';
import { memoryLog } from '#test/support/memory-log.ts';

/** Both ends of one stream. */
function pair(): [ByteStream, ByteStream] {
  const ends = [0, 1].map(() => ({
    chunks: [] as (Uint8Array | undefined)[],
    wake: (): void => undefined,
    failure: '',
  }));
  const side = (own: number): ByteStream => {
    const [into, from] = [ends[1 - own], ends[own]] as [(typeof ends)[0], (typeof ends)[0]];
    const put = (chunk: Uint8Array | undefined): void => {
      into.chunks.push(chunk);
      into.wake();
    };
    return {
      write: (chunk) => Promise.resolve(put(chunk)),
      end: () => put(undefined),
      cancel(reason) {
        into.failure = reason;
        put(undefined);
      },
      async read() {
        while (from.chunks.length === 0) await new Promise<void>((resolve) => (from.wake = resolve));
        if (from.failure !== '') throw new Fault('WIRE_CANCELLED', from.failure, 'never');
        return from.chunks.shift();
      },
      onClose: () => undefined,
    };
  };
  return [side(0), side(1)];
}

/** Each node's engine is a map from name to id. The exchange of the first. */
function cluster(
  engines: Record<string, Map<string, string>>,
  /** Images that are for this one alone, and how they were loaded on the first node. */
  { onlyFor, granted = [] }: { onlyFor?: string; granted?: unknown[] } = {},
): ImageExchange {
  type Handlers = {
    requests: Map<string, (from: string, payload: unknown) => Promise<unknown>>;
    streams: Map<string, Parameters<Peers['onStream']>[1]>;
  };
  const nodes = new Map<string, Handlers>(
    Object.keys(engines).map((name) => [name, { requests: new Map(), streams: new Map() }]),
  );
  const [first] = Object.entries(engines).map(([self, images]) => {
    const own = nodes.get(self) as Handlers;
    const peers = {
      self,
      states: () => [...nodes.keys()].map((name) => ({ name, address: '', connected: true })),
      onRequest: (method: string, handle: never) => void own.requests.set(method, handle),
      onStream: (method: string, handle: never) => void own.streams.set(method, handle),
      request: async (to: string, method: string) => await nodes.get(to)?.requests.get(method)?.(self, null),
      async openStream(to: string, method: string, header: unknown) {
        const [near, far] = pair();
        await nodes.get(to)?.streams.get(method)?.(self, header, far);
        return near;
      },
    } as unknown as Peers;
    const runtime = {
      listImages: () => Promise.resolve([...images].map(([name, id]) => ({ id, names: [name], bytes: 1 }))),
      saveImage: (name: string) =>
        Promise.resolve({
          pump: async (handle: (chunk: Uint8Array, stream: 'stdout') => void | Promise<void>) => {
            for (const part of `${name} ${images.get(name)}`.split(''))
              await handle(new TextEncoder().encode(part), 'stdout');
          },
          cancel: () => undefined,
        }),
      ensureImage: (_image: string, _policy: string, [login]: RegistryCredentials[]) =>
        onlyFor === undefined || login?.holder?.uid === onlyFor ? Promise.resolve({}) : Promise.reject(new Error('no')),
      async loadImages(archive: AsyncIterable<Uint8Array>, grant?: unknown) {
        granted.push(grant);
        let text = '';
        for await (const chunk of archive) text += new TextDecoder().decode(chunk);
        const [name = '', id] = text.split(' ');
        if (id === undefined) throw new Fault('RUNTIME_IMAGE_LOAD', 'no image was in it', 'never');
        images.set(name, id);
        return [name];
      },
    } as unknown as Runtime;
    return createImageExchange({ peers, runtime, log: memoryLog(), client: undefined as never });
  });
  return first as ImageExchange;
}

const archive = async function* (text: string): AsyncGenerator<Uint8Array> {
  yield await Promise.resolve(new TextEncoder().encode(text));
};

test('an image goes to all who lack it, from whoever has it, and a changed one replaces the old', async (t) => {
  const engines = { a: new Map(), b: new Map([['app:1', 'new']]), c: new Map([['app:1', 'old']]) };
  const a = cluster(engines);
  t.deepEqual(await a.push('app:1'), [
    { node: 'b', result: 'there' },
    { node: 'c', result: 'given' },
  ]);
  for (const images of Object.values(engines)) t.is(images.get('app:1'), 'new');
  await t.throwsAsync(a.push('none'), { code: 'KUBELET_NO_IMAGE' });
});

test('a file of images is loaded everywhere; one that is none is refused and changes nothing', async (t) => {
  const engines = { a: new Map(), b: new Map() };
  const a = cluster(engines);
  t.deepEqual(await a.load(archive('app:2 id')), { images: ['app:2'], deliveries: [{ node: 'b', result: 'given' }] });
  t.is(engines.b.get('app:2'), 'id');
  await t.throwsAsync(a.load(archive('junk')), { code: 'RUNTIME_IMAGE_LOAD' });
  t.is(engines.b.size, 1);
  t.deepEqual(
    (await a.list()).map(({ node, images }) => [node, images.length]),
    [
      ['a', 1],
      ['b', 1],
    ],
  );
});

test('a Pod gets from other nodes what its Secret has got there, and an administrator gets all', async (t) => {
  const engines = { a: new Map(), b: new Map([['app:1', 'id']]) };
  const granted: unknown[] = [];
  const a = cluster(engines, { onlyFor: 'u1', granted });
  const login = (uid: string): RegistryCredentials => ({
    registry: 'r',
    username: 'me',
    password: 'secret',
    holder: { kind: 'Secret', namespace: 'default', name: 'pull', uid },
  });
  t.is(await a.fetch('app:1', []), undefined);
  t.is(await a.fetch('app:1', [login('u2')]), undefined);
  t.is(await a.fetch('app:1', [login('u2'), login('u1')]), 'b');
  t.is(await a.fetch('app:1'), 'b');
  t.deepEqual(granted.slice(-2), [{ image: 'app:1', login: login('u1') }, undefined]);
});

test('names of one image are known as such; only a registry that is away is gone around', (t) => {
  for (const name of ['app', 'app:latest', 'library/app', 'docker.io/app', 'docker.io/library/app:latest'])
    t.is(fullName(name), 'docker.io/library/app:latest', name);
  t.is(fullName('localhost:5000/app'), 'localhost:5000/app:latest');
  for (const said of ['Get "https://x/v2/": dial tcp: lookup x: no such host', 'the registry of x does not answer'])
    t.true(isRegistryAway(said), said);
  for (const said of ['pull access denied for x', 'manifest unknown', 'unauthorized: authentication required'])
    t.false(isRegistryAway(said), said);
});
