// The HTTP server in the image kontiki/demo. It responds with its Pod, its node and a counter. It is plain JavaScript
// that needs only Node, so that it also runs inside a container.

// An `import` of node:http would also load its lazy exports, which takes twice as much CPU time as the rest of the
// startup.
const { createServer } = process.getBuiltinModule('node:http');
const { hostname } = process.getBuiltinModule('node:os');

const port = Number(process.env.PORT ?? 8080);
const host = process.env.KONTIKI_LISTEN ?? '0.0.0.0';
const pod = process.env.POD_NAME ?? hostname();
const node = process.env.NODE_NAME ?? 'unknown';
let count = 0;
/** The CPU time that a request to /busy consumes, for users who want to see a cluster under load. */
const BUSY_MS = 20;

const server = createServer((request, response) => {
  if (request.url === '/healthz') {
    response.end('ok\n');
    return;
  }
  if (request.url === '/busy') for (const end = performance.now() + BUSY_MS; performance.now() < end;);
  count += 1;
  console.log(`${request.method} ${request.url} from ${request.socket.remoteAddress}, request ${count}`);
  response.end(`hello from ${pod} on ${node}, request ${count}\n`);
});

server.listen(port, host, () => console.log(`${pod} on ${node} listens on ${host}:${port}`));
process.on('SIGTERM', () => {
  console.log('SIGTERM: finishing');
  server.close(() => process.exit(0));
  server.closeIdleConnections();
  setTimeout(() => process.exit(0), 1000).unref();
});
