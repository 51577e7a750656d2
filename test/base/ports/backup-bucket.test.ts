/** Tests backups in an S3 bucket against a local S3 server, and the signing of requests (src/backups/writer.ts). */
import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { Http } from '#src/base/ports/http.ts';
import { generateBackupChunks } from '#src/backups/backup.ts';
import { writeAndPruneBackups } from '#src/backups/write-and-prune.ts';
import { encodeS3Component, signS3Request } from '#src/backups/s3-signature.ts';
import { createS3BackupTarget } from '#src/backups/s3-target.ts';
import type { BackupTarget } from '#src/backups/target.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

interface Server {
  run: () => Promise<{ port: number }>;
  close: () => Promise<void>;
}
type ServerClass = new (options: object) => Server;
/** The package has no types. */
const S3rver = createRequire(import.meta.url)('s3rver') as ServerClass;

const CLUSTER = '0123abcd-0000';
const DAY_MS = 86_400_000;
const crypto = createCrypto();
const directory = mkdtempSync(join(tmpdir(), 'kt-s3-'));
const server = new S3rver({
  port: 0,
  address: '127.0.0.1',
  silent: true,
  directory,
  configureBuckets: [{ name: 'backups' }],
});
let endpoint = '';
test.before(async () => {
  endpoint = `http://127.0.0.1:${(await server.run()).port}`;
});
test.after.always(async () => {
  await server.close();
  rmSync(directory, { recursive: true });
});

type Fetch = Http['fetch'];
const http = createHttp();
/** A clock whose timers fire immediately. */
const clock = {
  ...createClock(),
  after: (_ms: number, fire: () => void) => ({ cancel: clearImmediate.bind(undefined, setImmediate(fire)) }),
};

const targetOf = ({
  bucket = 'backups',
  accessKeyId = 'S3RVER',
  at = endpoint,
  virtualHost = false,
  fetch = (async (asked) => await http.fetch(asked)) as Fetch,
} = {}): BackupTarget =>
  createS3BackupTarget({
    settings: { endpoint: at, bucket, prefix: 'a/b/', region: 'us-east-1', virtualHost },
    credentials: { accessKeyId, secretAccessKey: 'S3RVER', region: 'us-east-1' },
    http: { fetch },
    crypto,
    clock,
  });

const chunks = (): AsyncIterable<Uint8Array> => {
  const facts = { clusterId: CLUSTER, node: 'a', takenAtMs: 0, term: 1, voters: ['a'], keys: { clusterKey: '00' } };
  return generateBackupChunks(createStore(), facts, () => Promise.resolve());
};

test.serial(
  "S3 backups are written and pruned by the retention rule, and other clusters' backups are left alone",
  async (t) => {
    const target = targetOf();
    const keep = (clusterId: string, day: number) =>
      writeAndPruneBackups({ target, settings: { keep: 2 }, clusterId, now: steadyAt(day * DAY_MS), chunks: chunks() });
    await keep('other000-1', 1);
    for (const day of [2, 3, 4]) t.is((await keep(CLUSTER, day)).trouble, undefined);
    t.deepEqual(await target.list(), [
      'kontiki-0123abcd-19700104T000000Z.backup',
      'kontiki-0123abcd-19700105T000000Z.backup',
      'kontiki-other000-19700102T000000Z.backup',
    ]);
  },
);

test.serial('an S3 backup that fails verification or is interrupted leaves no object in the bucket', async (t) => {
  const target = targetOf();
  const before = await target.list();
  async function* many(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 17; i += 1) yield await Promise.resolve(new Uint8Array(1024 * 1024).fill(i));
  }
  await t.throwsAsync(target.write('broken', many()), { code: 'BACKUP_BROKEN' });
  async function* ending(): AsyncGenerator<Uint8Array> {
    yield* many();
    throw new Error('the disk is gone');
  }
  await t.throwsAsync(target.write('ended', ending()), { message: 'the disk is gone' });
  t.deepEqual(await target.list(), before);
});

test.serial('S3 volume files are written in one piece, listed by folder and read by range', async (t) => {
  const target = targetOf();
  const bytes = new Uint8Array(100_000).map((_, i) => i % 251);
  await target.put('volumes/v/1.pack', bytes);
  await target.put('volumes/v/2.pack', bytes.subarray(0, 10));
  t.deepEqual(await target.names('volumes/v'), ['1.pack', '2.pack']);
  t.deepEqual(await target.names('volumes'), ['v']);
  const { size, read } = await target.open('volumes/v/1.pack');
  t.is(size, bytes.length);
  t.deepEqual(new Uint8Array(await read(5000, 70)), bytes.slice(5000, 5070));
  await target.remove('volumes/v/1.pack');
  await target.remove('volumes/v/2.pack');
  await t.throwsAsync(target.open('volumes/v/1.pack'), { code: 'BACKUP_ABSENT' });
  t.deepEqual(await target.names('volumes'), []);
});

const refusal = (status: number, code: string, message = ''): Awaited<ReturnType<Fetch>> => ({
  status,
  headers: {},
  body: new TextEncoder().encode(
    `<?xml version="1.0"?>\n<Error><Code>${code}</Code><Message>${message}</Message></Error>`,
  ),
});

