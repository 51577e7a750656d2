/**
 * Keeps an up-to-date kubeconfig for all nodes in each node's data directory while the node runs. If a machine is lost,
 * an operator can still reach the cluster from any other machine.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import { formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import type { KontikiNode } from '#src/node/node.ts';
import { withKubeconfigNodes } from './kubeconfig-file.ts';
import { createKubeconfigRenewal } from './kubeconfig-renewal.ts';
import { readKubeconfigText, writeNodeKubeconfig } from './locked-kubeconfig.ts';

const CHECK_MS = 2000;
/** The interval between certificate checks, which is longer because each has to decode the certificates. */
const RENEWAL_CHECK_MS = 10_000;

/** Keeps the kubeconfig updated until the process exits. `own` is the HOST:PORT of this node's API. */
export function keepKubeconfigUpdated(options: {
  data: string;
  own: string;
  node: Pick<
    KontikiNode,
    'status' | 'issueAdmin' | 'isOutdated' | 'noteKubeconfig' | 'noteJoinToken' | 'onCredentialsChange'
  >;
  log: Log;
}): void {
  const { data, own, node, log } = options;
  let done = '';
  let reported = '';
  let renewedMs = -Infinity;
  let isTokenNoted = false;
  /** Counts the events that may have outdated the kubeconfig, so that none is missed during a check. */
  let changes = 0;
  const file = join(data, 'kubeconfig');
  const renew = createKubeconfigRenewal({ data, node });
  const updateKubeconfig = async (): Promise<number | void> => {
    const { apis, replica } = node.status();
    const isDue = performance.now() - renewedMs >= RENEWAL_CHECK_MS;
    if (isDue && replica.leader !== undefined && !existsSync(join(data, 'birth.json'))) {
      const seen = changes;
      await renew();
      if (!isTokenNoted) await node.noteJoinToken();
      isTokenNoted = true;
      // If the kubeconfig does not exist yet, it is written below and its certificate is checked in the next iteration.
      if (existsSync(file) && seen === changes) renewedMs = performance.now();
    }
    const wanted = JSON.stringify(apis);
    // With nothing to do, the next check can wait longer, since reading the whole status takes half a millisecond.
    if (wanted === done) return isDue && replica.leader === undefined ? CHECK_MS : RENEWAL_CHECK_MS;
    // Nothing is written without a leader, because the node may have been removed. The first node gets its kubeconfig
    // during bootstrap.
    if (wanted === '{}' || replica.leader === undefined || existsSync(join(data, 'birth.json'))) return;
    const text = existsSync(file)
      ? withKubeconfigNodes(readKubeconfigText(file), apis, own)
      : formatKubeconfigText({
          ...(await node.issueAdmin()),
          defaultServer: `https://${own}`,
          nodes: Object.entries(apis).map(([name, address]) => ({ name, server: `https://${address}` })),
        });
    if (text !== undefined) await writeNodeKubeconfig(file, text);
    done = wanted;
  };
  const loop = createLoop({
    clock: unrefClock,
    run: updateKubeconfig,
    pauseMs: CHECK_MS,
    failed(error) {
      const why = errorMessageOf(error);
      if (why !== reported) log.warn('failed to update the kubeconfig of this node', { error: why });
      reported = why;
    },
    log,
    problem: {
      part: 'kubeconfig',
      effect: 'The kubeconfig in the data directory is not updated or renewed.',
      remedy: 'Check the free space and the permissions of the data directory.',
      needsLeader: true,
    },
  });
  loop.start(0);
  node.onCredentialsChange(() => {
    changes += 1;
    renewedMs = -Infinity;
    loop.soon();
  });
}
