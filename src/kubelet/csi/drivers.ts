/** Tracks the CSI drivers of this node as they register, and publishes them in its CSINode. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { Client } from '#src/client/client.ts';
import { readCsiNode, writeCsiNode, writeCsiNodeMetadata } from './csi-node.ts';
import { type CsiNodeDriverClient, queryCsiDriver, type RegisteredCsiDriver } from './driver-capabilities.ts';

const RETRY_MS = 5_000;
/** How long drivers that were registered with an earlier process have to register again. */
const RETURN_MS = 60_000;

export interface CsiDriverRegistry {
  /** Finds a registered driver. @throws KUBELET_VOLUME if there is none. */
  driver(name: string): CsiNodeDriverClient;
  register(plugin: PluginInfo): Promise<void>;
  gone(plugin: PluginInfo): void;
  start(): void;
  stop(): void;
}

export function createCsiDriverRegistry(options: {
  plugins: Plugins;
  client: Client;
  clock: Clock;
  log: Log;
  nodeName: string;
}): CsiDriverRegistry {
  const { plugins, client, clock, log, nodeName } = options;
  const drivers = new Map<string, RegisteredCsiDriver>();
  let isStopped = false;
  /** True once the list of drivers is complete; false while drivers from before a restart may still register. */
  let isComplete = false;

  /** The loop that writes the registered drivers to the API objects, and retries until that succeeds. */
  const showing = createLoop({
    clock,
    pauseMs: Infinity,
    retryMs: RETRY_MS,
    async run() {
      await writeCsiNodeMetadata(client, nodeName, [...drivers.values()]);
      await writeCsiNode(client, nodeName, { drivers: [...drivers.values()], isComplete });
    },
    failed: (error) =>
      log.debug("failed to publish this node's CSI drivers; retrying", { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'csi-drivers',
      effect: 'The scheduler does not know the CSI drivers of this node.',
      needsLeader: true,
    },
  });
  showing.start(Infinity);

  /** A node that neither has nor had any drivers writes nothing. */
  const showIfKnown = async (): Promise<void> => {
    const before = await readCsiNode(client, nodeName).catch(() => undefined);
    if (before !== undefined || drivers.size > 0) showing.soon();
  };

  return {
    driver(name) {
      const found = drivers.get(name);
      if (found !== undefined) return found;
      const why = `driver name ${name} not found in the list of registered CSI drivers of ${nodeName}`;
      throw new KontikiError('KUBELET_VOLUME', why, 'later');
    },
    async register(plugin) {
      if (!plugin.versions.some((version) => /^v?1\./.test(version)))
        throw new KontikiError('KUBELET_PLUGIN', `CSI 1.x is spoken here, not ${plugin.versions.join(', ')}`, 'never');
      drivers.set(plugin.name, await queryCsiDriver(plugins, plugin));
      showing.soon();
    },
    gone({ name, endpoint }) {
      // A new instance of the driver may have registered in the meantime.
      if (drivers.get(name)?.plugin.endpoint !== endpoint) return;
      drivers.delete(name);
      showing.soon();
    },
    start() {
      clock.after(RETURN_MS, () => {
        isComplete = true;
        if (!isStopped) void showIfKnown();
      });
    },
    stop() {
      isStopped = true;
      showing.stop();
    },
  };
}
