/** Tests the signing of S3 requests, and the handling of answers that the real servers of our tests do not give. */
import test from 'ava';
import { encodeS3Component, type S3Credentials, signS3Request } from '#src/backups/places/s3-signature.ts';
import { createS3BackupTarget } from '#src/backups/places/s3-target.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Http } from '#src/base/ports/http.ts';
import { crypto } from './memory-place.ts';
import { hurriedClock, refusal } from './s3-answers.ts';

type Fetch = Http['fetch'];

const targetOf = ({ fetch, ...more }: { fetch: Fetch } & Partial<S3Credentials>): BackupTarget =>
  createS3BackupTarget({
    settings: { endpoint: 'http://s3.test', bucket: 'backups', prefix: 'a/b/', region: 'us-east-1' },
    credentials: { accessKeyId: 'id', secretAccessKey: 'secret', region: 'us-east-1', ...more },
    http: { fetch },
    crypto,
    clock: hurriedClock,
  });

const ok = (text = '<ListBucketResult/>', headers = {}): Awaited<ReturnType<Fetch>> => ({
  status: 200,
  headers,
  body: Buffer.from(text),
});

const retried: [status: number, code: string][] = [
  [400, 'RequestTimeout'],
  [400, 'ThrottlingException'],
  [408, ''],
  [429, 'TooManyRequests'],
  [500, 'InternalError'],
  [503, 'SlowDown'],
  [200, 'InternalError'],
];
for (const [status, code] of retried)
  test(`an S3 request is repeated after the status ${status} ${code}`, async (t) => {
    let count = 0;
    await targetOf({ fetch: () => Promise.resolve((count += 1) < 6 ? refusal(status, code) : ok()) }).put(
      'x',
      Buffer.from('x'),
    );
    t.is(count, 6);
  });

test('S3 retries end with the last error, and a refusal is not repeated', async (t) => {
  for (const [status, code, tries] of [
    [503, 'SlowDown', 9],
    [403, 'AccessDenied', 1],
  ] as const) {
    let count = 0;
    const target = targetOf({ fetch: () => Promise.resolve(((count += 1), refusal(status, code, 'No.'))) });
    await t.throwsAsync(target.put('x', Buffer.from('x')), {
      message: `PUT http://s3.test/backups/a/b/x: ${code}: No.`,
    });
    t.is(count, tries);
  }
});

test('a line that breaks for many tries does not end an S3 transfer, but a server that never answered does', async (t) => {
  let failures = 5;
  const target = targetOf({
    fetch: () =>
      (failures -= 1) < 0
        ? Promise.resolve(ok())
        : Promise.reject(new KontikiError('HTTP_UNREACHABLE', 'reset', 'later')),
  });
  await t.throwsAsync(target.list(), { code: 'HTTP_UNREACHABLE' });
  await target.list();
  failures = 7;
  await t.notThrowsAsync(target.put('x', Buffer.from('x')));
});

test("a temporary key's token is sent and signed, and an error names the variable if it is missing", async (t) => {
  const fetch: Fetch = ({ headers = {} }) => {
    const isSigned =
      headers['x-amz-security-token'] === 'token' && String(headers['authorization']).includes('security-token');
    return Promise.resolve(isSigned ? ok() : refusal(403, 'InvalidAccessKeyId'));
  };
  t.deepEqual(await targetOf({ fetch, accessKeyId: 'ASIA1', sessionToken: 'token' }).list(), []);
  await t.throwsAsync(targetOf({ fetch, accessKeyId: 'ASIA1' }).list(), { message: /also needs AWS_SESSION_TOKEN$/ });
});

