/**
 * `npm run bench -- services` loads many Services into the kernel, changes one, and measures how soon a new connection
 * reaches the changed endpoint, through the real API code and the proxy. Each result is compared with nft alone loading
 * the same precomputed rules. It first measures the cost to a node's event loop (services-loop.ts). It runs in its own
 * network namespace, needs root, prints results and asserts nothing.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { servicesLoop } from './services-loop.ts';

export async function servicesBench({ quick }: { quick: boolean }): Promise<void> {
  const world = fileURLToPath(new URL('services-world.ts', import.meta.url));
  await servicesLoop(quick ? 1000 : 10_000);
  console.log();
  const counts = quick ? '1000' : '1000,10000';
  const child = spawn('unshare', ['--net', process.execPath, ...SERVER_V8_FLAGS, world, counts], { stdio: 'inherit' });
  const [code] = (await once(child, 'exit')) as [number];
  if (code !== 0) throw new Error(`the namespace ended with ${code}`);
}
