/** Checks passwords against the hashes of htpasswd files: bcrypt, MD5 of Apache and of Unix, SHA-1 with and without salt, and plain text. */
import { createHash, timingSafeEqual } from 'node:crypto';
import { matchesBcrypt } from './bcrypt.ts';

const ALPHABET = './0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';
const SHA_BYTES = 20;

export async function matchesPasswordHash(password: string, hash: string): Promise<boolean> {
  if (hash.startsWith('{SHA}')) return isSame(`{SHA}${createHash('sha1').update(password).digest('base64')}`, hash);
  if (hash.startsWith('{PLAIN}')) return isSame(`{PLAIN}${password}`, hash);
  if (hash.startsWith('{SSHA}')) {
    const salt = Buffer.from(hash.slice('{SSHA}'.length), 'base64').subarray(SHA_BYTES);
    const digest = createHash('sha1').update(password).update(salt).digest();
    return isSame(`{SSHA}${Buffer.concat([digest, salt]).toString('base64')}`, hash);
  }
  const [, magic = '', salt = ''] = /^(\$(?:apr)?1\$)([^$]*)/.exec(hash) ?? [];
  if (magic !== '') return isSame(md5Crypt(password, magic, salt), hash);
  return await matchesBcrypt(password, hash);
}

function isSame(a: string, b: string): boolean {
  const left = Buffer.from(a);
  const right = Buffer.from(b);
  return left.length === right.length && timingSafeEqual(left, right);
}

const md5 = (...parts: (Buffer | string)[]): Buffer =>
  createHash('md5')
    .update(Buffer.concat(parts.map((one) => Buffer.from(one))))
    .digest();

/** Computes the MD5 hash of Unix, whose magic is `$1$`, or that of Apache, as apr_md5_encode in APR does. */
function md5Crypt(text: string, magic: string, salt: string): string {
  const password = Buffer.from(text);
  const inner = md5(password, salt, password);
  const parts: (Buffer | string)[] = [password, magic, salt];
  for (let left = password.length; left > 0; left -= 16) parts.push(inner.subarray(0, Math.min(16, left)));
  for (let bits = password.length; bits > 0; bits >>= 1)
    parts.push((bits & 1) === 1 ? Buffer.alloc(1) : password.subarray(0, 1));
  let sum = md5(...parts);
  for (let i = 0; i < 1000; i += 1)
    sum = md5(
      i % 2 === 1 ? password : sum,
      i % 3 === 0 ? '' : salt,
      i % 7 === 0 ? '' : password,
      i % 2 === 1 ? sum : password,
    );
  const order = [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5], [11]];
  const out = order.map((bytes) => {
    let value = bytes.reduce((all, index) => all * 256 + (sum[index] ?? 0), 0);
    let letters = '';
    for (let i = bytes.length === 1 ? 2 : 4; i > 0; i -= 1, value = Math.floor(value / 64))
      letters += ALPHABET[value % 64];
    return letters;
  });
  return `${magic}${salt}$${out.join('')}`;
}