test("an S3 error names the bucket's real region", async (t) => {
  const answer = { ...refusal(301, 'PermanentRedirect'), headers: { 'x-amz-bucket-region': 'eu-west-1' } };
  await t.throwsAsync(targetOf({ fetch: () => Promise.resolve(answer) }).list(), {
    message: /region is eu-west-1 \(--region\)$/,
  });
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
      const text = `<ListBucketResult><IsTruncated>${page < pages}</IsTruncated>${next}<Key>a/b/v/${page}.pack</Key></ListBucketResult>`;
      return Promise.resolve({ status: 200, headers: {}, body: new TextEncoder().encode(text) });
    };
  t.is((await targetOf({ fetch: listing(150) }).names('v')).length, 150);
  await t.throwsAsync(targetOf({ fetch: listing(Infinity) }).names('v'), { message: /has more than 2000 pages/ });
  await t.throwsAsync(targetOf({ fetch: listing(2, false) }).names('v'), { message: /names no next page/ });
});

test('an S3 listing is read as XML, and one that is cut off is an error and no shorter list', async (t) => {
  const keys = [
    'a&#43;b&#x27;&apos;&amp;lt;',
    '<![CDATA[<c>]]>',
    '007',
    ...Array.from({ length: 997 }, (_, n) => `n${n}`),
  ];
  const entries = keys.map((key) => `<Contents><Key>a/b/v/${key}</Key><ETag>&quot;e&#34;</ETag></Contents>`);
  const text = `<?xml version="1.0"?>\n<ListBucketResult xmlns="s3">${entries.join('')}</ListBucketResult>`;
  const names = await targetOf({ fetch: () => Promise.resolve(ok(text)) }).names('v');
  t.deepEqual([...names.slice(0, 3), names.length], ["a+b''&lt;", '<c>', '007', 1000]);
  for (const part of [
    text.slice(0, text.indexOf('<Contents>', 500)),
    '',
    '<html></html>',
    '<Status>maintenance</Status>',
  ])
    await t.throwsAsync(
      targetOf({ fetch: ({ url }) => Promise.resolve(url.includes('max-keys') ? ok() : ok(part)) }).names('v'),
      {
        message: /is cut off, or is not S3's XML$/,
      },
    );
});

const answering = (answer: (query: URLSearchParams) => string): BackupTarget =>
  targetOf({
    fetch: ({ url }) => Promise.resolve(url.includes('max-keys') ? ok() : ok(answer(new URL(url).searchParams))),
  });

test('a list of buckets is no empty listing, a token continues one without IsTruncated, and encoded keys are decoded', async (t) => {
  await t.throwsAsync(answering(() => '<ListAllMyBucketsResult/>').names('v'), { message: /is not S3's XML$/ });
  const paged = answering((query) =>
    query.has('continuation-token')
      ? '<ListBucketResult><Key>a/b/v/2</Key></ListBucketResult>'
      : '<ListBucketResult><Key>a/b/v/1</Key><NextContinuationToken>t</NextContinuationToken></ListBucketResult>',
  );
  t.deepEqual(await paged.names('v'), ['1', '2']);
  const encoded = '<ListBucketResult><EncodingType>url</EncodingType><Key>a%2Fb%2Fv%2Fx+y%2B</Key></ListBucketResult>';
  t.deepEqual(await answering(() => encoded).names('v'), ['x y+']);
});

for (const [action, condition, isHarmful] of [
  ['<Delete/>', '<Age>30</Age>', true],
  ['<Delete/>', '<CreatedBefore>2026-01-01</CreatedBefore><MatchesPrefix><Prefix>a/</Prefix></MatchesPrefix>', true],
  ['<Delete/>', '<Age>30</Age><MatchesPrefix><Prefix>logs/</Prefix></MatchesPrefix>', false],
  ['<Delete/>', '<Age>30</Age><IsLive>false</IsLive>', false],
  ['<Delete/>', '<NumberOfNewerVersions>2</NumberOfNewerVersions>', false],
  ['<SetStorageClass>ARCHIVE</SetStorageClass>', '<Age>30</Age>', false],
] as const)
  test(`Google's lifecycle rule ${action} for ${condition} is ${isHarmful ? 'reported' : 'safe'}`, async (t) => {
    const rule = `<Rule><Action>${action}</Action><Condition>${condition}</Condition></Rule>`;
    const { warnings } = await answering(() => `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`).findings!();
    t.regex(warnings.join(), isHarmful ? /^the bucket's lifecycle rule number 1 deletes objects by age/ : /^$/);
  });
