/** `kontiki image ls|load|push`: images without a registry, on all nodes. */
import { createReadStream, existsSync, statSync } from 'node:fs';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Delivery, NodeImages } from '#src/kubelet/images.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { tableOf } from '../help.ts';
import { askAny, bestFirst, readCredentials } from '../local/admin.ts';
import { layoutOf, readCluster } from '../local/layout.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, taskOf, textFlag } from '../usage.ts';

export const LIST_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const GIVE_FLAGS = LIST_FLAGS;
const LIST_MS = 30_000;
/** Enough for an image of some gigabytes over a slow link. */
const PUSH_MS = 30 * 60_000;

export async function imageCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  return await { ls: list, load, push }[taskOf(given, ['ls', 'load', 'push'])](rest);
}

async function list(args: string[]): Promise<number> {
  const flags = readFlags(args, LIST_FLAGS);
  const layout = layoutOf(textFlag(flags, 'data', '.kontiki'));
  const asked = { method: 'GET', path: '/cluster/v1/images', body: undefined, timeoutMs: LIST_MS };
  const { nodes } = (await askAny(layout, readCluster(layout), asked)) as { nodes: NodeImages[] };
  if (flags.values['json']) {
    console.log(JSON.stringify({ nodes }, null, 2));
    return nodes.some(({ error }) => error !== undefined) ? 1 : 0;
  }
  const found = new Map<string, { name: string; bytes: number; nodes: string[] }>();
  for (const { node, images } of nodes)
    for (const { id, names, bytes } of images)
      for (const name of names.filter((one) => !one.startsWith('<none>'))) {
        const one = found.get(`${name} ${id}`) ?? { name, bytes, nodes: [] };
        one.nodes.push(node);
        found.set(`${name} ${id}`, one);
      }
  const rows = [...found]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, one]) => [
      one.name,
      (key.split(' ')[1] ?? '').replace('sha256:', '').slice(0, 12),
      `${(one.bytes / 1e6).toFixed(1)} MB`,
      one.nodes.join(','),
    ]);
  console.log(tableOf([['IMAGE', 'ID', 'SIZE', 'NODES'], ...rows]));
  for (const { node, error } of nodes) if (error !== undefined) console.error(`${node}: ${error}`);
  return nodes.some(({ error }) => error !== undefined) ? 1 : 0;
}

async function push(args: string[]): Promise<number> {
  const flags = readFlags(args, GIVE_FLAGS, 1);
  const [image = ''] = flags.positionals;
  const layout = layoutOf(textFlag(flags, 'data', '.kontiki'));
  const asked = { method: 'POST', path: '/cluster/v1/images/push', body: { image }, timeoutMs: PUSH_MS };
  const { deliveries } = (await askAny(layout, readCluster(layout), asked)) as { deliveries: Delivery[] };
  return printDeliveries([image], deliveries, flags.values['json'] === true);
}

async function load(args: string[]): Promise<number> {
  const flags = readFlags(args, GIVE_FLAGS, 1);
  const [file = ''] = flags.positionals;
  if (!existsSync(file) || !statSync(file).isFile())
    throw new Fault('CLI_NO_FILE', `there is no file ${file}; \`docker save -o ${file} IMAGE\` writes one`, 'never');
  const layout = layoutOf(textFlag(flags, 'data', '.kontiki'));
  const [node] = await bestFirst(layout, readCluster(layout));
  const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = readCredentials(layout);
  const place = { host: node?.host ?? '127.0.0.1', port: node?.apiPort, path: '/cluster/v1/images' };
  const sent = request({ ...place, method: 'POST', ca, cert, key, agent: false, timeout: PUSH_MS });
  const answered = new Promise<{ status: number; body: string }>((resolve, reject) => {
    sent.once('response', (response) => {
      text(response).then((body) => resolve({ status: response.statusCode ?? 500, body }), reject);
    });
    sent.once('error', reject);
  });
  answered.catch(() => undefined); // The error is reported below.
  // A node that refuses the file may stop reading; its answer says why.
  await pipeline(createReadStream(file), sent).catch(() => undefined);
  const { status, body } = await answered.catch((error: unknown) => {
    throw new Fault('CLI_NO_ANSWER', `${node?.name ?? 'the node'} refused the file: ${messageOf(error)}`, 'later');
  });
  const answer = JSON.parse(body) as { message?: string; images?: string[]; deliveries?: Delivery[] };
  if (status !== 200) throw new Fault('CLI_REFUSED', answer.message ?? `status ${status}`, 'never');
  return printDeliveries(answer.images ?? [], answer.deliveries ?? [], flags.values['json'] === true);
}

function printDeliveries(images: string[], deliveries: Delivery[], isJson: boolean): number {
  if (isJson) console.log(JSON.stringify({ images, deliveries }, null, 2));
  else console.log(`${images.join(', ')}: loaded`);
  for (const { node, result, why } of isJson ? [] : deliveries)
    console.log(`  ${node}: ${result === 'there' ? 'has it already' : result}${why === undefined ? '' : `: ${why}`}`);
  return deliveries.some(({ result }) => result === 'failed') ? 1 : 0;
}