test.serial('S3 uploads include checksums for a bucket with Object Lock, and none for other buckets', async (t) => {
  const sums: boolean[] = [];
  const algorithms = new Map<string, boolean>();
  // As in AWS, each part needs a checksum with the algorithm that was declared when the upload began.
  const fetch: Fetch = async (asked) => {
    const { searchParams } = new URL(asked.url);
    const { headers = {} } = asked;
    if (asked.method === 'PUT') {
      const hasSum = headers['x-amz-checksum-sha256'] !== undefined;
      sums.push(hasSum);
      const why =
        'Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests with Object Lock parameters';
      if (!hasSum) return refusal(400, 'InvalidRequest', why);
      if (algorithms.get(searchParams.get('uploadId') ?? '') !== true)
        return refusal(400, 'InvalidRequest', 'mismatch');
    }
    const answer = await http.fetch(asked);
    const [, id = ''] = /<UploadId>(.*?)</.exec(new TextDecoder().decode(answer.body)) ?? [];
    if (searchParams.has('uploads')) algorithms.set(id, headers['x-amz-checksum-algorithm'] === 'SHA256');
    return answer;
  };
  const target = targetOf({ fetch });
  for (const name of ['locked-1', 'locked-2']) await target.write(name, chunks());
  t.deepEqual(sums, [false, true, true]);
  t.true((await target.list()).includes('locked-2'));
  for (const name of ['locked-1', 'locked-2']) await target.remove(name);
});

test.serial('an S3 request is retried when the server is busy, even if the error comes with status 200', async (t) => {
  let count = 0;
  const fetch: Fetch = async (asked) => {
    count += 1;
    if (count % 6 !== 0) return count % 2 === 0 ? refusal(503, 'SlowDown') : refusal(200, 'InternalError');
    return await http.fetch(asked);
  };
  const target = targetOf({ fetch });
  await target.write('slow', chunks());
  t.true((await target.list()).includes('slow'));
  await target.remove('slow');
  const never = targetOf({
    fetch: () => Promise.resolve(refusal(503, 'SlowDown', 'Please reduce your request rate.')),
  });
  await t.throwsAsync(never.list(), { message: /SlowDown: Please reduce/ });
});

test.serial('S3 virtual-hosted addressing puts the bucket into the host name', async (t) => {
  const { port } = new URL(endpoint);
  const host = `backups.s3.amazonaws.com:${port}`;
  const paths: string[] = [];
  const fetch: Fetch = async (asked) => {
    const url = new URL(asked.url);
    t.is(url.host, host);
    paths.push(url.pathname);
    return await http.fetch({
      ...asked,
      url: asked.url.replace(host, `127.0.0.1:${port}`),
      headers: { ...asked.headers, host },
    });
  };
  const target = targetOf({ at: `http://s3.amazonaws.com:${port}`, virtualHost: true, fetch });
  await target.write('named', chunks());
  t.is(target.place, `http://${host}/a/b/`);
  t.true((await targetOf().list()).includes('named'), 'it is the same bucket');
  t.deepEqual([...new Set(paths)], ['/a/b/named']);
  await target.remove('named');
});

test.serial('an S3 error names the URL and the reason', async (t) => {
  await t.throwsAsync(targetOf({ bucket: 'missing' }).write('x', chunks()), {
    code: 'BACKUP_S3',
    message: /^POST http:.*\/missing\/a\/b\/x: NoSuchBucket: /,
  });
  await t.throwsAsync(targetOf({ accessKeyId: 'nobody' }).list(), { message: /InvalidAccessKeyId/ });
});

// The examples from AWS's "Signature Calculations for the Authorization Header: Transferring Payload in a Single
// Chunk".
const EXAMPLES: [path: string, query: Record<string, string>, headers: Record<string, string>, signature: string][] = [
  ['/', { lifecycle: '' }, {}, 'fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543'],
  ['/', { 'max-keys': '2', prefix: 'J' }, {}, '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7'],
  ['/test.txt', {}, { range: 'bytes=0-9' }, 'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41'],
];
for (const [path, query, more, signature] of EXAMPLES)
  test(`the S3 signature for ${path}?${Object.keys(query).join('&')} matches the AWS example`, (t) => {
    const url = new URL(path, 'http://examplebucket.s3.amazonaws.com');
    const request = { method: 'GET', url, query, headers: more, body: new Uint8Array(), atMs: Date.UTC(2013, 4, 24) };
    const accessKeyId = 'AKIAIOSFODNN7EXAMPLE';
    const secretAccessKey = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';
    const { headers } = signS3Request(request, { accessKeyId, secretAccessKey, region: 'us-east-1' }, (bytes) =>
      crypto.sha256(bytes),
    );
    t.true(headers['authorization']?.endsWith(`Signature=${signature}`));
  });

test('S3 object names are percent-encoded as the signature requires', (t) => {
  t.is(encodeS3Component("a b(c)*'!~-_.é/"), 'a%20b%28c%29%2A%27%21~-_.%C3%A9%2F');
});

test('an S3 listing follows all pages, and fails if they never end or the continuation token is missing', async (t) => {
  const listing =
    (pages: number, isNamed = true): Fetch =>
    ({ url }) => {
      const page = Number(new URL(url).searchParams.get('continuation-token') ?? 0) + 1;
      const next = isNamed ? `<NextContinuationToken>${page}</NextContinuationToken>` : '';
      const text = `<IsTruncated>${page < pages}</IsTruncated>${next}<Key>a/b/v/${page}.pack</Key>`;
      return Promise.resolve({ status: 200, headers: {}, body: new TextEncoder().encode(text) });
    };
  t.is((await targetOf({ fetch: listing(150) }).names('v')).length, 150);
  await t.throwsAsync(targetOf({ fetch: listing(Infinity) }).names('v'), { message: /has more than 2000 pages/ });
  await t.throwsAsync(targetOf({ fetch: listing(2, false) }).names('v'), { message: /names no next page/ });
});
