import test from 'ava';
import type { VolumeConnection, VolumeNetwork, VolumeTlsCredentials } from '#src/base/ports/volume-network.ts';
import { createClock } from '#src/drivers/clock.ts';
import { encodeMessageToVolumeCopy, SHARED_FILES_MESSAGE_TYPE } from '#src/volumes/process/links/link-frames.ts';
import { type VolumeLinkEvents, VolumeLinks } from '#src/volumes/process/links/links.ts';

/** An incoming connection whose frames arrive when the test says so. */
class HeldConnection implements VolumeConnection {
  isClosed = false;
  #take: (chunk: Buffer) => void = () => undefined;
  reportClose: () => void = () => undefined;

  write(): void {}
  close(): void {
    this.isClosed = true;
  }
  onData(take: (chunk: Buffer) => void): void {
    this.#take = take;
  }
  onClose(handle: () => void): void {
    this.reportClose = handle;
  }
  deliver(text: string): void {
    const message = { type: SHARED_FILES_MESSAGE_TYPE, data: Buffer.from(text) } as const;
    this.#take(Buffer.concat(encodeMessageToVolumeCopy('v', message)));
  }
}

test("a node's older links deliver no file requests once a newer one has, and their end does not disturb it", async (t) => {
  const seen: string[] = [];
  const events: Partial<VolumeLinkEvents> = {
    asked: (from, _volume, data) => seen.push(`${from}: ${data.toString()}`),
    left: (from, hadFiles) => hadFiles && seen.push(`${from} left`),
  };
  const [silent, old, other, newest] = Array.from({ length: 4 }, () => new HeldConnection());
  const listen: VolumeNetwork['listen'] = (_certificates, port, listener) => {
    for (const connection of [silent!, old!, other!, newest!])
      listener.linked({ node: connection === other ? 'b' : 'a', isAgent: false }, connection, true);
    return Promise.resolve({ port, connections: 4, renew: () => undefined, close: () => undefined });
  };
  const ports = { clock: createClock(), network: { listen } as VolumeNetwork };
  await new VolumeLinks(ports, events as VolumeLinkEvents).listen({} as VolumeTlsCredentials, 0);

  old!.deliver('first');
  newest!.deliver('second');
  for (const late of [old!, silent!]) {
    late.deliver('late');
    late.reportClose();
  }
  other!.deliver('unrelated');
  newest!.deliver('third');
  t.deepEqual(seen, ['a: first', 'a left', 'a: second', 'b: unrelated', 'a: third']);
  t.deepEqual(
    [silent, old, other, newest].map((connection) => connection!.isClosed),
    [true, true, false, false],
  );
});
