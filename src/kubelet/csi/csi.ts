/**
 * The kubelet's CSI support: it registers drivers and mounts volumes for Pods. If no program in the cluster acts as a
 * driver's controller, the leader makes the controller calls through this node.
 * Read next: drivers.ts, volumes.ts, actors/controllers/csi/ for the leader's side.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Plugins } from '#src/base/ports/plugins.ts';
import { findInvalidField, boundedStringCheck } from '#src/base/shape.ts';
import type { Client } from '#src/client/client.ts';
import type { DraDeviceDrivers } from '../devices.ts';
import { createCsiDriverRegistry } from './drivers.ts';
import { CSI_CALL_TIMEOUT_MS } from './mount-calls.ts';
import { createCsiVolumes, type CsiVolumes } from './volumes.ts';

const NAME_LENGTH_MAX = 256;
const CALL = { driver: boundedStringCheck(NAME_LENGTH_MAX), method: boundedStringCheck(NAME_LENGTH_MAX) };
/** The plug-in types that provide devices and not volumes. */
const DEVICES = new Set(['DRAPlugin', 'DevicePlugin']);
/** The CSI controller calls that the leader may make through this node. */
const CONTROLLER_CALLS = new Set([
  'CreateVolume',
  'DeleteVolume',
  'ControllerPublishVolume',
  'ControllerUnpublishVolume',
  'ControllerExpandVolume',
  'CreateSnapshot',
  'DeleteSnapshot',
  'ListSnapshots',
]);

export interface KubeletCsiManager extends CsiVolumes {
  start(): void;
  stop(): void;
}

export function createKubeletCsiManager(options: {
  plugins: Plugins;
  client: Client;
  clock: Clock;
  log: Log;
  peers: Peers;
  nodeName: string;
  /** Device drivers, which register in the same way as CSI drivers. */
  devices: Pick<DraDeviceDrivers, 'register' | 'gone'>;
  changed: () => void;
}): KubeletCsiManager {
  const { plugins, peers, devices } = options;
  const log = options.log.scope('csi');
  const drivers = createCsiDriverRegistry({ ...options, log });
  const volumes = createCsiVolumes({ ...options, log, drivers, folder: plugins.folder });
  let unwatch: (() => void) | undefined;
  peers.onRequest('kubelet.csi', async (_from, payload) => {
    const wrong = findInvalidField(payload, CALL);
    const { driver, method, request } = payload as { driver: string; method: string; request: object };
    if (wrong !== undefined || !CONTROLLER_CALLS.has(method))
      throw new KontikiError('KUBELET_CSI', `a driver is not asked for ${method}`, 'never');
    return await drivers.driver(driver).call(`csi.v1.Controller/${method}`, request, CSI_CALL_TIMEOUT_MS);
  });
  return {
    ...volumes,
    start() {
      drivers.start();
      void volumes.recover();
      unwatch = plugins.watch({
        async register(plugin) {
          if (plugin.type === 'CSIPlugin') await drivers.register(plugin);
          else if (DEVICES.has(plugin.type)) await devices.register(plugin);
          else
            throw new KontikiError('KUBELET_PLUGIN', `plug-ins of the type ${plugin.type} are not used here`, 'never');
        },
        gone: (plugin) => (DEVICES.has(plugin.type) ? devices : drivers).gone(plugin),
      });
    },
    stop() {
      unwatch?.();
      drivers.stop();
    },
  };
}
