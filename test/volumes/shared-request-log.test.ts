/**
 * Tests that a file server reads the stored request log of a shared volume. The fixture is a file system whose server
 * had created a file and appended to it, and lost power between a mkdir and the chown that follows it.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { EMPTY_EXT4_INODE, Ext4Volume } from '#src/search/worlds/volumes/shared/ext4.ts';
import { SimSystemCalls } from '#src/search/worlds/volumes/shared/system-calls.ts';
import { FileServerOperations } from '#src/volumes/shared/files.ts';
import { FUSE_ROOT_ID, type FuseRequest } from '#src/volumes/shared/protocol.ts';
import type { RequestSender } from '#src/volumes/shared/request-log.ts';

interface Fixture {
  sender: RequestSender;
  requests: { operation: number; node: string; body: string }[];
  inodes: {
    node: string;
    mode: number;
    uid: number;
    data: string;
    names: Record<string, string>;
    extended: Record<string, string>;
  }[];
}

const fixture = JSON.parse(readFileSync(new URL('../fixtures/request-log-1.json', import.meta.url), 'utf8')) as Fixture;
const requests = fixture.requests.map(({ operation, node, body }, index): FuseRequest => {
  const slot = index + 1;
  const unique = BigInt(2 * slot);
  return { operation, node: BigInt(node), body: Buffer.from(body, 'base64'), slot, unique, uid: 1000, gid: 100 };
});

function startFileServer() {
  const volume = new Ext4Volume(() => 0, createPrng(1));
  for (const { node, mode, uid, data, names, extended } of fixture.inodes)
    volume.durable.set(BigInt(node), {
      ...EMPTY_EXT4_INODE,
      mode,
      uid,
      data: Buffer.from(data),
      names: new Map(Object.entries(names).map(([name, child], at) => [name, { node: BigInt(child), place: 3 + at }])),
      extended: new Map(Object.entries(extended).map(([name, value]) => [name, atob(value)])),
    });
  const mount = volume.mount();
  const nodeOf = (name: string): bigint => mount.inodes.get(FUSE_ROOT_ID)!.names.get(name)!.node;
  return { mount, nodeOf, files: new FileServerOperations(new SimSystemCalls(mount, createSimWorld().clock())) };
}

test('a request log of format 1 answers its requests, and gives a half-made folder to its creator', (t) => {
  const { mount, nodeOf, files } = startFileServer();
  const firstFields = requests.map((request) => files.replay(request, fixture.sender)?.readBigUInt64LE(0));
  t.deepEqual(firstFields, [nodeOf('log'), BigInt('one line'.length), nodeOf('folder')]);
  t.like(mount.inodes.get(nodeOf('folder')), { uid: 1000, gid: 100 });
  t.true(files.hasSessions);
});

test("a request log does not answer a later mount's requests with the same numbers", (t) => {
  const { files } = startFileServer();
  for (const request of requests) t.is(files.replay(request, { ...fixture.sender, id: 'second-session' }), undefined);
});
