import type { IncomingMessage } from 'node:http';
import test from 'ava';
import { requestOf } from '#src/drivers/http/request.ts';

/** A request on a connection whose handshake accepted a certificate with this end. */
function requestWith(validTo: Date): IncomingMessage {
  const certificate = { subject: { CN: 'jane' }, valid_to: validTo.toUTCString() };
  const socket = { authorized: true, remoteAddress: '127.0.0.1', getPeerCertificate: () => certificate };
  return {
    method: 'GET',
    url: '/',
    headers: {},
    rawHeaders: [],
    httpVersion: '1.1',
    socket,
  } as unknown as IncomingMessage;
}

test('a certificate that ends while its connection is open names nobody any more', (t) => {
  t.is(requestOf(requestWith(new Date(Date.now() + 60_000))).client?.commonName, 'jane');
  t.is(requestOf(requestWith(new Date(Date.now() - 60_000))).client, undefined);
});
