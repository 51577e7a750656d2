/** Checks passwords against the hashes of htpasswd files: bcrypt, MD5 of Apache and of Unix, SHA-1 with and without salt, and plain text. */
import { createHash, timingSafeEqual } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';

const ALPHABET = './0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';
const BCRYPT_ALPHABET = './ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';
/** bcrypt yields to other requests after this many rounds, which take some milliseconds. */
const ROUNDS_A_TURN = 8;
const SHA_BYTES = 20;

export async function isPassword(password: string, hash: string): Promise<boolean> {
  if (hash.startsWith('{SHA}')) return isSame(`{SHA}${createHash('sha1').update(password).digest('base64')}`, hash);
  if (hash.startsWith('{PLAIN}')) return isSame(`{PLAIN}${password}`, hash);
  if (hash.startsWith('{SSHA}')) {
    const salt = Buffer.from(hash.slice('{SSHA}'.length), 'base64').subarray(SHA_BYTES);
    const digest = createHash('sha1').update(password).update(salt).digest();
    return isSame(`{SSHA}${Buffer.concat([digest, salt]).toString('base64')}`, hash);
  }
  const [, magic = '', salt = ''] = /^(\$(?:apr)?1\$)([^$]*)/.exec(hash) ?? [];
  if (magic !== '') return isSame(md5Crypt(password, magic, salt), hash);
  return isSame(await bcrypt(password, hash), hash);
}

function isSame(a: string, b: string): boolean {
  const [left, right] = [Buffer.from(a), Buffer.from(b)];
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

/** The initial tables of Blowfish are the fractional digits of π: 18 words, then 4 times 256. */
let digitsOfPi: Uint32Array | undefined;

function tables(): Uint32Array {
  if (digitsOfPi !== undefined) return digitsOfPi;
  const words = 18 + 4 * 256;
  const guard = 64n;
  const one = 1n << (BigInt(words * 32) + guard);
  // Machin's formula: π = 16 arctan 1/5 - 4 arctan 1/239.
  const arctan = (inverse: bigint): bigint => {
    const square = inverse * inverse;
    let [power, sum] = [one / inverse, 0n];
    for (let n = 1n; power > 0n; n += 2n, power /= square) sum += (n % 4n === 1n ? power : -power) / n;
    return sum;
  };
  const fraction = ((16n * arctan(5n) - 4n * arctan(239n)) % one) >> guard;
  const hex = fraction.toString(16).padStart(words * 8, '0');
  digitsOfPi = Uint32Array.from({ length: words }, (_, i) => parseInt(hex.slice(i * 8, i * 8 + 8), 16));
  return digitsOfPi;
}

class Blowfish {
  readonly #p = tables().slice(0, 18);
  readonly #s = tables().slice(18);
  readonly #pair = new Uint32Array(2);

  encrypt(pair: Uint32Array): void {
    const [p, s] = [this.#p, this.#s];
    let [left, right] = [pair[0]! ^ p[0]!, pair[1]!];
    for (let i = 1; i <= 16; i += 2) {
      right ^=
        (((s[left >>> 24]! + s[256 + ((left >>> 16) & 255)]!) ^ s[512 + ((left >>> 8) & 255)]!) +
          s[768 + (left & 255)]!) ^
        p[i]!;
      left ^=
        (((s[right >>> 24]! + s[256 + ((right >>> 16) & 255)]!) ^ s[512 + ((right >>> 8) & 255)]!) +
          s[768 + (right & 255)]!) ^
        p[i + 1]!;
    }
    pair[0] = right ^ p[17]!;
    pair[1] = left;
  }

  /** An empty `salt` counts as zeros. */
  expand(key: Uint32Array, salt: Uint32Array): void {
    for (let i = 0; i < 18; i += 1) this.#p[i]! ^= key[i]!;
    const pair = this.#pair.fill(0);
    let at = 0;
    for (const table of [this.#p, this.#s])
      for (let i = 0; i < table.length; i += 2) {
        if (salt.length > 0) {
          pair[0]! ^= salt[at % 4]!;
          pair[1]! ^= salt[(at + 1) % 4]!;
          at += 2;
        }
        this.encrypt(pair);
        table[i] = pair[0]!;
        table[i + 1] = pair[1]!;
      }
  }
}

/** Repeats the bytes until they fill 18 words. */
function cycled(bytes: Uint8Array): Uint32Array {
  return Uint32Array.from({ length: 18 }, (_, word) =>
    [0, 1, 2, 3].reduce((all, i) => all * 256 + (bytes[(word * 4 + i) % bytes.length] ?? 0), 0),
  );
}

async function bcrypt(password: string, hash: string): Promise<string> {
  const settings = hash.slice(0, 29);
  const saltBytes = decode(settings.slice(7), 16);
  const key = cycled(Buffer.concat([Buffer.from(password), Buffer.alloc(1)]).subarray(0, 72));
  const saltKey = cycled(saltBytes);
  const none = new Uint32Array(0);
  const cipher = new Blowfish();
  cipher.expand(key, saltKey.slice(0, 4));
  for (let round = 0; round < 2 ** Number(hash.slice(4, 6)); round += 1) {
    cipher.expand(key, none);
    cipher.expand(saltKey, none);
    if (round % ROUNDS_A_TURN === 0) await nextTurn();
  }
  const text = Buffer.from('OrpheanBeholderScryDoubt');
  const out = Buffer.alloc(24);
  for (let at = 0; at < 24; at += 8) {
    const pair = Uint32Array.of(text.readUInt32BE(at), text.readUInt32BE(at + 4));
    for (let i = 0; i < 64; i += 1) cipher.encrypt(pair);
    out.writeUInt32BE(pair[0]!, at);
    out.writeUInt32BE(pair[1]!, at + 4);
  }
  return settings + encode(out.subarray(0, 23));
}

/** Encodes in base 64 without padding, with bcrypt's own alphabet. */
function encode(bytes: Uint8Array): string {
  const bits = [...bytes].map((byte) => byte.toString(2).padStart(8, '0')).join('');
  return (bits.match(/.{1,6}/g) ?? []).map((six) => BCRYPT_ALPHABET[parseInt(six.padEnd(6, '0'), 2)]).join('');
}

function decode(text: string, length: number): Uint8Array {
  const bits = [...text].map((letter) => BCRYPT_ALPHABET.indexOf(letter).toString(2).padStart(6, '0')).join('');
  return Uint8Array.from({ length }, (_, i) => parseInt(bits.slice(i * 8, i * 8 + 8), 2));
}
