/** `kontiki ingress-relay`: keeps an agent's Ingress ports open while the agent restarts (src/drivers/lasting-relay.ts). */
import { fstatSync } from 'node:fs';
import { json } from 'node:stream/consumers';
import { runTemporaryRelay, type TemporaryRelayConfig } from '#src/drivers/relay-stand-in.ts';
import { waitForNewDirectoryLockHolder } from '#src/host/waiting-proxy.ts';
import { UsageError } from '../../usage.ts';

export async function ingressRelayCommand(): Promise<number> {
  // Read the configuration only if stdin is a socket, which is how Node.js connects a child process to its parent.
  const order = fstatSync(0).isSocket()
    ? ((await json(process.stdin).catch(() => undefined)) as TemporaryRelayConfig)
    : undefined;
  if (order === undefined) throw new UsageError('agents start this command themselves, when they stop');
  process.stdout.on('error', () => undefined); // The agent may have exited without waiting.
  await runTemporaryRelay(order, {
    onReady: () => process.stdout.write('ready\n'),
    unwanted: waitForNewDirectoryLockHolder(order.handoverPath, order.nodePid),
  });
  process.exit(0);
}
