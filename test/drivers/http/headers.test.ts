import test from 'ava';
import type { IncomingMessage } from 'node:http';
import { readRequestHeaders } from '#src/drivers/http/headers.ts';
import { REPEATED_HEADER_SEPARATOR } from '#src/base/ports/http.ts';

test('headersOf keeps commas inside repeated Impersonate-Group headers', (t) => {
  const groups = ['CN=admins,OU=it', 'developers'];
  const request = {
    headers: { 'impersonate-group': groups.join(', '), accept: 'a, b' },
    rawHeaders: ['Impersonate-Group', groups[0], 'Accept', 'a', 'Accept', 'b', 'Impersonate-Group', groups[1]],
  } as unknown as IncomingMessage;
  t.deepEqual(
    { ...readRequestHeaders(request) },
    { 'impersonate-group': groups.join(REPEATED_HEADER_SEPARATOR), accept: 'a, b' },
  );
});
