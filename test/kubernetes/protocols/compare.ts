/**
 * Compares webhooks, protobuf and expired watches between a real Kubernetes and Kontiki. Exits with code 1 if any
 * response differs.
 */
import { parseArgs } from 'node:util';
import { bothServers, finder } from '../findings.ts';
import type { Answer } from '../requests/case.ts';
import { makeNamespace } from '../requests/play.ts';
import type { Server } from '../requests/server.ts';
import { playProtobuf } from './protobuf.ts';
import { playWatches } from './watches.ts';
import { playWebhooks } from './webhooks.ts';

const { values: options } = parseArgs({
  options: { sample: { type: 'boolean', default: false }, only: { type: 'string', default: '' } },
});
const servers = bothServers();
const namespace = `pro-${Date.now().toString(36)}`;
const find = finder(new URL('accepted.json', import.meta.url), namespace);
let compared = 0;
let different = 0;

function compare(name: string, answers: readonly Answer[]): void {
  const found = find(name, answers);
  compared += 1;
  if (found.length === 0) return;
  different += 1;
  console.log([name, ...found].join('\n  '));
}

async function compareBoth(
  play: (to: Server, namespace: string, isReal: boolean) => Promise<Map<string, Answer>>,
): Promise<void> {
  const [real, ours] = await Promise.all(servers.map((to, at) => play(to, namespace, at === 0)));
  for (const [name, answer] of real ?? []) compare(name, [answer, ours?.get(name) as Answer]);
}

await Promise.all(servers.map((to) => makeNamespace(to, namespace)));
if ('protobuf'.includes(options.only)) {
  // In these lines, "real" is the JSON response and "ours" is the same server's protobuf response.
  for (const to of servers)
    for (const [name, answers] of await playProtobuf(to, namespace)) compare(`${name} at ${to.name}`, answers);
}
// A `--sample` run skips the cases that must wait for a server.
if (!options.sample && 'expired'.includes(options.only)) await compareBoth(playWatches);
if ('webhooks'.includes(options.only)) await compareBoth(playWebhooks);
for (const { agent } of servers) agent.destroy();
console.log(`${compared} answers: ${different} differ`);
process.exitCode = Number(different > 0);
