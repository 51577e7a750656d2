/**
 * The behaviour of one volume's device under an injected fault. It stands between the kernel and the writer only while
 * the fault lasts.
 *
 * After a power cut, the device does only what a real disk with a volatile cache may do. It still acknowledges writes,
 * but keeps them in memory, and it answers no read and no flush. So no sync that needs a later write ever succeeds. In
 * the end a part of those blocks is stored, in their order. Everything that came before the cut is stored too.
 */
import { fnvText } from '#src/base/fnv1a.ts';
import type { DeviceFault, DeviceFaultCounts } from '#src/base/pod-faults.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { VOLUME_BLOCK_BYTES } from '#src/volumes/replication/messages.ts';
import { FUSE_FILE_ERRNO, type FuseFileRequestHandler } from './fuse.ts';
import type { ServedVolume } from './served-volume.ts';

/** The size of the volatile cache. Further writes get no answer. */
const CACHE_BYTES_MAX = 32 * 1024 * 1024;
const SHARE_STEPS = 10_000;

export type FaultyVolume = Pick<ServedVolume, 'requests' | 'write' | 'flush'> & {
  file: Pick<ServedVolume['file'], 'answer' | 'fail' | 'free'>;
};

export interface FaultyDevice {
  /** Ends the fault. After a power cut the device fails all requests, and must be unmounted. */
  end(): Promise<DeviceFaultCounts>;
}

export function makeDeviceFaulty(volume: FaultyVolume, fault: DeviceFault, clock: Clock): FaultyDevice {
  if (fault.kind === 'power') return cutPower(volume, fault.seed);
  const healthy = { ...volume.requests };
  const delayed = new Set<() => void>();
  let requests = 0;
  let seen = 0;
  intercept(volume, healthy, (request, passOn) => {
    seen += 1;
    if (draw(fault.seed, seen) % SHARE_STEPS >= (fault.share ?? 1) * SHARE_STEPS) return passOn();
    requests += 1;
    if (fault.kind === 'disk-errors') return fail(volume, request);
    delayed.add(passOn);
    clock.after(fault.byMs, () => void (delayed.delete(passOn) && passOn()));
  });
  return {
    end() {
      Object.assign(volume.requests, healthy);
      for (const passOn of delayed) passOn();
      delayed.clear();
      return Promise.resolve({ requests, keptBlocks: 0, lostBlocks: 0 });
    },
  };
}

function cutPower(volume: FaultyVolume, seed: number): FaultyDevice {
  const healthy = { ...volume.requests };
  const unanswered: number[] = [];
  const cached: { at: number; data: Uint8Array }[] = [];
  intercept(volume, healthy, (request) => void unanswered.push(request));
  volume.requests.write = (request, at, data) => {
    if (cached.length * VOLUME_BLOCK_BYTES >= CACHE_BYTES_MAX) return void unanswered.push(request);
    // A write tears only between blocks.
    for (let from = 0, to = 0; from < data.length; from = to) {
      to = from + VOLUME_BLOCK_BYTES - ((at + from) % VOLUME_BLOCK_BYTES);
      cached.push({ at: at + from, data: Uint8Array.from(data.subarray(from, to)) });
    }
    volume.file.answer(request);
    volume.file.free(request, true);
  };
  return {
    async end() {
      intercept(volume, healthy, (request) => fail(volume, request));
      for (const request of unanswered) fail(volume, request);
      // The seed chooses the share of blocks too, so that some cuts keep all of them and some none.
      const quarters = draw(seed, -1) % 5;
      const kept = cached.filter((_, index) => draw(seed, index) % 4 < quarters);
      for (const { at, data } of kept) await volume.write(at, data);
      await volume.flush();
      return { requests: unanswered.length, keptBlocks: kept.length, lostBlocks: cached.length - kept.length };
    },
  };
}

/** The low bits of FNV follow the last character too closely. */
const draw = (seed: number, index: number): number => fnvText(`${index}/${seed}/blocks`) >>> 12;

function intercept(
  { requests }: FaultyVolume,
  healthy: FuseFileRequestHandler,
  take: (request: number, passOn: () => void) => void,
): void {
  requests.write = (request, at, data) => take(request, () => healthy.write(request, at, data));
  requests.read = (request, at, length) => take(request, () => healthy.read(request, at, length));
  requests.discard = (request, at, length) => take(request, () => healthy.discard(request, at, length));
  requests.flush = (request) => take(request, () => healthy.flush(request));
}

function fail({ file }: FaultyVolume, request: number): void {
  file.fail(request, FUSE_FILE_ERRNO.EIO);
  file.free(request, true);
}
