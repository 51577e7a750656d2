/** Starts a mail server that accepts one mail, without TLS. */
import { createServer, type AddressInfo } from 'node:net';
import type { ExecutionContext } from 'ava';

export async function mailServer(t: ExecutionContext): Promise<{ port: number; mail: Promise<string> }> {
  const lines: string[] = [];
  const done = Promise.withResolvers<string>();
  const server = createServer((socket) => {
    let isData = false;
    socket.write('220 test\r\n');
    let rest = '';
    socket.on('data', (chunk) => {
      const all = (rest + chunk.toString()).split('\r\n');
      rest = all.pop() ?? '';
      for (const line of all) {
        lines.push(line);
        if (isData) {
          if (line !== '.') continue;
          isData = false;
          socket.write('250 taken\r\n');
          done.resolve(lines.join('\n'));
        } else if (line === 'DATA') {
          isData = true;
          socket.write('354 go on\r\n');
        } else socket.write('250 ok\r\n');
      }
    });
    socket.on('error', () => undefined);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  return { port: (server.address() as AddressInfo).port, mail: done.promise };
}
