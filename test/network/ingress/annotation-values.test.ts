/** Tests of parsing individual values of Ingress annotations. */
import test from 'ava';
import { parseBasicAuthUsers } from '#src/network/ingress/annotation-values.ts';
import { matchesPasswordHash } from '#src/network/ingress/process/passwords.ts';

test('usersOf accepts known password hash formats, and rejects plain text and bcrypt costs that would stall other logins', (t) => {
  const fileOf = (...lines: string[]) => ({
    metadata: { name: 'logins' },
    data: { auth: Buffer.from(lines.join('\n')).toString('base64') },
  });
  const bcrypt = (cost: string): string => `$2y$${cost}$${'a'.repeat(53)}`;
  const hashes = { a: bcrypt('10'), d: bcrypt('14') };
  const costs = ['15', '31', '99', '03'].map((cost) => `${cost}:${bcrypt(cost)}`);
  const lines = [`a:${hashes.a}`, 'b:plain', '', '# d:x', `d:${hashes.d}:a comment`, ...costs];
  t.deepEqual(parseBasicAuthUsers(fileOf(...lines), false), { hashes, refused: ['b', '15', '31', '99', '03'] });
  t.is(parseBasicAuthUsers(fileOf('# nobody'), false), undefined);
});

// Hashes made with `openssl passwd` and `htpasswd`, or as RFC 2307 specifies.
const HASHES = [
  '$1$abcdefgh$G//4keteveJp0qb8z2DxG/',
  '$apr1$abcdefgh$FBwExRW4dCc8aL.OvjpIE1',
  '{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=',
  '{SSHA}yI6cZwQadOA1e+/f+T+H3eCQQhRzYWx0',
  '{PLAIN}password',
];
test('bcrypt checks that run at the same time each get their own result', async (t) => {
  const hash = '$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW';
  const checks = [
    matchesPasswordHash('U*U', `$2a${hash}`),
    matchesPasswordHash('U*u', `$2a${hash}`),
    matchesPasswordHash('U*U', `$2y${hash}`),
  ];
  t.deepEqual(await Promise.all(checks), [true, false, true]);
});

for (const hash of HASHES)
  test(`matchesPasswordHash accepts only the right password for the hash ${hash}`, async (t) => {
    t.true(await matchesPasswordHash('password', hash));
    t.false(await matchesPasswordHash('Password', hash));
  });
