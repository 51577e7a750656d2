/**
 * Keeps a kubeconfig for all nodes in the data directory of each node, up to date while the node runs. When a machine is lost,
 * every other one has what an operator needs.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import { kubeconfigText } from '#src/cluster/kubeconfig.ts';
import { quietClock } from '#src/drivers/clock.ts';
import type { Node } from '#src/node/node.ts';
import { withNodes } from './kubeconfig-file.ts';
import { createKubeconfigRenewal } from './kubeconfig-renewal.ts';
import { writeOutput } from './output-file.ts';

const CHECK_MS = 2000;
/** The interval between checks of the certificates, each of which decodes them. */
const RENEWAL_CHECK_MS = 10_000;

/** `own` is HOST:PORT of this node's API. The file is updated until the process ends. */
export function keepKubeconfig(options: {
  data: string;
  own: string;
  node: Pick<Node, 'status' | 'issueAdmin' | 'isOutdated' | 'noteKubeconfig'>;
  log: Log;
}): void {
  const { data, own, node, log } = options;
  let done = '';
  let reported = '';
  let renewedMs = -Infinity;
  const file = join(data, 'kubeconfig');
  const renew = createKubeconfigRenewal({ data, node });
  const look = async (): Promise<number | void> => {
    const { apis, replica } = node.status();
    const isDue = performance.now() - renewedMs >= RENEWAL_CHECK_MS;
    if (isDue && replica.leader !== undefined && !existsSync(join(data, 'birth.json'))) {
      await renew();
      // The first file is written below.
      if (existsSync(file)) renewedMs = performance.now();
    }
    const wanted = JSON.stringify(apis);
    // The whole status takes half a millisecond.
    if (wanted === done) return RENEWAL_CHECK_MS;
    // A node without a leader may have been removed. The first node gets its kubeconfig while it bootstraps.
    if (wanted === '{}' || replica.leader === undefined || existsSync(join(data, 'birth.json'))) return;
    const text = existsSync(file)
      ? withNodes(readFileSync(file, 'utf8'), apis, own)
      : kubeconfigText({
          ...(await node.issueAdmin()),
          defaultServer: `https://${own}`,
          nodes: Object.entries(apis).map(([name, address]) => ({ name, server: `https://${address}` })),
        });
    if (text !== undefined) await writeOutput(file, text, { isSecret: true });
    done = wanted;
  };
  createLoop({
    clock: quietClock,
    look,
    pauseMs: CHECK_MS,
    failed(error) {
      const why = messageOf(error);
      if (why !== reported) log.warn('the kubeconfig of this node is not up to date', { why });
      reported = why;
    },
    log,
    problem: {
      part: 'kubeconfig',
      effect: 'The kubeconfig in the data directory is not updated or renewed.',
      remedy: 'Check the free space and the permissions of the data directory.',
      needsLeader: true,
    },
  }).start(0);
}
