/** A corporate-style HTTP proxy on loopback. It forwards every host name to the same port on 127.0.0.1. */
import { createServer, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';

export interface ForwardProxy {
  /** The proxy's address, as `127.0.0.1:PORT`. */
  address: string;
  /** A line for each request: method, target, and the login if there is one. */
  asked: string[];
  close(): void;
}

/** Starts the proxy. It refuses tunnels to `denied.test` and never responds to tunnels to `silent.test`. */
export async function startForwardProxy(port = 0): Promise<ForwardProxy> {
  const asked: string[] = [];
  const note = (line: string, login: string | undefined): void =>
    void asked.push(login === undefined ? line : `${line} as ${atob(login.replace('Basic ', ''))}`);
  const server = createServer((incoming, response) => {
    const { method, url = '' } = incoming;
    const { 'proxy-authorization': login, ...headers } = incoming.headers;
    note(`${method} ${url}`, login);
    const sent = request(url, { hostname: '127.0.0.1', method, headers, agent: false }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(sent.on('error', () => response.destroy()));
  });
  server.on('connect', ({ url = '', headers }, client) => {
    note(`CONNECT ${url}`, headers['proxy-authorization']);
    client.on('error', () => undefined);
    const [host, targetPort] = url.split(':');
    if (host === 'silent.test') return void client.resume().once('end', () => client.destroy());
    if (host === 'denied.test') return void client.end('HTTP/1.1 403 Forbidden\r\n\r\n');
    const target = connect(Number(targetPort), '127.0.0.1').on('error', () => client.destroy());
    const accept = (greeting: Buffer): void => {
      client.write(Buffer.concat([Buffer.from('HTTP/1.1 200 OK\r\n\r\n'), greeting]));
      client.pipe(target).pipe(client);
    };
    // Send a mail server's greeting in the same packet as the proxy's response.
    if (host === 'mail.test') target.once('data', accept);
    else accept(Buffer.alloc(0));
    client.once('close', () => target.destroy());
  });
  await new Promise<void>((resolve) => void server.listen(port, '127.0.0.1', resolve));
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, asked, close: () => void server.close() };
}
