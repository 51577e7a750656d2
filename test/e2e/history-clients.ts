/**
 * Records a history in the network of the machines, for linearizable.long.test.ts. Arguments: KUBECONFIG_FOLDER FILE
 * SEED NAME=URL…. It prints the number of answers each second, and writes the file when its standard input ends.
 */
import { text } from 'node:stream/consumers';
import { recordHistory } from '#src/lab/real/nodes/history.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';

const [folder = '', file = '', seed, ...nodes] = process.argv.slice(2);
const recorder = await recordHistory({
  nodes: nodes.map((node) => node.split('=')).map(([name = '', url = '']) => ({ name, url })),
  credentials: readAdminCredentials(clusterFileLayoutOf(folder)),
  seed: Number(seed),
});
const timer = setInterval(() => console.log(recorder.answered), 1000);
await text(process.stdin);
await recorder.finish(file);
clearInterval(timer);
