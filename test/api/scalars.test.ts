/** Checks that base64 is parsed as strictly as in Go, although `atob` is more lenient. */
import test from 'ava';
import { canonicalBase64 } from '#src/api/scalars.ts';

test('base64 parsing accepts padded input and strips its line breaks', (t) => {
  t.deepEqual(['', 'QUJD', 'QUI=', 'QQ==', 'QU\r\nJD'].map(canonicalBase64), ['', 'QUJD', 'QUI=', 'QQ==', 'QUJD']);
});

test('base64 parsing rejects spaces, missing padding and other alphabets, and reports the position', (t) => {
  const positions = { 'QU I': 2, 'QUJD    ': 4, QUI: 3, 'Q===': 1, 'QQ=A': 2, QU_D: 2 };
  for (const [text, position] of Object.entries(positions))
    t.throws(() => canonicalBase64(text), { message: `illegal base64 data at input byte ${position}` });
});
