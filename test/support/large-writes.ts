/**
 * A worker thread that writes large bodies in sequence over one HTTP/1.1 connection, so that it does not share the
 * server's event loop.
 */
import { Agent, request } from 'node:https';
import { parentPort, workerData } from 'node:worker_threads';

export interface LargeWrites {
  port: number;
  authorityPem: string;
  bytes: number;
  count: number;
}

const { port, authorityPem, bytes, count } = workerData as LargeWrites;
const agent = new Agent({ keepAlive: true, ca: authorityPem });
const body = Buffer.alloc(bytes, 'x');

function write(): Promise<string> {
  return new Promise((resolve) => {
    const sent = request({ host: '127.0.0.1', port, method: 'PUT', path: '/', agent }, (response) => {
      let got = 0;
      response.on('data', (chunk: Buffer) => (got += chunk.length));
      response.on('end', () => resolve(`${response.statusCode} with ${got} bytes`));
      response.on('error', (error) => resolve(error.message));
    });
    sent.on('error', (error) => resolve(error.message));
    sent.end(body);
  });
}

const outcomes: string[] = [];
for (let i = 0; i < count; i += 1) outcomes.push(await write());
agent.destroy();
parentPort?.postMessage(outcomes);
