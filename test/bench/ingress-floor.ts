/**
 * The floor of `npm run bench -- ingress`: Node's own TLS and HTTP/2, which answer each request at once with a page of
 * 1 KB. It forwards nothing and logs nothing. Arguments: host, port, and a file with the certificate and its key.
 */
import { readFileSync } from 'node:fs';
import { performServerHandshake } from 'node:http2';
import { createServer } from 'node:tls';
import { ALPN_PROTOCOLS, HTTP2_FOR_CLIENTS, tlsContextOptions } from '#src/network/ingress/process/protocol-options.ts';

const [host = '', port = '', pemFile = ''] = process.argv.slice(2);
const pem = readFileSync(pemFile);
const PAGE = Buffer.from('END'.padStart(1024, 'x'));
const RESPONSE = Buffer.concat([Buffer.from(`HTTP/1.1 200 OK\r\nContent-Length: ${PAGE.length}\r\n\r\n`), PAGE]);
const options = tlsContextOptions({ legacyCiphers: false, hasTickets: true });

createServer({ ...options, cert: pem, key: pem, ALPNProtocols: ALPN_PROTOCOLS, noDelay: true }, (socket) => {
  socket.on('error', () => socket.destroy());
  if (socket.alpnProtocol !== 'h2') socket.on('data', () => socket.write(RESPONSE));
  else
    performServerHandshake(socket, HTTP2_FOR_CLIENTS)
      .on('error', () => socket.destroy())
      .on('stream', (stream) => {
        stream.respond({ 'content-type': 'text/plain', 'content-length': PAGE.length });
        stream.end(PAGE);
      });
}).listen(Number(port), host);
