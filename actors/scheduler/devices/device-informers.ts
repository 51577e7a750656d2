/** Feeds the device tracker from the node's cache, and reports changes that may let a pending Pod get its devices. */
import type { KubeObject } from '#src/api/object.ts';
import type { DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice } from '#src/api/objects/devices.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { ServerCache } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import { DeviceTracker } from './devices.ts';

const refOf = (resource: string): ResourceRef => ({ group: 'resource.k8s.io', version: 'v1', resource });
export const RESOURCE_CLAIMS_API_REF = refOf('resourceclaims');

export interface DeviceInformers extends Pick<Informer<never>, 'start' | 'stop'> {
  caughtUp(): Promise<unknown>;
  readonly devices: DeviceTracker;
  /** Registers a handler for every change, including those that free no device. */
  onAny(this: void, handler: () => void): void;
}

export function createDeviceInformers(cache: ServerCache, onChange: () => void): DeviceInformers {
  const devices = new DeviceTracker();
  const claims = cache.whole<ResourceClaim>(RESOURCE_CLAIMS_API_REF);
  const classes = cache.whole<DeviceClass>(refOf('deviceclasses'));
  const slices = cache.whole<ResourceSlice>(refOf('resourceslices'));
  const taintRules = cache.whole<DeviceTaintRule>(refOf('devicetaintrules'));
  const all = [claims, classes, slices, taintRules];
  claims.onChange((type, claim, previous) => {
    if (type === 'DELETED') devices.removeClaim(claim);
    else devices.setClaim(claim);
    const before = previous?.status;
    const now = claim.status;
    const isFreed = before?.allocation !== undefined && now?.allocation === undefined;
    const isLeft = (before?.reservedFor?.length ?? 0) > (now?.reservedFor?.length ?? 0);
    if (type === 'DELETED' || previous === undefined || isFreed || isLeft) onChange();
  });
  classes.onChange((type, deviceClass) => {
    devices.setClass(deviceClass.metadata.name ?? '', type === 'DELETED' ? undefined : deviceClass);
    onChange();
  });
  slices.onChange((type, slice) => {
    devices.setSlice(slice.metadata.name ?? '', type === 'DELETED' ? undefined : slice);
    onChange();
  });
  taintRules.onChange(() => {
    devices.setTaintRules(taintRules.list());
    onChange();
  });
  return {
    devices,
    onAny(handler) {
      for (const informer of all) (informer as Informer<KubeObject>).onChange(handler);
    },
    start() {
      for (const informer of all) informer.start();
    },
    caughtUp: () => Promise.all(all.map((informer) => informer.caughtUp())),
    stop() {
      for (const informer of all) informer.stop();
    },
  };
}
