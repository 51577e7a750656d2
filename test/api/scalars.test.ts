/** Base64 is read as strictly as Go reads it, although `atob` forgives more. */
import test from 'ava';
import { canonicalBase64 } from '#src/api/scalars.ts';

test('padded base64 is accepted, and loses its line breaks', (t) => {
  t.deepEqual(['', 'QUJD', 'QUI=', 'QQ==', 'QU\r\nJD'].map(canonicalBase64), ['', 'QUJD', 'QUI=', 'QQ==', 'QUJD']);
});

test('blanks, missing padding and other alphabets are refused with their position', (t) => {
  const positions = { 'QU I': 2, 'QUJD    ': 4, QUI: 3, 'Q===': 1, 'QQ=A': 2, QU_D: 2 };
  for (const [text, position] of Object.entries(positions))
    t.throws(() => canonicalBase64(text), { message: `illegal base64 data at input byte ${position}` });
});
